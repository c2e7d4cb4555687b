package box

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
)

// The manager executes itself anew, as its package's upgrade makes it do, in
// the middle of a version command and in the middle of a soak. It says nothing
// about the build: both rolls end as they would have.
func TestManagerExecutesItselfAnew(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	files := sleeper("edge", "1", "20s") // long enough for a busy machine to be seen in it
	files["bin/edge"] = "#!/bin/sh\ncase $0 in /opt/*) until [ -e /srv/go ]; do sleep .1; done ;; esac\necho edge 1\n"
	files["manifest.json"] = strings.Replace(files["manifest.json"], `"version": "1"`,
		`"version": "1", "version_command": ["bin/edge"]`, 1)
	p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "edge", files))))
	must[struct{}](t)(struct{}{}, Until(ctx, "the version command to run", RollTime, func() (bool, error) {
		out, err := f.Exec(ctx, "systemctl", "list-units", "--no-legend", "--state=activating", "sluice-run-*")
		return strings.Contains(out, "sluice-run"), err
	}))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reexec"))
	must[struct{}](t)(struct{}{}, f.Write("/srv/go", "", 0o644))
	must[struct{}](t)(struct{}{}, Until(ctx, "the soak", RollTime, func() (bool, error) {
		out, err := f.Exec(ctx, "systemctl", "show", "-P", "StatusText", "sluice-apply@edge.service")
		return strings.Contains(out, "soak"), err
	}))
	must[string](t)(f.Exec(ctx, "systemctl", "daemon-reexec"))
	must[contract.Result](t)(f.Ended(ctx, p, outcome.Applied))
}

// What the two unprivileged users may leave in each other's way, and in root's:
// nobody waits for it, nobody fails for ever, and the next promote goes through.
func TestLeftoversOfAHostileUser(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	in, out := string(layout.Root("/").Path(layout.Incoming, "edge")),
		string(layout.Root("/").Path(layout.Verified, "edge"))
	// fetch may raise its marker right then, and verify takes the folder as soon as it has that name.
	const folder = "until rm -rf fetched new && mkdir -m700 new && touch new/x && mv -T new fetched; do :; done"
	for i, c := range []struct{ name, user, script string }{
		{"a FIFO for a verdict", "sluice-verify", "rm -f OUT/verdict.json; mkfifo OUT/verdict.json"},
		{"a FIFO in a tree", "sluice-verify", "mkdir -p OUT/NEXT/tree; mkfifo OUT/NEXT/tree/manifest.json"},
		{"a link for a hint", "sluice-verify", "rm -rf OUT/requested.json; ln -s /etc/shadow OUT/requested.json"},
		{"a full folder for a hint", "sluice-verify", "mkdir -p OUT/.requested.json.tmp/x OUT/mark/requested/deep/deeper"},
		{"two folders for a marker", "sluice-fetch",
			"cd IN/mark; mkdir -m700 .fetched.taken; touch .fetched.taken/x; " + folder},
		{"a folder for a marker", "sluice-fetch", "cd IN/mark; " + folder},
		{"a FIFO for a pointer", "sluice-fetch", "rm -rf IN/pointer.json; mkfifo IN/pointer.json"},
		{"a FIFO for a download", "sluice-fetch",
			"mkdir -p IN/NEXT/bundle.unverified/x; mkfifo IN/NEXT/bundle.unverified.part"},
		{"a FIFO for the folder of a tree", "sluice-verify", "mkfifo OUT/NEXT"},
		{"a FIFO for the folder of a download", "sluice-fetch", "mkfifo IN/NEXT"},
		{"a FIFO for what is pending", "sluice-fetch",
			"rm -f IN/pending.json; mkfifo IN/pending.json; truncate -s 20G IN/sparse"},
		{"a folder that can't be emptied", "sluice-fetch", "mkdir -p IN/x/y; chmod 500 IN/x"},
		{"closed folders for downloads and trees", "sluice-verify",
			"for f in OUT/NEXT OUT/x OUT/mark/x IN/mark/x; do until mkdir -p $f/y && chmod 500 $f; do sleep .1; done; done"},
		{"a closed folder for a lock", "sluice-verify",
			"cd /run/sluice-verify; rm -rf lock; mkdir -p lock/y; chmod 500 lock"},
		{"a closed folder for root's pointer", "sluice-pointer",
			"cd /run/sluice-pointer/edge; mkdir -p .pointer.json.tmp/y; chmod 500 .pointer.json.tmp"},
	} {
		t.Run(c.name, func(t *testing.T) {
			version := strconv.Itoa(i + 1)
			script := strings.NewReplacer("IN", in, "OUT", out, "NEXT", version).Replace(c.script)
			// fetch and verify may still tidy up after the last promote, between two commands of the script.
			must[struct{}](t)(struct{}{}, Until(ctx, "it to be in place", RollTime, func() (bool, error) {
				_, err := f.Exec(ctx, "runuser", "-u", c.user, "--", "sh", "-c", script)
				return err == nil, err
			}))
			p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "v"+version,
				sleeper("edge", version, "100ms")))))
			r, err := f.Ended(ctx, p, outcome.Applied)
			if err != nil || f.running("edge") != version {
				t.Errorf("%+v, %v", r, err)
			}
		})
	}
	if out := must[string](t)(f.Exec(ctx, "systemctl", "show", "-P", "NRestarts",
		"sluice-fetch.service")); strings.TrimSpace(out) != "0" {
		t.Errorf("fetch was restarted %s times", strings.TrimSpace(out))
	}
}

