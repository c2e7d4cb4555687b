package main

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/notify"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/store"
	"sluice/test/golden"
	"sluice/test/signed"
)

// A monitored deployment has a store in a folder, with release 7 of component shop.
type monitored struct {
	t                    *testing.T
	op                   *repo.Snapshot
	folder, file, events string
}

func newMonitored(t *testing.T) *monitored {
	dir := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", filepath.Join(dir, "cache"))
	t.Cleanup(program.Later.Wait) // it writes there
	m := &monitored{t: t, folder: filepath.Join(dir, "store"), events: filepath.Join(dir, "events")}
	m.must(os.Mkdir(m.folder, 0o755))
	s, err := store.Open("file://" + m.folder)
	m.must(err)
	key, spare := signed.Key("operator"), signed.Key("spare").Public().(ed25519.PublicKey)
	home, err := verb.CreateDeployment(t.Context(), s, filepath.Join(dir, "home"), contract.Deployment{
		Schema: contract.One,
		Store:  s.String(), Components: map[contract.Component]contract.Channel{"shop": "stable"}}, nil, key, spare,
		time.Now())
	m.must(err)
	m.file = home.File()
	m.op, err = repo.Open(t.Context(), home, s, key)
	m.must(err)
	m.promote("7", nil)
	return m
}

func (m *monitored) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *monitored) promote(version contract.Version, life *time.Duration) repo.Head {
	m.t.Helper()
	shown, err := m.op.Under(m.op.Trust).Head(m.t.Context(), contract.Target{Component: "shop", Channel: "stable"})
	m.must(err)
	shown, err = m.op.Promote(m.t.Context(), shown, repo.Promotion{Life: life, Release: contract.Release{Version: version,
		Artifacts: map[contract.Platform]contract.Artifact{}, Source: "file", ReleasedAt: contract.At(time.Now())}})
	m.must(err)
	return shown
}

// report publishes a heartbeat of a box that runs release 7. Its service is down if there is a reason.
func (m *monitored) report(down string) {
	m.t.Helper()
	now := contract.At(time.Now())
	shop := contract.ComponentStatus{Channel: "stable", Running: "7", Target: "7"}
	if down != "" {
		shop.Drift = &contract.Drift{Schema: contract.One, At: now,
			Refs: []contract.DriftRef{{Ref: "service:shop.service", State: contract.NodeDown, Text: down}}}
	}
	for key, data := range signed.Report(m.op.Home.Deployment.Enrolment, contract.Heartbeat{Schema: contract.One,
		Deployment: m.op.Trust.Document.Deployment, Label: "till-1", Platform: "linux-amd64", At: now,
		Speaks: contract.Spoken, Components: map[contract.Component]contract.ComponentStatus{"shop": shop}}) {
		_, err := store.PutBytes(m.t.Context(), m.op.Store, key, data, store.Condition{})
		m.must(err)
	}
}

func (m *monitored) status(args ...string) error {
	return program.Run(m.t.Context(), statusVerb(), append([]string{"-deployment", m.file}, args...), io.Discard)
}

func (m *monitored) record() string { return "cat >>'" + m.events + "'" }

// heard checks the kinds of the events that record has got since the last call.
func (m *monitored) heard(want ...notify.Kind) {
	m.t.Helper()
	data, _ := os.ReadFile(m.events)
	m.must(os.WriteFile(m.events, nil, 0o600))
	var kinds []notify.Kind
	for events := json.NewDecoder(strings.NewReader(string(data))); events.More(); {
		var e struct {
			Event notify.Kind
			Store string
		}
		m.must(events.Decode(&e))
		kinds = append(kinds, e.Event)
		if e.Store != "file://"+m.folder {
			m.t.Errorf("the event is of store %q", e.Store)
		}
	}
	if !slices.Equal(kinds, want) {
		m.t.Fatalf("want %q, and heard %s", want, data)
	}
}

// A run from cron tells once that the store is lost, writes that into the metrics, and fails.
func TestOneLookAtALostStore(t *testing.T) {
	for name, c := range map[string]struct {
		path    string // in the store
		emptied bool
		fails   bool
	}{
		"the folder is gone":      {"", false, true},
		"the folder is empty":     {"", true, true},
		"the heartbeats are gone": {"status", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, metrics := newMonitored(t), filepath.Join(t.TempDir(), "fleet.prom")
			look := func(fails bool, want ...notify.Kind) {
				t.Helper()
				if err := m.status("-exec", m.record(), "-fleet-metrics", metrics); (err != nil) != fails {
					t.Errorf("it ends with %v", err)
				}
				m.heard(want...)
				data, err := os.ReadFile(metrics)
				m.must(err)
				up := regexp.MustCompile(`(?m)^sluice_fleet_store_up\S+ 1$`).Match(data)
				if up == fails || strings.Contains(string(data), "healthy") == fails {
					t.Errorf("%s", data)
				}
			}
			m.report("")
			look(false)
			lost, aside := filepath.Join(m.folder, c.path), filepath.Join(t.TempDir(), "aside")
			m.must(os.Rename(lost, aside))
			if c.emptied {
				m.must(os.Mkdir(lost, 0o755))
			}
			look(c.fails, notify.EventStoreLost)
			look(c.fails)
			m.must(errors.Join(os.RemoveAll(lost), os.Rename(aside, lost)))
			look(false, notify.EventStoreBack, notify.EventWell)
			if files, _ := os.ReadDir(filepath.Dir(metrics)); len(files) != 1 {
				t.Errorf("it leaves %v", files)
			}
		})
	}
}

