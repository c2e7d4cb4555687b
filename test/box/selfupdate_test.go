package box

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/test/golden"
	"sluice/test/sample"
)

// nextMark ends each program of the next pipeline. What follows the last section of a program does not change what
// it does.
const nextMark = "of the next release\n"

// nextPipeline is the pipeline in BIN as its next release: each program differs, and a unit.
var nextPipeline = sync.OnceValues(func() (map[string]string, error) {
	tree := os.DirFS(filepath.Join(os.Getenv("BIN"), "pipeline"))
	files := map[string]string{}
	err := fs.WalkDir(tree, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(tree, path)
		if filepath.Dir(path) == "bin" {
			data = append(data, nextMark...)
		}
		files[path] = string(data)
		return err
	})
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"soak": "5s"`, `"soak": "1s"`, 1)
	files["units/sluice-apply@.service"] += "# " + nextMark
	return files, err
})

// promotePipeline promotes the next pipeline under a version. One that is spoilt comes without deltas.
func (f *Fleet) promotePipeline(t *testing.T, version string, spoil func(map[string]string)) contract.Pointer {
	t.Helper()
	files := maps.Clone(must[map[string]string](t)(nextPipeline()))
	files["manifest.json"] = strings.Replace(files["manifest.json"], fmt.Sprintf(`"version": %q`, builtVersion(t)),
		fmt.Sprintf(`"version": %q, "version_text": %q`, version, builtVersion(t)), 1)
	var flags []string
	if spoil != nil {
		spoil(files)
		flags = []string{noDeltas}
	}
	return must[contract.Pointer](t)(f.Promote(t.Context(), f.pack(t, "pipeline-"+version, files), flags...))
}

// there reports whether something stands at a place of a component.
func (f *Fleet) there(p layout.Place, c contract.Component) bool {
	_, err := os.Lstat(f.State(c).Path(p))
	return err == nil
}

// ageTrial makes the trial of the pipeline more than an hour old. It holds the lock, as stage and heal do when they
// write the record back.
func (f *Fleet) ageTrial(t *testing.T) {
	t.Helper()
	state := f.State(layout.Pipeline)
	ctx, cancel := context.WithTimeout(t.Context(), RollTime)
	defer cancel()
	lock := must[*durable.Lock](t)(durable.Acquire(ctx, state.Path(layout.Lock)))
	defer lock.Release()
	trial, ok, err := record.Load[contract.Trial](state, layout.Trial)
	if !ok {
		t.Fatalf("it is not on trial: %v", err)
	}
	trial.UptimeS = 3601
	must[bool](t)(true, (&durable.Disk{}).WriteFile(state.Path(layout.Trial), contract.EncodeRecord(trial), 0o644))
}

// healTrial starts a unit of heal until the way back from the trial has begun, and returns how the last run has ended.
// A start may only join a run that has looked already, and a run leaves alone a component whose lock is taken.
func (f *Fleet) healTrial(t *testing.T, unit string) (err error) {
	t.Helper()
	must[bool](t)(true, Until(t.Context(), unit+" to end the trial", RollTime, func() (bool, error) {
		_, err = f.Exec(t.Context(), "systemctl", "start", unit)
		return f.State(layout.Pipeline).Open() || !f.there(layout.Trial, layout.Pipeline), err
	}))
	return err
}

// onePipeline judges that links, record, programs and units of the pipeline are
// of one version, and that it works: it rolls a component.
func (f *Fleet) onePipeline(t *testing.T, version, next string) {
	t.Helper()
	ctx := t.Context()
	state := f.State(layout.Pipeline)
	good, _ := os.Readlink(state.Path(layout.Good))
	a, _, err := record.Load[contract.Applied](state, layout.Applied)
	if filepath.Base(good) != version || f.running(layout.Pipeline) != version || string(a.Version) != version ||
		err != nil || state.Open() {
		t.Errorf("good is %s, current %s, applied %s, %v; a journal: %v", good, f.running(layout.Pipeline), a.Version, err,
			state.Open())
	}
	m, _, err := record.Manifest(state.Set(contract.Version(version)))
	if err != nil {
		t.Fatal(err)
	}
	installed, _ := filepath.Glob(filepath.Join(f.Root, string(layout.SystemdUnits), "sluice-*"))
	for _, path := range installed {
		if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() {
			continue // a drop-in's folder
		}
		data := must[[]byte](t)(os.ReadFile(path))
		if file, ships := m.File(contract.UnitsFolder + filepath.Base(path)); !ships || contract.Sum(data) != file.SHA256 {
			t.Errorf("unit file %s is not that of %s", filepath.Base(path), version)
		}
	}
	// A service that the broken pipeline could not start stays failed until its backoff has ended.
	must[struct{}](t)(struct{}{}, Until(ctx, "no unit to be failed", RollTime, func() (bool, error) {
		out, err := f.Exec(ctx, "systemctl", "list-units", "--failed", "--no-legend", "--plain", "sluice-*")
		failed := strings.TrimSpace(out)
		return err == nil && (failed == "" || strings.HasPrefix(failed, "sluice-apply@sluice")),
			fmt.Errorf("failed: %s (%v)", failed, err)
	}))
	must[contract.Result](t)(f.Ended(ctx, must[contract.Pointer](t)(f.Promote(ctx,
		must[string](t)(f.Bundle(ctx, "edge-"+next, sleeper("edge", next, "100ms"))))), outcome.Applied))
	if f.running("edge") != next {
		t.Errorf("edge runs %s, not %s", f.running("edge"), next)
	}
}

// The pipeline is a component of itself: it is on trial until it has brought a
// request through, and then nothing is left of that.
func TestPipelineUpdatesItself(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	// As hardened machines have it: the self-test runs programs of its own.
	must[string](t)(f.Exec(ctx, "mount", "-o", "remount,noexec", "/tmp"))
	p := f.promotePipeline(t, "next", nil)
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	must[struct{}](t)(struct{}{}, Until(ctx, "the end of the trial", RollTime, func() (bool, error) {
		return !f.there(layout.Trial, layout.Pipeline) && !f.there(layout.Prior, layout.Pipeline), nil
	}))
	if r, _, err := record.Load[contract.Result](f.State(layout.Pipeline), layout.Result); err != nil ||
		r.Outcome != outcome.Applied {
		t.Errorf("after the trial: %+v, %v", r, err)
	}
	program := must[[]byte](t)(os.ReadFile(filepath.Join(f.State(layout.Pipeline).Path(layout.Good), "bin/apply")))
	if !bytes.HasSuffix(program, []byte(nextMark)) {
		t.Error("the good apply is not that of the next release")
	}
	f.onePipeline(t, "next", "1")
	if out := must[string](t)(f.Exec(ctx, "systemctl", "show", "-P", "MainPID",
		"sluice-fetch.service")); strings.TrimSpace(out) == "0" {
		t.Error("fetch does not run")
	}
	// Heal, with no trial, stops who watches one. A start may join a run that has seen the trial, or find the lock taken.
	must[bool](t)(true, Until(ctx, "heal to stop sluice-trial.timer", RollTime, func() (bool, error) {
		must[string](t)(f.Exec(ctx, "systemctl", "start", "sluice-heal.service"))
		out, err := f.Exec(ctx, "systemctl", "is-active", "sluice-trial.timer")
		return err != nil, errors.New(out)
	}))
}

// A release whose stage, apply or recover exits with an error, hangs, or dies
// by a signal never becomes good. The box ends with the old pipeline, working.
func TestBrokenPipelines(t *testing.T) {
	f := enrolled(t, "edge=stable")
	faults := []struct{ name, script string }{{"exits", "exit 1"}, {"hangs", "sleep 600"}, {"dies", "kill -SEGV $$"}}
	for i, program := range []string{"stage", "apply", "recover"} {
		for j, fault := range faults {
			if i != j && !sample.Exhaustive() { // the sample has each program, and each fault
				continue
			}
			version := program + "-" + fault.name
			t.Run(version, func(t *testing.T) {
				p := f.promotePipeline(t, version, func(files map[string]string) {
					files["bin/"+program] = fmt.Sprintf("#!/bin/sh\n[ \"$1\" = -version ] && { echo %s %s; exit 0; }\n%s\n",
						program, builtVersion(t), fault.script)
				})
				r := must[contract.Result](t)(f.Ended(t.Context(), p))
				if r.Outcome != outcome.RolledBack || r.Reason.Code() != reason.Gate ||
					!strings.Contains(string(r.Reason), "self-test") ||
					program != "recover" && !strings.Contains(string(r.Reason), program) {
					t.Fatalf("it ended as %s: %s", r.Outcome, r.Reason)
				}
				f.onePipeline(t, builtVersion(t), version)
			})
		}
	}
}

// A release that passes its gate and can't bring a request to its end is put
// back by heal, which runs from the pipeline before it: recover is broken as
// well, outside a self-test.
func TestTrialIsPutBack(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	p := f.promotePipeline(t, "broken", func(files map[string]string) {
		files["bin/verify"] = "#!/bin/sh\nexit 1\n"
		files["bin/recover.real"] = files["bin/recover"]
		files["bin/recover"] = "#!/bin/sh\ncase \"$*\" in *-root*) exec \"$(dirname \"$(readlink -f " +
			"\"$0\")\")/recover.real\" \"$@\" ;; esac\nexit 1\n"
	})
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
	state := f.State(layout.Pipeline)
	trial, ok, err := record.Load[contract.Trial](state, layout.Trial)
	if !ok || trial.Version != "broken" || string(trial.Prior) != builtVersion(t) {
		t.Fatalf("%+v, %v", trial, err)
	}
	// It exits with 1 as soon as verify has failed.
	if out, err := f.Sluice(ctx, "box", "-json"); !strings.Contains(out, `"trial": {`) {
		t.Errorf("`sluice box` says nothing of the trial: %s, %v", out, err)
	}
	// Its timer may elapse in the moment in which it has something to do.
	const urgent = "touch " + string(layout.Stuck) + "; ! systemctl start sluice-heal-urgent.service && rm " +
		string(layout.Stuck)
	must[string](t)(f.Exec(ctx, "sh", "-c", urgent))
	f.ageTrial(t)
	must[bool](t)(true, f.healTrial(t, "sluice-heal.service"))
	r := must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
	if r.Reason.Code() != reason.Gate {
		t.Errorf("the reason is %s", r.Reason)
	}
	golden.Wording(t, r.Reason.First().Text())
	f.onePipeline(t, builtVersion(t), "1")
	if f.there(layout.Trial, layout.Pipeline) || f.there(layout.Prior, layout.Pipeline) {
		t.Error("it is still on trial")
	}
}

// Units that keep the new pipeline from doing its work are found in use, and
// the way back needs none of them.
func TestBrokenUnitsOfAPipeline(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	narrow := func(files map[string]string, unit string) {
		at := "units/" + unit
		narrowed := strings.Replace(files[at], "ReadWritePaths=/opt/sluice /etc", "ReadWritePaths=/opt/sluice", 1)
		if narrowed == files[at] {
			t.Errorf("%s: there is nothing to narrow", unit)
		}
		files[at] = narrowed
	}
	for version, spoil := range map[string]func(map[string]string){
		"narrow-apply": func(files map[string]string) { narrow(files, "sluice-apply@.service") },
		"narrow-recover": func(files map[string]string) {
			files["bin/verify"] = "#!/bin/sh\nexit 1\n"
			narrow(files, "sluice-recover@.service")
			files["units/sluice-trial.service"] = strings.Replace(files["units/sluice-trial.service"], "ReadWritePaths=",
				"ReadWritePaths=/nowhere ", 1)
		},
	} {
		t.Run(version, func(t *testing.T) {
			p := f.promotePipeline(t, version, spoil)
			must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
			state := f.State(layout.Pipeline)
			if version == "narrow-apply" { // apply has been told, and failed to show what it can do
				must[struct{}](t)(struct{}{}, Until(ctx, "stage's part of the proof", RollTime, func() (bool, error) {
					trial := record.Optional[contract.Trial](state, layout.Trial)
					if trial == nil {
						return false, fmt.Errorf("there is no trial")
					}
					out, err := f.Exec(ctx, "systemctl", "is-failed", "sluice-apply@sluice.service")
					// Heal, which comes by its timers, has the manager forget the failure.
					log, _ := f.Exec(ctx, "journalctl", "-q", "-o", "cat")
					failed := strings.TrimSpace(out) == "failed" || strings.Contains(log, version+" is on trial, and can't")
					return trial.Proved && failed, err
				}))
			}
			f.ageTrial(t)
			_ = f.healTrial(t, "sluice-heal.service")
			must[contract.Result](t)(f.Ended(ctx, p, outcome.RolledBack))
			_, _ = f.Exec(ctx, "systemctl", "start", "sluice-heal.service") // and once more, for what is left
			f.onePipeline(t, builtVersion(t), version)
		})
	}
}
