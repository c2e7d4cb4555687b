package compat

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/layout"
	"sluice/test/released"
)

// A feature is something that leaves traces in a store, in a home or on a box, where other releases meet them.
type feature struct {
	// The first release whose command has it, and the first whose box does. A new feature says `unreleased`, until a
	// release has it. Left out, any will do.
	command, box released.Release
	// The first release that can read what it leaves, if it needs a new minor of a document. A world that is passed to an
	// older one does without it.
	reader released.Release

	pack  func(r *recipe)             // what each version of notes has for it, if anything
	use   func(w *world)              // what the operator does after promoting w.version, if anything
	check func(w *world, version int) // that it works on the box, which runs this version
	// end is for a feature that keeps older commands from reading a pointer: how the operator does without it again.
	end func(w *world)
}

// wavesSince is the first release that has waves and groups.
var wavesSince = unreleased

// features are in use in every test. Add each new one here.
var features = []feature{
	{ // values
		pack: func(r *recipe) {
			r.values["GREETING"] = object{}
			r.service = append(r.service, "EnvironmentFile=/opt/sluice/notes/environment")
		},
		use: func(w *world) { w.sluice("set", fmt.Sprint("notes.GREETING=hello-", w.version), "-yes") },
		check: func(w *world, version int) {
			w.expectContains(w.read(w.place(layout.Environment, notes)), fmt.Sprint("hello-", version))
			w.expectContains(w.sluice("set"), fmt.Sprint("hello-", version))
		},
	},
	{ // secrets
		pack: func(r *recipe) {
			r.values["PASSWORD"] = object{"secret": true}
			r.service = append(r.service, "LoadCredential=PASSWORD:/opt/sluice/notes/secrets/PASSWORD")
		},
		use: func(w *world) {
			c := w.prepareSluice("set", "notes.PASSWORD", "-secret", "-yes")
			c.Stdin = strings.NewReader(fmt.Sprint("password-", w.version))
			w.output(c)
		},
		check: func(w *world, version int) {
			secret := w.read(filepath.Join(w.place(layout.Secrets, notes), "PASSWORD"))
			w.expect("the secret", secret, fmt.Sprint("password-", version))
		},
	},
	{ // data that goes back
		pack: func(r *recipe) {
			r.manifest["data"] = true
			r.service = append(r.service, "StateDirectory=notes")
		},
		check: func(w *world, version int) { w.expect("the data", w.read(w.path(dataFile)), dataOf(version)) },
	},
	{ // deltas
		pack: func(r *recipe) { r.files["share/large"] = fmt.Sprint(incompressible(), r.version) },
		check: func(w *world, version int) {
			if version == 1 || version != w.version { // only the newest roll shows, and the first has no base
				return
			}
			type row struct {
				Component  string
				Downloaded int
			}
			for _, r := range decode[struct{ Boxes []row }](w, w.sluice("status", "-json")).Boxes {
				if r.Component == string(notes) && (r.Downloaded == 0 || r.Downloaded > largeFile/10) {
					w.t.Fatalf("the box has downloaded %d bytes, which is no delta", r.Downloaded)
				}
			}
		},
	},
	{ // pointers that expire, but not before the stored copies are 19 years old
		use: func(w *world) { w.sluice("refresh", "notes", "-expires", "7000d") },
		check: func(w *world, _ int) {
			w.expectContains(w.sluice("status", "-json"), `"expires_at"`)
		},
	},
	{ // another enrolment key
		command: unreleased,
		use: func(w *world) {
			if w.home != operatorHome { // a console changes no keys
				return
			}
			draft := w.path(workFolder, "trust.json")
			w.sluice("trust", "rekey", "-o", draft)
			w.sluice("trust", "sign", draft, "-yes")
			w.sluice("trust", "publish", draft, "-yes")
		},
		check: func(w *world, _ int) {
			newest := fmt.Sprint(len(w.glob(storeFolder, contract.TrustPrefix, "*.json")), ".json")
			if len(w.glob(boxFolder, "opt/sluice/*/trust", newest)) == 0 {
				w.t.Fatalf("the box has not taken trust document %s", newest)
			}
		},
	},
	{ // an invitation that has ended, whose id stands in the list of accepted boxes
		command: unreleased,
		use: func(w *world) {
			if w.home == operatorHome {
				w.sluice("invite", "guest")
				w.sluice("forget", "guest", "-yes")
			}
		},
		check: func(w *world, _ int) {
			w.expect("a box counts as new", strings.Contains(w.sluice("status", "-json"), `"new": true`), false)
		},
	},
	{ // a probe that is watched after the soak, and names its service
		command: unreleased, box: unreleased, reader: unreleased,
		pack: func(r *recipe) {
			r.probe["watch"] = "restart"
			r.probe["unit"] = "notes.service"
		},
		check: func(w *world, _ int) {
			type probe struct{ Watch, Unit string }
			m := decode[struct {
				Schema string
				Gate   struct{ Probes []probe }
			}](w, w.read(filepath.Join(w.place(layout.Good, notes), contract.ManifestName)))
			w.expect("the version of the manifest", m.Schema, "1.2")
			w.expect("the probes", m.Gate.Probes, []probe{{"restart", "notes.service"}})
		},
	},
	{ // spellings that only the command reads: it rewrites them for boxes
		command: unreleased,
		pack: func(r *recipe) {
			r.service = append(r.service, "ExecReload=/bin/true \\\r\n# why\r\n  -a\r")
		},
		use: func(w *world) { w.sluice("set", "SLUICE_WINDOW=daily 0:00-24:00", "SLUICE_MIN_SOAK=1 msec", "-yes") },
		check: func(w *world, _ int) {
			w.expectContains(w.read(filepath.Join(w.place(layout.Good, notes), "units/notes.service")), "/bin/true    -a\n")
			w.expectContains(w.sluice("set"), "SLUICE_WINDOW=Mon..Sun 00:00 24h")
		},
	},
	{ // an empty default, and the name of a screenshot
		command: unreleased, box: unreleased, reader: unreleased,
		pack: func(r *recipe) {
			r.values["FLAGS"] = object{"default": ""}
			r.files[screenshot] = "picture"
		},
		check: func(w *world, _ int) {
			w.expectContains(w.read(w.place(layout.Environment, notes)), `FLAGS=""`)
			w.expect("the screenshot", w.read(filepath.Join(w.place(layout.Good, notes), screenshot)), "picture")
		},
	},
	{ // a policy for waves. One box makes no waves, and `fetch once` does not say that it could: hence -strand
		command: wavesSince, box: wavesSince, reader: wavesSince,
		use: func(w *world) { w.sluice("set", "notes=stable", "-waves", "1,50%", "-bake", "5m", "-strand", "-yes") },
		check: func(w *world, _ int) {
			w.expect("the policy", w.pointer(layout.Box).Payload.Policy, &contract.WavePolicy{
				Waves: contract.WaveSizes{{Number: 1}, {Number: 50, Percent: true}}, Bake: contract.Duration(5 * time.Minute)})
		},
		end: func(w *world) { w.sluice("set", "notes=stable", "-waves", "none", "-yes") },
	},
	{ // a group, whose members write receipts
		command: wavesSince, box: wavesSince, reader: wavesSince,
		use: func(w *world) { w.sluice("set", "SLUICE_GROUP=db", "-box", label, "-strand", "-yes") },
		check: func(w *world, _ int) {
			receipt := decode[struct{ Group string }](w, w.payload(contract.ReceiptKey(label)))
			w.expect("the group in the receipt", receipt.Group, "db")
		},
		end: func(w *world) {
			w.sluice("set", "SLUICE_GROUP=", "-box", label, "-yes")
			w.sluice("set", "SLUICE_LOG_LINES=5", "-yes") // the last setup still says who has left
		},
	},
}

// featuresOf returns the features that a command and a box have, and all servers between them, and that heir can read.
func featuresOf(command, box, servers, heir released.Release) []feature {
	return slices.DeleteFunc(slices.Clone(features), func(f feature) bool {
		return !atLeast(command, f.command) || !atLeast(servers, f.command) || !atLeast(box, f.box) ||
			!atLeast(heir, f.reader)
	})
}

func (w *world) expectContains(text, part string) {
	w.t.Helper()
	if !strings.Contains(text, part) {
		w.t.Fatalf("there is no %q in:\n%s", part, text)
	}
}

const screenshot = "share/Screenshot at 1.02.03\u202fPM.png"

const dataFile = boxFolder + "/var/lib/notes/database"

func dataOf(version int) string { return fmt.Sprint("the database of version ", version) }

// migrateData does what the service would when it starts: no service runs on a box in a folder.
func (w *world) migrateData() { w.write(dataFile, dataOf(w.version), 0o644) }

// largeFile is a little more bytes than the smallest bundle has that gets a delta.
const largeFile = 260 << 10

func incompressible() string {
	data := make([]byte, largeFile)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	return string(data)
}
