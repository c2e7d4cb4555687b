package migrate

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/profile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
	"sluice/test/killer"
	"sluice/test/released"
	"sluice/test/sample"
)

func (o operator) oldPointer(target contract.Target) contract.Pointer {
	o.t.Helper()
	key := contract.PointerKey(target.Component, target.Channel, 1)
	envelope, err := contract.Spoken.DecodeEnvelope([]byte(read(o.t, o.path("old", key))))
	check(o.t, err)
	pointer, err := decodePointer(envelope.Payload)
	check(o.t, err)
	return pointer
}

// checkMigrated reads the new store by the new deployment file, and compares it with the old one.
func (o operator) checkMigrated() {
	t := o.t
	t.Helper()
	home, err := profile.FindHome(o.deploymentFile(), "")
	check(t, err)
	s, err := store.Open("file://" + o.path("new"))
	check(t, err)
	op, err := repo.Open(t.Context(), home, s)
	check(t, err)
	_, was, err := decodeStoredTrust([]byte(read(t, o.path("old", contract.TrustKey(2)))))
	check(t, err)
	for _, family := range rotate.Families {
		got, want := op.Trust.Document.Payload.Families[family], was.Document.Payload.Families[family]
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s documents are signed by %v, want %v", family, got, want)
		}
	}
	for _, channel := range []contract.Channel{"stable", "canary"} {
		target := contract.Target{Component: "hello", Channel: channel}
		got, err := later(op).Head(t.Context(), target)
		check(t, err)
		want := o.oldPointer(target)
		if !reflect.DeepEqual(got.Payload, want.Payload) || !got.Tuple().Equal(want.Tuple()) {
			t.Errorf("%s is\n%s\nwant\n%s", target, got.Encode(), want.Encode())
		}
		for _, release := range append(got.Payload.History, got.Payload.Current) {
			artifact, _ := release.For(contract.Here())
			if contract.Sum([]byte(read(t, o.path("new", artifact.Key)))) != artifact.SHA256 {
				t.Errorf("%s has other bytes", artifact.Key)
			}
		}
	}
	target := contract.Target{Component: layout.Pipeline, Channel: "stable"}
	pipeline, err := later(op).Head(t.Context(), target)
	check(t, err)
	if p := pipeline.Payload; string(p.Current.Version) != fixture.version || len(p.History) > 0 ||
		!reflect.DeepEqual(p.Audit[1:], o.oldPointer(target).Payload.Audit) {
		t.Errorf("the pipeline's pointer is\n%s", pipeline.Encode())
	}
	setup, _, _, err := later(op).Setup(t.Context(), "stable")
	check(t, err)
	if got := fmt.Sprint(setup.For("").Components()); got != "map[hello:stable sluice:stable]" {
		t.Errorf("boxes follow %s", got)
	}
	if read(t, o.path("new", token.Key)) != read(t, o.path("old", token.Key)) {
		t.Error("the door's tokens differ")
	}
	if d := home.Deployment; d.Fleet != "shop" || d.Store != s.String() || len(d.Floors) < 3 {
		t.Errorf("the deployment file has fleet %q, store %q and floors %v", d.Fleet, d.Store, d.Floors)
	}
	if paths := changed(contents(t, old("store")), contents(t, o.path("old"))); len(paths) > 0 {
		t.Errorf("the old store has changed: %q", paths)
	}
}

func TestMigrate(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	worded(t, o.ok(o.migration()...))
	o.checkMigrated()

	before := contents(t, o.dir)
	worded(t, o.ok(o.migration()...))
	if paths := changed(before, contents(t, o.dir)); len(paths) > 0 {
		t.Errorf("a second run has changed %q", paths)
	}

	// The home knows store and key.
	worded(t, o.ok("rollback", "hello", "-yes"))
	for _, args := range [][]string{{"rollback", "sluice", "-yes"}, {"rollback", "sluice", "-to", "0.1.0", "-yes"},
		{"update", "sluice", "-version", "0.1.0", "-yes"}, {"update", "-file", old("pipeline.tar.zst"), "-yes"}} {
		if status, out := o.run(args...); status == 0 {
			t.Errorf("%q says that it leads to a pipeline of the first format: %s", args, out)
		}
	}

	// It is the second format, and nothing newer.
	second := command(o.dir, released.SecondFormat.Tree(t).Bin("sluice"), "history")
	if out, err := second.CombinedOutput(); err != nil || !strings.Contains(string(out), "1.0 → 1.1") {
		t.Errorf("the history, by release %s: %v: %s", released.SecondFormat.Commit, err, out)
	}
}

