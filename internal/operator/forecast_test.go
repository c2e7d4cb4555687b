package operator

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/operator/forecast"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/setups"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
)

// A planner is an operator with a fleet that consists of heartbeats.
type planner struct {
	*testing.T
	*repo.Snapshot
	setup   contract.Setup
	version contract.Version // of the setup
}

func newPlanner(t *testing.T, lines ...string) *planner {
	p := &planner{T: t, Snapshot: open(t, nil), setup: contract.Setup{"": {}}}
	p.set("", lines...)
	return p
}

func (p *planner) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// pack returns the plan of a bundle. members are those of its manifest, besides its name.
func (p *planner) pack(component, version, members string, files map[string]string) repo.Upload {
	p.Helper()
	dir := p.TempDir()
	tree, file := filepath.Join(dir, "tree"), filepath.Join(dir, "bundle")
	all := map[string]string{contract.ManifestName: fmt.Sprintf(`{"component": %q, "version": %q, "platform": "any"%s}`,
		component, version, members)}
	maps.Copy(all, files)
	for path, text := range all {
		at := filepath.Join(tree, path)
		p.must(os.MkdirAll(filepath.Dir(at), 0o755))
		p.must(os.WriteFile(at, []byte(text), 0o644))
	}
	m, err := bundle.Read(tree)
	p.must(err)
	out, err := os.Create(file)
	p.must(err)
	_, err = bundle.Pack(out, tree, m, nil)
	p.must(errors.Join(err, out.Close()))
	plan, err := repo.ReadBundles([]string{file}, time.Now())
	p.must(err)
	return plan
}

// shop has a web server that reloads etc/web and reads values, and a worker that has a secret.
func (p *planner) shop(version, members string, changed map[string]string) repo.Upload {
	const service = "[Service]\nExecStart=/bin/true\nExecReload=/bin/true\n"
	files := map[string]string{"lib/web": "1", "lib/worker": "1", "etc/web/a": "1",
		"units/web.service":    service + "EnvironmentFile=-/opt/sluice/shop/environment\n",
		"units/worker.service": service}
	maps.Copy(files, changed)
	return p.pack("shop", version, cmp.Or(members, `, "values": {"PORT": {"default": "80", "pattern": "[0-9]+"}}`)+
		`, "units": {"inert": ["web.service", "worker.service"], "restart": [
		{"unit": "web.service", "inputs": ["lib/web"], "reload": ["etc/web"]},
		{"unit": "worker.service", "inputs": ["lib/worker"]}]}`, files)
}

func (p *planner) promote(plan repo.Upload, channel contract.Channel) contract.Pointer {
	p.Helper()
	p.must(plan.Mirror(p.Context(), p.Store, func(int64, int64) {}))
	pointer, err := promote(p.Snapshot, plan.Component, channel, repo.Promotion{Release: plan.Release})
	p.must(err)
	return pointer
}

func (p *planner) edit(label contract.Label, lines ...string) (contract.Setup, repo.Upload) {
	p.Helper()
	setup, err := setups.Edit(p.setup, label, lines)
	p.must(err)
	plan, err := setups.Pack(setup, nil, p.TempDir(), time.Now())
	p.must(err)
	return setup, plan
}

func (p *planner) set(label contract.Label, lines ...string) {
	p.Helper()
	setup, plan := p.edit(label, lines...)
	p.promote(plan, "stable")
	p.setup, p.version = setup, plan.Release.Version
}

type statuses = map[contract.Component]contract.ComponentStatus

// runs reports for a box that has the newest setup.
func (p *planner) runs(label contract.Label, components statuses, edits ...func(*contract.Heartbeat)) {
	beat := contract.Heartbeat{Label: label, Speaks: contract.Spoken, Components: statuses{
		"box": {Channel: "stable", Running: string(p.version)}}}
	for name, status := range components {
		status.Channel = cmp.Or(status.Channel, "stable")
		beat.Components[name] = status
	}
	for _, edit := range edits {
		edit(&beat)
	}
	report(p.T, p.Snapshot, beat)
}

