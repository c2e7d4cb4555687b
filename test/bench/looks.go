package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"time"

	"sluice/internal/contract"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/store"
	"sluice/test/bucket"
	"sluice/test/signed"
)

// far is how long a bucket in another data centre takes to answer.
const far = 20 * time.Millisecond

const looksMethod = `
The fleet is simulated: heartbeats of boxes with three components each, in a stand-in for a bucket that delays each
answer. It has no TLS, and runs on the same processors. update ends at its question (-plan). MiB are the most memory
that any run of the command had.

In a profile of the largest first look, about a third of the processor's time is the S3 client, a quarter the
signatures, and a seventh JSON. The next look decodes the cache, the listing and the accepted boxes. The memory is the
decoded heartbeats and their rows, all of which are held at once.`

// looks measures how long an operator waits for the state of a fleet whose bucket is far away.
func looks(ctx context.Context, b bench, t *table) error {
	t.title = fmt.Sprintf("Looking at a fleet whose bucket is %s away: ms, and how many of them a processor works", far)
	t.head = []string{"", "status, first", "again", "update, first", "again", "why BOX", "status, MiB", "update, MiB"}
	for _, boxes := range []int{10, 1_000, 10_000, 100_000} {
		if err := look(ctx, b, t, boxes); err != nil {
			return err
		}
	}
	return nil
}

func look(ctx context.Context, how bench, t *table, boxes int) (err error) {
	dir, err := os.MkdirTemp("", "sluice-looks-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	b := &bucket.Bucket{}
	server := httptest.NewServer(b)
	defer server.Close()
	if err := operateFrom(dir); err != nil {
		return err
	}
	home := filepath.Join(dir, "sluice", profile.DefaultName)
	if _, err := populate(ctx, b, home, "s3://fleet?region=us-east-1&endpoint="+server.URL, boxes); err != nil {
		return err
	}
	b.Late = far
	// The bucket is to take as little time as it can from who asks it: a real one has processors of its own.
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	memory, kilobytes := filepath.Join(dir, "memory"), map[string]int{}
	run := func(args ...string) (cost, error) {
		// Linux counts the memory of what started a program, too. So time(1) starts it, which has little.
		c := exec.CommandContext(ctx, "time", append([]string{"-o", memory, "-f", "most: %M",
			filepath.Join(how.bin, "sluice")}, args...)...)
		var said bytes.Buffer
		c.Stderr = &said
		began := time.Now()
		if err := c.Run(); err != nil {
			return cost{}, fmt.Errorf("sluice %s: %w: %s", args, err, said.Bytes())
		}
		return cost{time.Since(began), c.ProcessState.UserTime() + c.ProcessState.SystemTime()}, nil
	}
	bundles, err := filepath.Glob(filepath.Join(how.bin, "sluice_*.tar.zst"))
	if err != nil || len(bundles) != 1 {
		return fmt.Errorf("%d bundles in %q, want one: %w", len(bundles), how.bin, err)
	}
	status := []string{"status", "-check"}                     // which fails unless all boxes were heard
	update := []string{"update", "-file", bundles[0], "-plan"} // which ends after its question
	commands := []struct {
		first bool // nothing is known of an earlier look
		args  []string
	}{{true, status}, {false, status}, {true, update}, {false, update}, {false, []string{"why", string(label(0))}}}
	took := make([]costs, len(commands))
	for range how.rounds {
		for i, c := range commands {
			if c.first {
				if err := os.Remove(filepath.Join(home, "looks")); err != nil && !errors.Is(err, os.ErrNotExist) {
					return err
				}
			}
			one, err := run(c.args...)
			if err != nil {
				return err
			}
			took[i] = append(took[i], one)
			kilobytes[c.args[0]] = max(kilobytes[c.args[0]], number(memory, "most:"))
		}
	}
	row := []any{fmt.Sprintf("%d boxes", boxes)}
	for _, c := range took {
		row = append(row, c)
	}
	t.add(append(row, kilobytes["status"]>>10, kilobytes["update"]>>10)...)
	return nil
}

// A cost is how long a command took, and how much of that a processor was busy with it: on a machine that does other
// things, too, only that can be compared.
type cost struct{ took, spent time.Duration }

type costs []cost

func (c costs) String() string {
	var took, spent []time.Duration
	for _, one := range c {
		took, spent = append(took, one.took), append(spent, one.spent)
	}
	return fmt.Sprintf("%s (%d)", spread(took), median(spent).Milliseconds())
}

func label(i int) contract.Label { return contract.Label(fmt.Sprintf("box-%05d", i)) }

// operateFrom makes a folder the home of the operator's programs that are started from now on.
func operateFrom(dir string) error {
	return errors.Join(os.Setenv("XDG_CONFIG_HOME", dir), os.Setenv("AWS_ACCESS_KEY_ID", "any"),
		os.Setenv("AWS_SECRET_ACCESS_KEY", "any"))
}

// A population is a deployment whose boxes are simulated.
type population struct {
	bucket   *bucket.Bucket
	operator *repo.Snapshot
	runs     map[contract.Component]contract.ComponentStatus // what its boxes said first
}

// report writes the heartbeat of a box.
func (p *population) report(box contract.Label, runs map[contract.Component]contract.ComponentStatus) {
	beat := contract.Heartbeat{Schema: contract.One, Deployment: p.operator.Trust.Document.Deployment, Label: box,
		Platform: "linux-amd64", At: contract.At(time.Now()), Speaks: contract.Spoken, Components: runs}
	for key, data := range signed.Report(p.operator.Home.Deployment.Enrolment, beat) {
		p.bucket.Put(key, data, beat.At.Time)
	}
}

// populate begins a deployment, of which all boxes are accepted and run what is promoted.
func populate(ctx context.Context, b *bucket.Bucket, home, url string, boxes int) (*population, error) {
	s, err := store.Open(url)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(filepath.Dir(home), "operator.key")
	key, err := keyfile.New(file, "")
	if err != nil {
		return nil, err
	}
	recovery, _, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	h, err := verb.CreateDeployment(ctx, s, home, contract.Deployment{Schema: contract.One, Store: url,
		Components: map[contract.Component]contract.Channel{"edge": "stable"}},
		map[string]string{"store": url, "key": file}, key, recovery, time.Now())
	if err != nil {
		return nil, err
	}
	o, err := repo.Open(ctx, h, s, key)
	if err != nil {
		return nil, err
	}
	now, runs := contract.At(time.Now()), map[contract.Component]contract.ComponentStatus{}
	release := contract.Release{Version: "1.0", Artifacts: map[contract.Platform]contract.Artifact{}, Source: "file",
		ReleasedAt: now}
	for _, c := range []contract.Component{"edge", "sluice", "box"} {
		shown, err := o.Head(ctx, contract.Target{Component: c, Channel: "stable"})
		if err != nil {
			return nil, err
		}
		if shown, err = o.Promote(ctx, shown, repo.Promotion{Release: release}); err != nil {
			return nil, err
		}
		runs[c] = contract.ComponentStatus{Channel: "stable", Running: "1.0", Target: "1.0",
			Result: &contract.Result{Schema: contract.One, Tuple: shown.Tuple(), Outcome: outcome.Applied, At: now,
				Config: contract.Sum(nil)}}
	}
	fleet := &population{bucket: b, operator: o, runs: runs}
	accepted := map[contract.Label]contract.AcceptedBox{}
	for i := range boxes {
		fleet.report(label(i), runs)
		accepted[label(i)] = contract.AcceptedBox{BoxKeys: signed.Keys(label(i)), Kind: "stable"}
	}
	return fleet, verb.Accept(ctx, o, accepted)
}