// with returns a command line in which one word is replaced by others.
func with(args []string, word string, others ...string) []string {
	i := slices.Index(args, word)
	return slices.Concat(args[:i], others, args[i+1:])
}

// resign has a key sign an object of the old store again, with a change of its text.
func (o operator) resign(key string, family contract.Ladder, signer, from, to string) {
	envelope, err := contract.Spoken.DecodeEnvelope([]byte(read(o.t, o.path("old", key))))
	check(o.t, err)
	private, err := keyfile.ReadPrivate(old(signer))
	check(o.t, err)
	payload := strings.Replace(string(envelope.Payload), from, to, 1)
	write(o.t, o.path("old", key), string(trust.Sign(family, []byte(payload), private).Encode()), 0o644)
}

func (o operator) bundleOf(version string) string {
	files, err := filepath.Glob(o.path("old/bootstrap/hello", version, "*"))
	if err != nil || len(files) != 1 {
		o.t.Fatal(files, err)
	}
	return files[0]
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		args   func(o operator, usual []string) []string
		tamper func(o operator)
		status int
		code   reason.Code
	}{
		"a stranger's key": {status: outcome.ExitConfig,
			args: func(_ operator, a []string) []string { return with(a, old("spare.key"), old("stranger.key")) }},
		"a key that was removed": {status: outcome.ExitConfig,
			args: func(_ operator, a []string) []string { return with(a, old("spare.key"), old("first.key")) }},
		"one key twice, for a threshold of two": {status: outcome.ExitConfig,
			args: func(_ operator, a []string) []string { return with(a, old("spare.key"), old("daily.key")) }},
		"no key for pointers": {status: outcome.ExitConfig,
			args: func(_ operator, a []string) []string { return with(a, old("daily.key"), old("spare.key")) }},
		"the file of another deployment with the same key": {status: outcome.ExitFailed, code: "wrong-deployment",
			args: func(_ operator, a []string) []string { return with(a, old("deployment.json"), old("other.json")) }},
		"no deployment file": {status: outcome.ExitConfig,
			args: func(_ operator, a []string) []string { return with(a, old("deployment.json"), old("trust.json")) }},
		"to the old store": {status: outcome.ExitConfig,
			args: func(o operator, a []string) []string {
				return with(a, "file://"+o.path("new"), "file://"+o.path("old"))
			}},
		"to the folder above the old store": {status: outcome.ExitUsage,
			args: func(o operator, a []string) []string { return with(a, "file://"+o.path("new"), "file://"+o.dir) }},
		"nobody says yes": {status: outcome.ExitUsage,
			args: func(_ operator, a []string) []string { return with(a, "-yes") }},
		"a door, and none for the new store": {status: outcome.ExitUsage,
			tamper: func(o operator) {
				text := strings.Replace(read(o.t, old("deployment.json")), "file://"+old("store"), "https://door.example.com", 1)
				write(o.t, o.path("door.json"), text, 0o644)
			},
			args: func(_ operator, a []string) []string { return with(a, old("deployment.json"), "door.json") }},
		"a name that this machine has": {status: outcome.ExitUsage,
			tamper: func(o operator) {
				check(o.t, os.Mkdir(o.path("third"), 0o755))
				o.ok("init", "-store", "file://"+o.path("third"))
			}},
		"a pointer by a stranger": {status: outcome.ExitFailed, code: "bad-signature",
			tamper: func(o operator) { o.resign(helloPointer, contract.PointerLadder, "stranger.key", "", "") }},
		"a pointer of before the rotation": {status: outcome.ExitFailed, code: "bad-signature",
			tamper: func(o operator) { write(o.t, o.path("old", helloPointer), read(o.t, old("replayed.json")), 0o644) }},
		"a pointer of another channel": {status: outcome.ExitFailed, code: "bad-signature",
			tamper: func(o operator) {
				write(o.t, o.path("old", helloPointer), read(o.t, o.path("old/control/system/hello/canary.json")), 0o644)
			}},
		"a bundle of the history with other bytes": {status: outcome.ExitFailed, code: "digest-mismatch",
			tamper: func(o operator) {
				data := []byte(read(o.t, o.bundleOf("1.0")))
				data[len(data)/2]++
				write(o.t, o.bundleOf("1.0"), string(data), 0o644)
			}},
		"the promoted bundle is gone": {status: outcome.ExitFailed,
			tamper: func(o operator) { check(o.t, os.Remove(o.bundleOf("1.1"))) }},
		"another first trust document": {status: outcome.ExitFailed, code: "wrong-deployment",
			tamper: func(o operator) {
				write(o.t, o.path("old", contract.TrustKey(1)), read(o.t, old("other/"+contract.TrustKey(1))), 0o644)
			}},
		"a trust document that only its own keys have signed": {status: outcome.ExitFailed,
			tamper: func(o operator) {
				o.resign(contract.TrustKey(2), contract.TrustLadder, "daily.key", `"threshold": 2`, `"threshold": 1`)
			}},
		"a trust document that its own keys have not signed": {status: outcome.ExitFailed,
			tamper: func(o operator) { o.resign(contract.TrustKey(2), contract.TrustLadder, "first.key", "", "") }},
		"a gap between trust documents": {status: outcome.ExitFailed,
			tamper: func(o operator) {
				check(o.t, os.Rename(o.path("old", contract.TrustKey(2)), o.path("old", contract.TrustKey(3))))
			}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOperator(t)
			args := o.migration()
			if row.tamper != nil {
				row.tamper(o)
			}
			if row.args != nil {
				args = row.args(o, args)
			}
			before := contents(t, o.dir)
			status, out := o.run(args...)
			if status != row.status || !strings.Contains(out, string(row.code)) {
				t.Errorf("exit status %d, want %d and %q: %s", status, row.status, row.code, out)
			}
			worded(t, out)
			if paths := changed(before, contents(t, o.dir)); len(paths) > 0 {
				t.Errorf("it has written %q", paths)
			}
		})
	}
}