func released(beat *contract.Heartbeat) {
	beat.Speaks = maps.Clone(beat.Speaks)
	beat.Speaks[contract.ManifestLadder] = []contract.Step{{Major: 1, Minor: 1}}
}

func drifted(ref string, state contract.NodeState) *contract.Drift {
	return &contract.Drift{Schema: contract.One, At: contract.At(time.Now()),
		Refs: []contract.DriftRef{{Ref: ref, State: state}}}
}

func (p *planner) look(c contract.Component) (repo.Head, []status.Row) {
	p.Helper()
	rows, err := later(p.Snapshot).Rows(p.Context())
	p.must(err)
	shown, err := later(p.Snapshot).Head(p.Context(), contract.Target{Component: c, Channel: "stable"})
	p.must(err)
	return shown, rows
}

// expect compares the effects of a promote with a line for each.
func (p *planner) expect(f forecast.Request, want ...string) {
	p.Helper()
	shown, rows := p.look(f.Upload.Component)
	proposal := forecast.Propose(p.Context(), later(p.Snapshot), shown, f.Upload.Release, f.Upload.ManifestVersion, rows)
	forecast.AddEffects(p.Context(), later(p.Snapshot), &proposal, f, rows)
	p.compare(proposal.Effects, want)
}

func (p *planner) expectSet(urgent bool, label contract.Label, lines string, want ...string) {
	p.Helper()
	setup, plan := p.edit(label, strings.Fields(lines)...)
	p.expect(forecast.Request{Upload: plan, Setup: setup, Urgent: urgent}, want...)
}

