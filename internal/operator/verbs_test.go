package operator

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"aead.dev/minisign"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/rotate"
	"sluice/internal/operator/upstream"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/program"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// update plans to promote shop on stable.
func (p *planner) update(from verb.Source, rollout verb.Rollout) (*verb.Plan, error) {
	request := verb.Update{Source: from, Component: "shop", Channel: "stable", Rollout: rollout}
	return request.Plan(p.Context(), later(p.Snapshot), verb.NoProgress{})
}

func filesOf(upload repo.Upload) verb.Files {
	return verb.Files{Paths: slices.Collect(maps.Values(upload.Files))}
}

// vendor publishes an upload as the newest release of a vendor.
func (p *planner) vendor(upload repo.Upload) verb.Vendor {
	p.Helper()
	p.Setenv("XDG_CACHE_HOME", p.TempDir())
	data, err := os.ReadFile(upload.Files[contract.Any])
	p.must(err)
	public, private, err := minisign.GenerateKey(nil)
	p.must(err)
	text, err := public.MarshalText()
	p.must(err)
	dir, tag := p.TempDir(), "v"+string(upload.Release.Version)
	asset := repo.AssetName(upload.Component, upload.Release.Version, contract.Any)
	sums := fmt.Appendf(nil, "%s  %s\n", contract.Sum(data), asset)
	p.must(os.Mkdir(filepath.Join(dir, tag), 0o755))
	for name, data := range map[string][]byte{"vendor.pub": text, upstream.LatestFile: []byte(tag),
		tag + "/" + asset: data, tag + "/SHA256SUMS": sums, tag + "/SHA256SUMS.minisig": minisign.Sign(private, sums)} {
		p.must(os.WriteFile(filepath.Join(dir, name), data, 0o644))
	}
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	p.Cleanup(server.Close)
	return verb.Vendor{URL: server.URL, KeyFile: filepath.Join(dir, "vendor.pub")}
}

// accept accepts all new boxes.
func (p *planner) accept() {
	p.Helper()
	plan, err := verb.AcceptBoxes{}.Plan(p.Context(), later(p.Snapshot))
	p.must(err)
	_, err = plan.Commit(p.Context())
	p.must(err)
}

// A rotation signs the pointer and the list of boxes again, with a key that the follower's first trust document does
// not have.
func TestFollowOutlastsARotation(t *testing.T) {
	for want, current := range map[verb.Ending]contract.Version{verb.EndingDone: "2", verb.EndingHalted: "1",
		verb.EndingHaltFailed: "2"} {
		t.Run(string(want), func(t *testing.T) {
			t.Parallel()
			p, alice := newPlanner(t, "shop=stable"), seeded(3)
			p.promote(p.shop("1", "", nil), "stable")
			p.runs("a", statuses{"shop": {Running: "1"}})
			p.accept()
			plan, err := p.update(filesOf(p.shop("2", "", nil)),
				verb.Rollout{Guard: verb.Guard{HaltAfter: 1, Timeout: time.Minute}})
			result := commit(t, plan, err)
			if want != verb.EndingHaltFailed { // the removed key can't roll back
				p.Keys = []ed25519.PrivateKey{alice}
			}
			rotated := false
			all := result.Follow(t.Context(), func([]*verb.Followed, string) {
				if rotated {
					return
				}
				rotated = true
				path := filepath.Join(t.TempDir(), "trust.json")
				edited(t, p.Snapshot, path, rotate.AddKey(public(alice), rotate.Families),
					rotate.RemoveKey(trust.KeyID(public(key)), rotate.Families))
				_, err := publish(p.Snapshot, handed(t, path, key, alice), alice)
				p.must(err)
				shop := contract.ComponentStatus{Running: "2"}
				if want != verb.EndingDone {
					shop.Running = "1"
					shop.Result = resultOf(result.Promoted[0].Pointer, outcome.RolledBack, "gate: x")
				}
				p.runs("a", statuses{"shop": shop})
			})
			if len(all) != 1 {
				t.Fatalf("%d promotes are followed", len(all))
			}
			if all[0].Ending != want || (all[0].Err != nil) != (want == verb.EndingHaltFailed) {
				t.Errorf("it has ended %q: %v", all[0].Ending, all[0].Err)
			}
			now, err := p.Repo.Snapshot(t.Context())
			p.must(err)
			head, err := now.Head(t.Context(), result.Promoted[0].Target())
			if err != nil || now.Trust.Number != 2 || head.Payload.Current.Version != current {
				t.Errorf("trust document %d, releases %q, %v", now.Trust.Number, history(head.Pointer), err)
			}
		})
	}
}

func TestTokenWithARoleDeniesNothing(t *testing.T) {
	o := open(t, nil)
	for _, request := range []verb.Token{{Label: "ann", Role: contract.RoleOwner, Deny: true},
		{Label: "ann", Role: contract.RoleOwner, Allow: true}} {
		if _, err := request.PlanForUser(t.Context(), o.Home); outcome.Exit(err) != outcome.ExitUsage {
			t.Errorf("%+v: %v", request, err)
		}
	}
}