// What does not stop a migration is told before the question.
func TestWarnings(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	check(t, os.Remove(o.bundleOf("1.0")))
	// The old command and boxes accept a service that its socket starts, and that no roll restarts.
	for path, text := range map[string]string{
		"manifest.json":      `{"component": "lazy", "version": "1", "units": {"enable": ["lazy.socket"]}}`,
		"units/lazy.socket":  "[Socket]\nListenStream=/run/lazy\n[Install]\nWantedBy=sockets.target\n",
		"units/lazy.service": "[Service]\nExecStart=/bin/sleep infinity\n",
	} {
		write(t, o.path("lazy", path), text, 0o644)
	}
	for _, args := range [][]string{{"bundle", "lazy", "-o", "lazy.tar.zst"}, {"update", "-file", "lazy.tar.zst", "-yes",
		"-key", old("daily.key"), "-store", "file://" + o.path("old"), "-expires", "1ms"}} {
		if out, err := command(o.dir, released.FirstFormat.Tree(t).Bin("sluice"), args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	// As an editor on Windows saves it.
	edits := strings.NewReplacer(`"hello": "stable"`, `"hello": "beta"`, "\n", "\r\n")
	text := edits.Replace(read(t, old("deployment.json")))
	write(t, o.path("edited.json"), "\ufeff"+text, 0o644)
	worded(t, o.ok(with(o.migration(), old("deployment.json"), "edited.json")...))
}

// No box could be enrolled under a trust document that has expired.
func TestExpiredTrustIsRenewed(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	const day = 24 * time.Hour
	for name, row := range map[string]struct{ left, want time.Duration }{
		"expired": {-day, 30 * day}, "valid": {day, day},
	} {
		t.Run(name, func(t *testing.T) {
			document := trust.NewDocument(contract.At(now.Add(row.left-30*day)), make(ed25519.PublicKey, 32))
			document.Payload.ExpiresAt = contract.At(now.Add(row.left))
			plan := &Plan{migration: Migration{Now: now}}
			plan.planTrust(document)
			if left := plan.Trust.Payload.ExpiresAt.Sub(now); left != row.want {
				t.Errorf("it expires in %s, want %s", left, row.want)
			}
		})
	}
}

// The real command is killed before each of its writes. Then the new store is whole, or holds no deployment; and the
// same command ends the migration.
func TestKilledAtEachWrite(t *testing.T) {
	t.Parallel()
	calls := killer.Renames
	if sample.Exhaustive() {
		calls = killer.Changes
	}
	n, killed, committed := 0, true, 0
	for killed && !t.Failed() {
		n++
		killed = false
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			o := newOperator(t)
			c := command(o.dir, today("sluice"), o.migration()...)
			var err error
			killed, err = killer.Run(c, calls, n)
			check(t, err)
			if exists(o.path("new", contract.TrustKey(1))) {
				committed++
				o.checkMigrated()
			} else if status, out := o.run("history"); status == 0 ||
				exists(o.deploymentFile()) && !strings.Contains(out, "'sluice migrate'") {
				t.Errorf("of half a store, history says: %s", out)
			}
			o.ok(o.migration()...)
			o.checkMigrated()
			if !exists(o.path("config/sluice/default", migratedFile)) {
				t.Error("the home may still be written anew")
			}
		})
	}
	if n < 20 || committed < 5 {
		t.Errorf("only %d writes were counted, %d of them after the commit", n, committed)
	}
	t.Logf("SHOW migrate: killed before each of its %d writes, and run again", n-1)
}