func (p *planner) compare(effects forecast.Effects, want []string) {
	p.Helper()
	var got []string
	for _, e := range effects {
		line := fmt.Sprintf("%s %s %s>%s", e.Label, e.Component, e.From, e.To)
		for _, o := range e.Refused {
			line += " refused:" + string(o.Code)
		}
		for _, o := range e.Waits {
			line += " waits:" + string(o.Code)
		}
		if e.Window != "" {
			line += " window"
		}
		for i, items := range [][]string{e.Restarts, e.Reloads, e.Starts, e.Stops, e.Unread} {
			if len(items) > 0 {
				line += fmt.Sprintf(" %s:%s", []string{"restarts", "reloads", "starts", "stops", "unread"}[i],
					strings.ReplaceAll(strings.Join(items, ","), ".service", ""))
			}
		}
		if len(e.Unsure) > 0 {
			line += " unsure"
		}
		got = append(got, line)
	}
	if !slices.Equal(got, want) {
		p.Errorf("the plan:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestEffectsOfARelease(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.set("window", "SLUICE_WINDOW=Sun 02:00 3h")
	p.promote(p.shop("1", "", map[string]string{"lib/worker": "0"}), "stable")
	p.promote(p.shop("2", "", nil), "stable")
	p.runs("behind", statuses{"shop": {Running: "1"}})
	p.runs("current", statuses{"shop": {Running: "2"}})
	p.runs("disabled", statuses{"shop": {Running: "1", Drift: drifted("enabled:worker.service", contract.NodeChanged)}})
	p.runs("down", statuses{"shop": {Running: "2", Drift: drifted("service:worker.service", contract.NodeDown)}})
	p.runs("empty", statuses{"shop": {}})
	p.runs("held", statuses{"shop": {Running: "2", Held: true}})
	p.runs("released", statuses{"shop": {Running: "2", Drift: drifted("service:worker.service", contract.NodeDown)}},
		released)
	p.runs("stopped", statuses{"shop": {Running: "2", Drift: drifted("service:worker.service", contract.NodeChanged)}})
	p.runs("unknown", statuses{"shop": {Running: "0"}})
	p.runs("window", statuses{"shop": {Running: "2"}})
	p.expect(forecast.Request{Upload: p.shop("3", "", map[string]string{"etc/web/b": "1", "etc/cron": "1"})},
		"behind shop 1>3 restarts:worker reloads:web unread:etc/cron unsure",
		"current shop 2>3 reloads:web unread:etc/cron",
		"disabled shop 1>3 reloads:web unread:etc/cron unsure",
		"down shop 2>3 reloads:web starts:worker unread:etc/cron",
		"empty shop >3 starts:web,worker unsure",
		"held shop 2>3 waits:held reloads:web unread:etc/cron",
		"released shop 2>3 restarts:web unread:etc/cron",
		"stopped shop 2>3 reloads:web unread:etc/cron",
		"unknown shop 0>3 restarts:web,worker unsure",
		"window shop 2>3 window reloads:web unread:etc/cron")
}

func TestEffectsOfDefaults(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.set("own", "shop.PORT=81")
	p.promote(p.shop("1", "", nil), "stable")
	p.runs("own", statuses{"shop": {Running: "1"}})
	p.runs("usual", statuses{"shop": {Running: "1"}})
	values := func(port string) forecast.Request {
		return forecast.Request{Upload: p.shop("2", `, "values": {"PORT": `+port+`}`, nil)}
	}
	p.expect(values(`{"default": "8080"}`), "own shop 1>2", "usual shop 1>2 restarts:web")
	p.expect(values(`{}`), "own shop 1>2", "usual shop 1>2 waits:needs restarts:web")
	p.expect(values(`{"default": "80", "pattern": "80"}`), "own shop 1>2 waits:values restarts:web", "usual shop 1>2")
}

func TestEffectsOnDependants(t *testing.T) {
	p := newPlanner(t, "shop=stable", "db=stable")
	p.promote(p.pack("db", "1", "", nil), "stable")
	p.promote(p.shop("1", `, "needs": {"db": ["1"]}`, nil), "stable")
	p.promote(p.shop("2", `, "needs": {"db": ["1", "2"]}`, nil), "stable")
	p.runs("a", statuses{"db": {Running: "1"}, "shop": {Running: "1"}})
	p.runs("b", statuses{"db": {Running: "1"}, "shop": {Running: "2",
		Drift: drifted("service:worker.service", contract.NodeDown)}})
	p.expect(forecast.Request{Upload: p.pack("db", "2", "", nil)}, "a db 1>2 waits:needs restarts:web,worker",
		"b db 1>2 restarts:web")
	p.runs("b", statuses{"db": {Running: "2"}, "shop": {Running: "2"}})
	p.expect(forecast.Request{Upload: p.shop("3", `, "needs": {"db": ["2"]}`, nil)}, "a shop 1>3 waits:needs unsure",
		"b shop 2>3")
	p.expectSet(false, "a", "db=none", "a db 1> waits:needs")
	p.expectSet(false, "a", "db=none shop=none", "a db 1>", "a shop 1> stops:web,worker unsure")
}

func TestEffectsOfASetup(t *testing.T) {
	p := newPlanner(t, "shop=stable", "SLUICE_WINDOW=02:00 1h")
	p.set("own", "shop.PORT=81")
	p.promote(p.shop("1", "", nil), "stable")
	p.promote(p.shop("2", "", map[string]string{"lib/worker": "2"}), "canary")
	p.runs("own", statuses{"shop": {Running: "1"}})
	p.runs("usual", statuses{"shop": {Running: "1"}})
	p.expectSet(false, "", "shop.PORT=82", "usual shop 1>1 window restarts:web")
	p.expectSet(true, "", "shop.PORT=82", "usual shop 1>1 restarts:web")
	p.expectSet(false, "", "shop.PORT=80") // the default
	p.expectSet(false, "own", "shop.PORT=x", "own shop 1>1 waits:values")
	p.expectSet(false, "own", "shop=canary", "own shop 1>2 window restarts:worker")
	p.expectSet(false, "own", "db=stable", "own db > waits:no-pointer")

	p.set("", "shop.PORT=82")
	p.runs("usual", statuses{"shop": {Running: "1", Pending: reason.Of(reason.Window, "it waits for 02:00").Text()}})
	p.expectSet(true, "", "", "usual shop 1>1 restarts:web")
	p.expectSet(false, "", "shop.PORT=", "usual shop 1>1") // it has never had the other one
}

// New values let a release begin that has waited for them, or has failed.
func TestEffectsOfValuesOnARelease(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	two := p.promote(p.shop("2", `, "values": {"PORT": {"default": "80"}, "NAME": {}}`,
		map[string]string{"lib/worker": "2"}), "stable")
	p.runs("a", statuses{"shop": {Running: "1", Result: &contract.Result{Schema: contract.One, Tuple: two.Tuple(),
		Config: contract.Sum(nil), Outcome: outcome.Deferred, Reason: "needs: a value"}}})
	p.expectSet(false, "", "shop.NAME=x", "a shop 1>2 restarts:web,worker")
	p.expectSet(false, "", "shop.PORT=81", "a shop 1>1 restarts:web")
}

func TestEffectsOfARollback(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	p.promote(p.shop("2", "", map[string]string{"etc/web/a": "2"}), "stable")
	p.runs("a", statuses{"shop": {Running: "2"}})
	p.runs("b", statuses{"shop": {Running: "1", Pending: "window: x"}})
	back := func(r repo.Rollback, want ...string) {
		t.Helper()
		shown, rows := p.look("shop")
		proposal, err := forecast.ProposeRollback(t.Context(), later(p.Snapshot), shown, r, rows, false)
		p.must(err)
		p.compare(proposal.Effects, want)
	}
	back(repo.Rollback{To: "1"}, "a shop 2>1 reloads:web", "b shop 1>1")
	p.promote(p.shop("3", `, "data": ["/srv/shop"]`, nil), "stable")
	p.runs("a", statuses{"shop": {Running: "3"}})
	p.runs("b", statuses{"shop": {Running: "1", Pending: "window: x"}}) // or it may have begun, once a second has passed
	back(repo.Rollback{To: "1"}, "a shop 3>1 restarts:web,worker", "b shop 1>1")
	back(repo.Rollback{To: "1", WithData: true}, "a shop 3>1 refused:data", "b shop 1>1")
}

// A box follows what is promoted for it even before it has said so, and a key for one channel could sign a release
// without bundles.
func TestEffectsOfWhatIsMissing(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.runs("a", statuses{"box": {Running: "old"}})
	plan := p.shop("1", `, "values": {"KEY": {"secret": true}}`, nil)
	p.expect(forecast.Request{Upload: plan}, "a shop >1 waits:needs starts:web,worker")
	p.expect(forecast.Request{Upload: repo.Upload{Component: "shop", Release: release("1")}},
		"a shop >1 refused:no-artifact")
}

func TestRefuses(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	one := p.shop("1", "", nil)
	p.promote(one, "stable")
	p.runs("a", statuses{"shop": {Running: "1"}}, func(beat *contract.Heartbeat) {
		released(beat)
		beat.Speaks[contract.ManifestLadder] = []contract.Step{contract.One}
	})
	shown, _ := p.look("shop")
	for want, plan := range map[reason.Code]repo.Upload{
		"":                   p.pack("shop", "2", "", nil),
		reason.Mutated:       p.pack("shop", "1", "", nil),
		reason.UpgradeNeeded: p.shop("2", "", nil),
	} {
		err := later(p.Snapshot).CheckUpload(t.Context(), shown, plan, false)
		if outcome.CodeOf(err) != want || want == "" && err != nil {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// A promote also sets off what has waited for it.
func TestEffectsOfWhatIsUnblocked(t *testing.T) {
	p := newPlanner(t, "shop=stable", "db=stable", "SLUICE_WINDOW=02:00 1h")
	p.promote(p.pack("db", "1", "", nil), "stable")
	p.promote(p.shop("1", `, "needs": {"db": []}`, nil), "stable")
	two := p.promote(p.shop("2", `, "needs": {"db": ["2"]}`, map[string]string{"units/tidy.service": ""}), "stable")
	waits := func(code reason.Code) statuses {
		return statuses{"db": {Running: "1"}, "shop": {Running: "1", Result: &contract.Result{Schema: contract.One,
			Tuple: two.Tuple(), Config: contract.Sum(nil), Outcome: outcome.Deferred, Reason: reason.Of(code, "x").Text()}}}
	}
	p.runs("a", waits(reason.Needs))
	p.expect(forecast.Request{Upload: p.pack("db", "2", "", nil)}, "a db 1>2 window restarts:web,worker",
		"a shop 1>2 window")
	p.expect(forecast.Request{Upload: p.pack("db", "3", "", nil)}, "a db 1>3 window restarts:web,worker")

	p.promote(p.pack("db", "2", "", nil), "stable")
	shut := waits(reason.Window)
	shut["db"] = contract.ComponentStatus{Running: "2"}
	p.runs("a", shut)
	p.expectSet(false, "", "SLUICE_WINDOW=", "a shop 1>2")
	p.expectSet(false, "", "SLUICE_RATE=100000")

	p.set("", "db=", "shop=")
	p.runs("a", nil)
	p.expectSet(false, "", "db=stable shop=stable", "a db >2 window", "a shop >2 window starts:web,worker")
	p.expectSet(false, "", "shop=stable", "a shop >2 waits:needs window starts:web,worker")
}

func TestEffectsOfASharedUnit(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	p.promote(p.pack("site", "1", `, "units": {"inert": ["web.service"], "restart": [{"unit": "web.service"}]}`,
		map[string]string{"units/web.service": "[Service]\nExecStart=/bin/true\n"}), "stable")
	p.runs("a", statuses{"shop": {Running: "1"}})
	p.expectSet(false, "", "site=stable", "a site >1 refused:foreign-file")
	p.expectSet(false, "", "site=stable shop=", "a shop 1> stops:web,worker", "a site >1 starts:web")
	p.runs("a", statuses{"shop": {Running: "1", Held: true}})
	p.expectSet(false, "", "site=stable shop=", "a shop 1> waits:held stops:web,worker",
		"a site >1 waits:replacing starts:web")
	p.runs("a", statuses{"shop": {Running: "0", Held: true}}) // which no pointer names
	p.expectSet(false, "", "site=stable shop=", "a shop 0> waits:held", "a site >1 starts:web unsure")
}

// A promote of the release that runs restarts only what has failed or hangs.
func TestEffectsOfARepeatedPromote(t *testing.T) {
	p := newPlanner(t, "shop=stable", "SLUICE_WINDOW=02:00 1h")
	plan := p.shop("1", `, "gate": {"probes": [{"tcp": "127.0.0.1:80", "unit": "web.service"}]}`, nil)
	p.promote(plan, "stable")
	looping := drifted("service:worker.service", contract.NodeLooping)
	p.runs("held", statuses{"shop": {Running: "1", Drift: looping, Held: true}})
	p.runs("hung", statuses{"shop": {Running: "1", Drift: drifted("probe:tcp 127.0.0.1:80", contract.NodeDown)}})
	p.runs("looping", statuses{"shop": {Running: "1", Drift: looping}})
	p.runs("well", statuses{"shop": {Running: "1"}})
	p.expect(forecast.Request{Upload: plan}, "held shop 1>1 waits:held", "hung shop 1>1 restarts:web",
		"looping shop 1>1 starts:worker", "well shop 1>1")
}

// A file that no list has is read all the same if all services start anew, whatever for.
func TestNothingIsUnreadIfAllRestart(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	p.runs("down", statuses{"shop": {Running: "1", Drift: drifted("service:worker.service", contract.NodeDown)}})
	p.runs("well", statuses{"shop": {Running: "1"}})
	p.expect(forecast.Request{Upload: p.shop("2", "", map[string]string{"lib/web": "2", "etc/cron": "1"})},
		"down shop 1>2 restarts:web starts:worker", "well shop 1>2 restarts:web unread:etc/cron")
}

// What restarts for a hang is decided by the probes of the build that runs, with the values of its box.
func TestEffectsOfAHang(t *testing.T) {
	p := newPlanner(t, "shop=stable", "shop.PORT=81")
	const values = `, "values": {"PORT": {"default": "80"}}`
	one := p.shop("1", values+`, "gate": {"probes": [{"tcp": "127.0.0.1:${PORT}", "unit": "web.service"},
		{"tcp": "127.0.0.1:90", "unit": "worker.service", "watch": "restart"}]}`, nil)
	p.promote(one, "stable")
	runs := func(label contract.Label, port string, state contract.NodeState) {
		p.runs(label, statuses{"shop": {Running: "1", Drift: drifted("probe:tcp 127.0.0.1:"+port, state)}})
	}
	runs("again", "90", contract.NodeLooping)
	runs("unasked", "90", contract.NodeDrifted)
	runs("unknown", "70", contract.NodeDown)
	runs("web", "81", contract.NodeDown)
	runs("worker", "90", contract.NodeDown)
	for version, plan := range map[string]repo.Upload{"1": one, "2": p.shop("2", values, nil)} {
		p.expect(forecast.Request{Upload: plan}, "again shop 1>"+version+" restarts:worker unsure", "unasked shop 1>"+version,
			"unknown shop 1>"+version+" restarts:web,worker unsure", "web shop 1>"+version+" restarts:web",
			"worker shop 1>"+version+" restarts:worker")
	}
}

// A box ends the roll that it has begun, so it may leave another build than the one that it tells of.
func TestEffectsDuringARoll(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	two := p.promote(p.shop("2", "", map[string]string{"lib/web": "2"}), "stable")
	p.runs("late", statuses{"shop": {Running: "1"}})
	p.runs("rival", statuses{"shop": {Running: "1", Result: resultOf(two, outcome.Deferred, "replacing: x")}})
	p.runs("shut", statuses{"shop": {Running: "1", Result: resultOf(two, outcome.Deferred, "window: x")}})
	p.runs("a", statuses{"shop": {Running: "1", Journal: &contract.JournalBrief{Phase: "gating"}}})
	shown, rows := p.look("shop")
	proposal, err := forecast.ProposeRollback(t.Context(), later(p.Snapshot), shown, repo.Rollback{To: "1"}, rows, false)
	p.must(err)
	p.compare(proposal.Effects, []string{"a shop 1>1 unsure", "late shop 1>1 unsure", "rival shop 1>1", "shut shop 1>1"})
}

// A removal that waits for the window takes place once there is none.
func TestEffectsOfAWindowOnARemoval(t *testing.T) {
	p := newPlanner(t, "shop=stable", "SLUICE_WINDOW=02:00 1h")
	p.promote(p.shop("1", "", nil), "stable")
	p.set("", "shop=")
	p.runs("a", nil, func(beat *contract.Heartbeat) {
		beat.Components["shop"] = contract.ComponentStatus{Running: "1", Gone: true}
	})
	p.expectSet(false, "", "SLUICE_WINDOW=", "a shop 1> stops:web,worker")
	p.expectSet(false, "", "shop.PORT=81")
	p.expectSet(false, "", "shop=stable", "a shop 1>1")
	p.expectSet(false, "", "SLUICE_RATE=100000")
}

// Only today's boxes take a promote with -now, of the release that they run, as the sign to try values that wait.
func TestEffectsOfAnUrgentRepeat(t *testing.T) {
	p := newPlanner(t, "shop=stable", "SLUICE_WINDOW=02:00 1h")
	plan := p.shop("1", "", nil)
	p.promote(plan, "stable")
	p.set("", "shop.PORT=82")
	waits := statuses{"shop": {Running: "1", Pending: reason.Of(reason.Window, "it waits for 02:00").Text()}}
	p.runs("released", waits, released)
	p.runs("today", waits)
	p.expect(forecast.Request{Upload: plan, Urgent: true}, "released shop 1>1", "today shop 1>1 restarts:web")
}

// A box does not go to a Sluice that can't read the manifest of what it runs.
func TestEffectsOfAnOlderPipeline(t *testing.T) {
	p := newPlanner(t, "shop=stable")
	p.promote(p.shop("1", "", nil), "stable")
	p.promote(p.shop("2", `, "gate": {"probes": [{"tcp": "127.0.0.1:80", "watch": "off"}]}`, nil), "stable")
	p.runs("a", statuses{"sluice": {}, "shop": {Running: "1"}})
	p.runs("b", statuses{"sluice": {}, "shop": {Running: "2"}})
	p.expect(forecast.Request{Upload: p.pack("sluice", "1", "", nil)}, "a sluice >1", "b sluice >1 waits:upgrade-needed")
	p.expect(forecast.Request{Upload: p.pack("sluice", "2", `, "reads": {"manifest": "1.2"}`, nil)}, "a sluice >2",
		"b sluice >2")
}