// Deny is for boxes. It would leave a user's token alone, while the operator takes it for gone.
func TestDenyOfAUser(t *testing.T) {
	ctx, o := t.Context(), open(t, nil)
	user, err := verb.Token{Label: "ann", Role: contract.RoleOwner}.PlanForUser(t.Context(), o.Home)
	if err == nil {
		_, err = user.Commit(ctx, time.Now())
	}
	if err != nil {
		t.Fatal(err)
	}
	deny := func(label contract.Label) (*verb.TokenPlan, error) {
		return verb.Token{Label: label, Deny: true}.PlanForBox(ctx, o.Home, o.Store)
	}
	if _, err := deny("ann"); outcome.Exit(err) != outcome.ExitUsage {
		t.Errorf("only a user has the name: %v", err)
	}
	if _, err := token.Make(ctx, o.Store, "ann", "", time.Now()); err != nil {
		t.Fatal(err)
	}
	for _, label := range []contract.Label{"ann", "box-without-token"} {
		if plan, err := deny(label); err != nil || plan.Action != verb.DenyBox {
			t.Errorf("%s: %+v, %v", label, plan, err)
		}
	}
}

// What a channel has already is promoted again only for a rollout that asks for something new.
func TestSameContent(t *testing.T) {
	p, life := newPlanner(t, "shop=stable"), time.Hour
	one := p.shop("1", "", nil)
	p.promote(one, "canary")
	p.promote(one, "stable")
	set := func(r verb.Rollout) (*verb.Plan, error) {
		return verb.Set{Lines: []string{"shop=stable"}, Rollout: r}.Plan(t.Context(), later(p.Snapshot))
	}
	from := func(source verb.Source) func(verb.Rollout) (*verb.Plan, error) {
		return func(r verb.Rollout) (*verb.Plan, error) { return p.update(source, r) }
	}
	for name, rollout := range map[string]verb.Rollout{"plain": {}, "urgent": {Urgent: true}, "life": {Life: &life},
		"at": {At: contract.At(time.Now().Add(time.Minute))}} {
		// A vendor's downloads stay locked until the program ends, so each rollout gets its own.
		for request, plans := range map[string]func(verb.Rollout) (*verb.Plan, error){"set": set,
			"other channel": from(verb.OtherChannel{Channel: "canary"}), "vendor": from(p.vendor(one))} {
			t.Run(request+", "+name, func(t *testing.T) {
				plan, err := plans(rollout)
				if err != nil {
					t.Fatal(err)
				}
				defer plan.Close()
				skipped := len(plan.Steps) == 0 && len(plan.Skips) == 1 && plan.Skips[0].Cause == verb.Unchanged
				promoted := len(plan.Steps) == 1 && len(plan.Skips) == 0
				if skipped != (name == "plain") || promoted == skipped {
					t.Errorf("%d steps, and it skips %+v", len(plan.Steps), plan.Skips)
				}
			})
		}
	}
}

// A timer repeats its command. Each promote would push another out of the history, and be what a rollback undoes.
func TestRepeatedRollout(t *testing.T) {
	p, life, longer := newPlanner(t, "shop=stable"), 10*time.Hour, 20*time.Hour
	p.promote(p.shop("1", "", nil), "canary")
	canary, first := verb.OtherChannel{Channel: "canary"}, verb.Rollout{Urgent: true, Life: &life}
	plan, err := p.update(canary, first)
	commit(t, plan, err)
	promoted := p.Now()
	for name, c := range map[string]struct {
		after   time.Duration
		rollout verb.Rollout
		steps   int
	}{
		"the same":               {4 * time.Hour, first, 0},
		"half of its life later": {6 * time.Hour, first, 1},
		"another lifetime":       {0, verb.Rollout{Life: &longer}, 1},
		"never expires":          {0, verb.Rollout{Life: new(time.Duration)}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			p.Now = func() time.Time { return promoted.Add(c.after) }
			if plan, err := p.update(canary, c.rollout); err != nil || len(plan.Steps) != c.steps {
				t.Errorf("%+v, %v", plan, err)
			}
		})
	}
}

// Nobody is asked to agree to what Commit would refuse.
func TestPlanRefusesOtherBytes(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	one := p.shop("1", "", nil)
	p.promote(one, "stable")
	if plan, err := p.update(filesOf(one), verb.Rollout{}); err != nil || len(plan.Steps) != 1 {
		t.Errorf("the same bytes: %+v, %v", plan, err)
	}
	other := p.shop("1", "", map[string]string{"lib/web": "2"})
	if _, err := p.update(filesOf(other), verb.Rollout{}); !outcome.IsRefused(err) ||
		outcome.CodeOf(err) != reason.Mutated {
		t.Errorf("other bytes: %v", err)
	}
}