// A watch tells of a lost store at the second look in a row.
func TestAWatchLooksTwice(t *testing.T) {
	m := newMonitored(t)
	m.report("")
	watch := &monitor{monitorFlags: monitorFlags{command: m.record()}}
	m.must(watch.prepare())
	a := newAccess("status")
	a.deployment = m.file
	for _, step := range []struct {
		lost bool
		want []notify.Kind
	}{
		{false, nil}, {true, nil}, {false, nil}, {true, nil}, {true, []notify.Kind{notify.EventStoreLost}}, {true, nil},
		{false, []notify.Kind{notify.EventStoreBack, notify.EventWell}},
	} {
		if step.lost {
			m.must(os.Rename(m.folder, m.folder+"-aside"))
		}
		if err := watch.look(t.Context(), a.surveyor()); (err != nil) != step.lost {
			t.Errorf("%+v: %v", step, err)
		}
		m.heard(step.want...)
		if step.lost {
			m.must(os.Rename(m.folder+"-aside", m.folder))
		}
	}

	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := (&monitor{monitorFlags: monitorFlags{command: m.record()}}).run(stopped, a.surveyor(), false); err == nil {
		t.Error("a look that was stopped has succeeded")
	}
	m.heard()
}

func TestMetricsThatCannotBeWritten(t *testing.T) {
	m, dir := newMonitored(t), t.TempDir()
	for name, args := range map[string][]string{
		"with words":      {"-fleet-metrics", filepath.Join(dir, "a.prom"), "shop"},
		"a folder":        {"-fleet-metrics", dir},
		"standard output": {"-fleet-metrics", "-"},
		"no folder":       {"-fleet-metrics", filepath.Join(dir, "missing", "a.prom"), "-watch"},
	} {
		t.Run(name, func(t *testing.T) {
			err := m.status(args...)
			if outcome.Exit(err) == outcome.ExitDone {
				t.Error("it has succeeded")
			}
			golden.Wording(t, err)
		})
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("it leaves %v", files)
	}
	// That must not keep events from anybody.
	m.report("it exited 9")
	if err := m.status("-fleet-metrics", filepath.Join(dir, "missing", "a.prom"), "-exec", m.record()); err == nil {
		t.Error("it has succeeded")
	}
	m.heard(notify.EventAttention)
}

// promtool accepts the metrics and the rules, and the rules and the manual name the metrics that there are.
func TestPromtool(t *testing.T) {
	promtool := os.Getenv("PROMTOOL")
	if promtool == "" {
		t.Skip("PROMTOOL does not name promtool: `make test` gets it")
	}
	m, file := newMonitored(t), filepath.Join(t.TempDir(), "fleet.prom")
	life := time.Hour
	_, err := m.op.Rollback(t.Context(), m.promote("8", &life), repo.Rollback{})
	m.must(err)
	m.report("it exited 9")
	m.must(m.status("-fleet-metrics", file))
	read := func(file string) string {
		data, err := os.ReadFile(file)
		m.must(err)
		return string(data)
	}
	const examples = "../../examples/prometheus/"
	for _, args := range [][]string{
		{"check", "metrics"},
		{"check", "rules", "--lint-fatal", examples + "alerts.yml"},
		{"test", "rules", examples + "alerts_test.yml"},
	} {
		c := exec.CommandContext(t.Context(), promtool, args...)
		c.Stdin = strings.NewReader(read(file))
		if out, err := c.CombinedOutput(); err != nil {
			t.Errorf("promtool %q: %v\n%s", args, err, out)
		}
	}

	names := func(pattern, text string) (all []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			all = append(all, match[1])
		}
		slices.Sort(all)
		return all
	}
	written := names(`# TYPE sluice_fleet_(\w+)`, read(file))
	for _, name := range names(`sluice_fleet_(\w+)`, read(examples+"alerts.yml")) {
		if !slices.Contains(written, name) {
			t.Errorf("a rule asks for %s, and there are %q", name, written)
		}
	}
	_, section, _ := strings.Cut(read("../../docs/watching.md"), "### Prometheus")
	if documented := names("(?m)^\\| `(\\w+)` \\|", section); !slices.Equal(documented, written) {
		t.Errorf("the manual has %q, and there are %q", documented, written)
	}
}
