package images

import (
	"strings"
	"testing"

	"sluice/internal/box/record"
	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/status"
	"sluice/test/sample"
)

// An image is one of testdata, and what a box shows of it.
type image struct {
	name     string
	large    bool    // it is left to `make exhaustive`, on this machine's system
	forms    [3]form // of its releases
	identity identity
	writes   []string // what differs from the image once it runs
	// asks is a script that prints the release that answers. With history, it prints all that have used the volume.
	asks    string
	history bool
	logs    string // what the journal has then
	stops   string // what it logs on its own stop signal, and on no other
	fails   string // what the broken release logs
}

var images = []image{
	{name: "static", forms: [3]form{inRegistry, inRegistry, dockerArchive}, identity: identity{"4321", "8765", "8765"},
		writes: []string{"data/starts", "data/index.html"}, asks: "curl -fsS 127.0.0.1:8081/starts", history: true,
		logs: "opens stdout", stops: "1.0 stops on its signal", fails: "HEALTHCHECK"},
	{name: "nginx", forms: [3]form{ociLayout, ociArchive, ociLayout}, identity: identity{"2345", "2345", "2345 2346"},
		writes: []string{"run/nginx/pid", "var/lib/nginx/body", "var/lib/nginx/fastcgi", "var/lib/nginx/proxy",
			"var/lib/nginx/scgi", "var/lib/nginx/uwsgi"}, asks: "curl -fsS 127.0.0.1",
		logs: "GET / HTTP/1.1", stops: "(SIGQUIT) received", fails: "unknown directive"},
	{name: "python", large: true, forms: [3]form{ociArchive, ociLayout, dockerArchive},
		identity: identity{"65534", "65534", "65534"}, asks: "curl -fsS 127.0.0.1:8000",
		logs: "GET / HTTP/1.1", stops: "Handling signal: term", fails: "No module named"},
	{name: "postgres", large: true, forms: [3]form{dockerArchive, inRegistry, dockerArchive},
		identity: identity{"100", "102", "101 102"}, writes: []string{"var/lib/postgresql/data", "run/postgresql"},
		asks: `nsenter -m -r -t $(pgrep -o -x postgres) /usr/lib/postgresql/15/bin/psql -h 127.0.0.1 -U postgres -At \
			-c 'SELECT release FROM starts'`, history: true,
		logs: "ready to accept connections", stops: "fast shutdown", fails: "the migration has failed"},
}

// answers checks which releases have run, of which the last one still does.
func (i image) answers(m machine, releases ...string) {
	m.t.Helper()
	if !i.history {
		releases = releases[len(releases)-1:]
	}
	m.prints(i.asks, strings.Join(releases, "\n"))
}

// Each image runs as its author meant, gets its next release by a delta, and goes back from a broken one with its data.
func TestReleases(t *testing.T) {
	parallel(t)
	for _, i := range images {
		if i.large && !sample.Exhaustive() {
			continue
		}
		t.Run(i.name, func(t *testing.T) {
			t.Parallel()
			f := newFolder(t, i.name)
			f.begin(i.forms[0](f, first))
			bundles := map[string]string{first: f.pack("")}
			f.edit(f.unit(), "Type=exec\n", "Type=exec\nNice=1\n") // which each release must keep
			bundles[second] = f.pack("-from " + i.forms[1](f, second))
			bundles[broken] = f.packBroken(i.forms[2](f, broken))
			unpacked := f.unpacked(second, i.writes)
			for _, system := range systems {
				if i.large && system != native {
					continue
				}
				t.Run(system, func(t *testing.T) {
					t.Parallel()
					i.live(enroll(t, system, i.name), bundles, unpacked)
				})
			}
		})
	}
}

func (i image) live(m machine, bundles map[string]string, unpacked tree) {
	t := m.t
	m.ends(m.promote(bundles[first]), outcome.Applied)
	i.answers(m, first)
	m.logs(i.name, i.logs)

	check(t, m.Reported(t.Context(), i.name, first))
	p := m.promote(bundles[second])
	if result := m.ends(p, outcome.Applied); result.Version != second {
		t.Errorf("the version is %s", result.Version)
	}
	i.answers(m, first, second)
	m.logs(i.name, i.stops)
	m.prints("systemctl show -p Nice --value "+i.name, "1")
	bundle, _ := p.Payload.Current.For(contract.Here())
	if len(bundle.Deltas) != 1 {
		t.Fatalf("the deltas are %+v", bundle.Deltas)
	}
	m.shows(i.name, "current by its delta", func(row status.Row) bool {
		return isCurrent(row) && row.Running == second && row.Downloaded == bundle.Deltas[0].Size
	})
	program := m.program(i.name)
	program.runsAs(i.identity)
	program.hasFewRights()
	program.sees(unpacked, i.writes)
	m.hasNoDrift(i.name)

	if result := m.ends(m.promote(bundles[broken], noDeltas), outcome.RolledBack); result.Reason.Code() != reason.Gate {
		t.Errorf("the reason: %s", result.Reason)
	}
	m.logs(i.name, i.fails)
	i.answers(m, first, second, second)
}

// hasNoDrift checks that a container has left its set alone, and that a repair finds nothing to restart it for.
func (m machine) hasNoDrift(component string) {
	m.t.Helper()
	state := m.State(contract.Component(component))
	applied, _, err := record.Load[contract.Applied](state, layout.Applied)
	check(m.t, err)
	must[contract.Manifest](m.t)(record.CheckSet(state.Set(applied.Version), applied.ManifestSHA256))
	before := m.invocation(component)
	m.run("systemctl start sluice-heal.service")
	m.shows(component, "current", isCurrent)
	if m.invocation(component) != before {
		m.t.Error("it was restarted")
	}
}