// Enrolling again gives no folder away that fetch puts a link to in place of
// its own: the link goes.
func TestEnrollingAgainFollowsNoLink(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	must[string](t)(f.Exec(ctx, "mkdir", "-m", "0755", "/srv/victim"))
	mark := string(layout.Root("/").Path(layout.FetchedMark, "edge"))
	before := whose(filepath.Join(f.Root, mark))
	must[string](t)(f.Exec(ctx, "runuser", "-u", layout.UserFetch, "--", "sh", "-c",
		"mv "+mark+" "+mark+".real && ln -s /srv/victim "+mark))
	if err := f.Enroll(ctx, "-label", "box-1"); err != nil {
		t.Error(err)
	}
	st, err := os.Stat(filepath.Join(f.Root, "srv/victim"))
	if err != nil || st.Mode().Perm() != 0o755 || st.Mode()&os.ModeSetgid != 0 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	if now := whose(filepath.Join(f.Root, mark)); now != before {
		t.Errorf("the folder is %s, it was %s", now, before)
	}
}

// apply, stage and recover are killed again and again while promotes go
// through: each ends, on one build, with no roll left open.
func TestKilledAgainAndAgain(t *testing.T) {
	f := enrolled(t, "edge=stable")
	ctx := t.Context()
	for i := range 6 {
		version := string(rune('1' + i))
		p := must[contract.Pointer](t)(f.Promote(ctx, must[string](t)(f.Bundle(ctx, "v"+version,
			sleeper("edge", version, "1s")))))
		for _, unit := range []string{"sluice-stage@edge.service", "sluice-apply@edge.service",
			"sluice-recover@edge.service"}[:1+i%3] {
			must[struct{}](t)(struct{}{}, Until(ctx, unit+" to run, or the end", RollTime, func() (bool, error) {
				_, err := f.Exec(ctx, "systemctl", "kill", "-s", "KILL", unit)
				r, _, _ := record.Load[contract.Result](f.State("edge"), layout.Result)
				return err == nil || r.Tuple.Equal(p.Tuple()) && !f.State("edge").Open(), err
			}))
		}
		if _, err := f.Ended(ctx, p, outcome.Applied); err != nil {
			t.Fatal(err)
		}
		a, _, err := record.Load[contract.Applied](f.State("edge"), layout.Applied)
		if err != nil || string(a.Version) != version || f.running("edge") != version {
			t.Errorf("applied %s, runs %s, %v", a.Version, f.running("edge"), err)
		}
	}
}