func TestSetForOneBox(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	for _, label := range []contract.Label{"a", "b"} {
		p.runs(label, statuses{"shop": {Running: "1"}})
	}
	plan, err := verb.Set{Scope: verb.SetupScope{Box: "b"}, Lines: []string{"shop.PORT=81"}}.Plan(t.Context(),
		later(p.Snapshot))
	commit(t, plan, err)
	var reached []string
	for _, step := range plan.Steps {
		for row := range step.Boxes() {
			reached = append(reached, row.Label)
		}
	}
	if !slices.Equal(reached, []string{"b"}) {
		t.Errorf("it reaches %q", reached)
	}
	setup, err := verb.SetupScope{}.Read(t.Context(), later(p.Snapshot))
	p.must(err)
	for label, want := range map[contract.Label]string{"a": "", "b": "81"} {
		if got := setup.Lines.For(label)["shop.PORT"]; got != want {
			t.Errorf("%s gets %q, want %q", label, got, want)
		}
	}
}

// A person may take long to type a secret, and a box may be forgotten meanwhile.
func TestForgottenWhileASecretIsTyped(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", `, "values": {"PASSWORD": {"secret": true}}`, nil), "stable")
	p.runs("b", statuses{"shop": {Running: "1"}})
	p.accept()
	readers := func(meanwhile func()) []contract.Label {
		read := func() ([]byte, error) { meanwhile(); return []byte("sesame"), nil }
		request := verb.Set{Scope: verb.SetupScope{Box: "b"}, Secret: &verb.Secret{Name: "shop.PASSWORD", Read: read}}
		plan, err := request.Plan(t.Context(), later(p.Snapshot))
		p.must(err)
		defer plan.Close()
		return plan.Steps[0].Readers
	}
	if got := readers(func() {}); len(got) != 1 {
		t.Fatalf("the readers are %q", got)
	}
	got := readers(func() {
		plan, err := verb.Forget{Label: "b"}.Plan(t.Context(), later(p.Snapshot))
		p.must(err)
		p.must(plan.Commit(t.Context()))
	})
	if len(got) != 0 {
		t.Errorf("%q can read it", got)
	}
}

// Many people keep their $HOME in git.
func TestInitInAWorkTree(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", "")
	git := func(args ...string) string {
		t.Helper()
		c := exec.Command("git", args...)
		c.Dir, c.Env = home, []string{"HOME=" + home, "GIT_CONFIG_NOSYSTEM=1"}
		out, err := c.Output()
		if err != nil {
			t.Fatalf("git %s: %v", args, err)
		}
		return string(out)
	}
	git("init")
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(program.Later.Wait) // it writes to the home
	plan, err := verb.Init{Store: s}.Plan(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	result, err := plan.Commit(t.Context(), verb.NoProgress{})
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{result.KeyFile, result.RecoveryFile} {
		if _, err := os.Stat(file); err != nil || !strings.HasPrefix(file, home+"/") {
			t.Errorf("%q is no key in the work tree: %v", file, err)
		}
	}
	if added := git("status", "--porcelain", "--untracked-files=all"); added != "" {
		t.Errorf("git would add:\n%s", added)
	}
}

// A flag that is added to a verb is denied until its policy names it.
func TestConsoleDeniesWhatHasNoPolicy(t *testing.T) {
	permitted := func(name string, flags ...string) error {
		call := verb.Call{Verb: name, Flags: map[string][]string{}}
		for _, flag := range flags {
			call.Flags[flag] = []string{"x"}
		}
		return call.Permitted(contract.Token{Label: "ann", Role: contract.RoleOwner}, func(string) bool { return true })
	}
	for name, policy := range verb.Policies {
		if err := permitted(name, slices.Collect(maps.Keys(policy.Flags))...); err != nil {
			t.Errorf("%s with its own flags: %v", name, err)
		}
		for _, flag := range []string{"key", "store", "unheard-of"} {
			if permitted(name, flag) == nil {
				t.Errorf("%s -%s is permitted", name, flag)
			}
		}
	}
	if permitted("unheard-of") == nil {
		t.Error("a verb without a policy is permitted")
	}
}

// A timer promotes the same file each hour. It must not make boxes try again, nor undo a rollback.
func TestUpdateIfNew(t *testing.T) {
	t.Parallel()
	f := earlierFleet(t, 1)
	skips := func(want verb.SkipCause) {
		t.Helper()
		files := filesOf(f.upload("2"))
		files.IfNew = true
		plan, err := f.update(files, verb.Rollout{})
		commit(t, plan, err)
		var got verb.SkipCause
		for _, skip := range plan.Skips {
			got = skip.Cause
			f.worded(skip.Text)
		}
		f.expectEqual("the cause and the steps", []any{got, len(plan.Steps) == 1}, []any{want, want == ""})
	}
	skips("")
	skips(verb.Unchanged)
	f.carryOut(verb.Rollback{Component: "shop", Channel: "stable"}.Plan(t.Context(), f.snapshot()))
	skips(verb.RolledBack)
}