// Whoever has lost the new store must not lose the home that its boxes depend on, too.
func TestMigratedHomeIsKept(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	o.ok(o.migration()...)
	check(t, os.RemoveAll(o.path("new/control")))
	before := contents(t, o.dir)
	status, out := o.run(o.migration()...)
	if paths := changed(before, contents(t, o.dir)); status == 0 || len(paths) > 0 {
		t.Errorf("exit status %d, and it has written %q: %s", status, paths, out)
	}
}

// Nor may another migration take the home of one that was interrupted after its commit.
func TestInterruptedHomeIsKept(t *testing.T) {
	t.Parallel()
	o := migrated(t)
	home := filepath.Dir(o.deploymentFile())
	check(t, os.Rename(filepath.Join(home, migratedFile), filepath.Join(home, migratingFile)))
	check(t, os.Mkdir(o.path("another"), 0o755))
	before := contents(t, o.dir)
	status, out := o.run(with(o.migration(), "file://"+o.path("new"), "file://"+o.path("another"))...)
	if paths := changed(before, contents(t, o.dir)); status == 0 || len(paths) > 0 {
		t.Errorf("exit status %d, and it has written %q: %s", status, paths, out)
	}
}

func TestOtherVerbsNameMigrate(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	pack(t, o.path("hello.tar.zst"), service("hello", "2"))
	words := strings.NewReplacer("STORE", "-store file://"+o.path("old"), "KEY", "-key "+old("daily.key"),
		"OLD/", old("")+"/")
	try := func(t *testing.T, o operator, line string) {
		before := contents(t, o.path("old"))
		c := command(o.dir, today("sluice"), strings.Fields(words.Replace(line))...)
		c.Stdin = strings.NewReader(read(t, old("deployment.json")))
		out, _ := c.CombinedOutput()
		if c.ProcessState.ExitCode() != outcome.ExitConfig || !strings.Contains(string(out), "'sluice migrate") {
			t.Errorf("exit status %d: %s", c.ProcessState.ExitCode(), out)
		}
		if paths := changed(before, contents(t, o.path("old"))); len(paths) > 0 {
			t.Errorf("it has written %q", paths)
		}
	}
	withStore := []string{"status STORE", "why box-1 STORE", "history STORE", "init STORE KEY", "set STORE",
		"update -file hello.tar.zst -yes STORE KEY", "rollback hello -yes STORE KEY", "refresh STORE KEY",
		"trust show STORE", "trust add OLD/spare.pub STORE", "trust accept STORE KEY", "forget box-1 -yes STORE KEY"}
	for _, line := range slices.Concat(withStore, []string{"join OLD/deployment.json",
		"status -deployment OLD/deployment.json", "enroll OLD/deployment.json -root fresh", "enroll - -root fresh",
		"trust show OLD/trust.json", "trust sign OLD/trust.json KEY", "update -file OLD/pipeline.tar.zst",
		"box -root OLD/box", "sync -root OLD/box", "hold hello -root OLD/box", "leave -root OLD/box"}) {
		t.Run(line, func(t *testing.T) { try(t, o, line) })
	}
	// SLUICE_STORE may still name the old store. That is no attack on the new one.
	o.ok(o.migration()...)
	for _, line := range withStore {
		t.Run("afterwards "+line, func(t *testing.T) { try(t, o, line) })
	}
}

func TestOnlyTheCommandKnowsThisPackage(t *testing.T) {
	out, err := exec.Command("go", "list", "-f", `{{range .Imports}}{{if eq . "sluice/internal/migrate"}}`+
		`{{$.ImportPath}}{{end}}{{end}}`, "sluice/cmd/...", "sluice/internal/...").Output()
	check(t, err)
	if got := strings.Fields(string(out)); !slices.Equal(got, []string{"sluice/cmd/sluice"}) {
		t.Errorf("it is imported by %q", got)
	}
}
