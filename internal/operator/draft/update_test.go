package draft

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/test/fault"
	"sluice/test/golden"
)

// releases makes two of a package, in the folders one and two.
const releases = `mkdir -p one/usr/bin one/etc/app one/usr/share/app/was-folder one/lib/systemd/system; cd one
	printf '\177ELF one' >usr/bin/app; chmod +x usr/bin/app
	printf '[Service]\nType=exec\nExecStart=/usr/bin/app\nNice=1\n[Install]\nWantedBy=a.target\n' \
		>lib/systemd/system/app.service
	printf 'port 1\nlog a\ncolour red\n' >etc/app/app.conf
	for f in same newer gone edited edited-gone removed removed-newer was-file was-folder/a; do
		echo one >usr/share/app/$f
	done
	cd ..; cp -r one two; cd two
	printf '\177ELF two' >usr/bin/app
	sed -i s/Nice=1/Nice=2/ lib/systemd/system/app.service; cp lib/systemd/system/app.service lib/systemd/system/b.service
	printf 'port 2\nlog a\ncolour blue\n' >etc/app/app.conf
	cd usr/share/app; rm -r gone edited-gone was-*; mkdir was-file
	echo two | tee newer removed-newer added was-file/a >was-folder`

// edits is what the user does to the folder of the first.
const edits = `cd app; sed -i 's|bin/app|& --mine|' units/app.service; sed -i 's/port 1/port 8/' etc/app/app.conf
	sed -i 's|"version": "1",|"version": "1-2",\n\n  "gate": { "soak": "1s" },|' manifest.json
	cd share/app; echo mine | tee edited edited-gone >own; rm removed removed-newer; chmod 640 newer`

// A project is a folder with releases, and with the user's folder app.
type project struct {
	t   *testing.T
	dir string
}

func editedProject(t *testing.T) project {
	p := project{t, t.TempDir()}
	p.shell(releases)
	p.take("one", "1")
	p.shell(edits)
	return p
}

func (p project) shell(script string) { p.t.Helper(); shell(p.t, p.dir, script) }

func (p project) folder() string { return filepath.Join(p.dir, "app") }

// from runs on a machine that runs no program, which is faster.
func (p project) from(disk *durable.Disk, source string, version contract.Version) (Result, error) {
	return fromOn(p.t.Context(), "darwin-arm64", disk,
		Request{Source: filepath.Join(p.dir, source), Folder: p.folder(), Version: version})
}

func (p project) take(source string, version contract.Version) Result {
	p.t.Helper()
	result, err := p.from(&durable.Disk{Scratch: true}, source, version)
	if err != nil {
		p.t.Fatal(err)
	}
	return result
}

// files returns all that is in the user's folder, with or without what is never packed.
func (p project) files(bookkeeping bool) (all string) {
	err := fs.WalkDir(os.DirFS(p.folder()), ".", func(rel string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || bundle.IsBookkeeping(rel) && !bookkeeping {
			return err
		}
		info, _ := e.Info()
		text, _ := os.ReadFile(filepath.Join(p.folder(), rel))
		all += fmt.Sprintf("%s %s: %s\n", info.Mode(), rel, strings.TrimSpace(strings.TrimPrefix(string(text), "\x7f")))
		return nil
	})
	if err != nil {
		p.t.Fatal(err)
	}
	return all
}

func (p project) copy() project {
	other := project{p.t, p.t.TempDir()}
	other.shell("cp -a " + p.dir + "/. .")
	return other
}

func TestUpdateKeepsEdits(t *testing.T) {
	p := editedProject(t)
	golden.Verbatim(t, p.take("two", "2").Warnings)
	golden.Verbatim(t, p.files(false))
	p.shell(`grep -qx 'port 2' app/.sluice-from/aside/etc/app/app.conf.new`)

	before := p.files(true)
	if again := p.take("two", "2"); p.files(true) != before || len(again.Guesses) > 0 {
		t.Errorf("a second run says %q, and leaves:\n%s", again.Guesses, p.files(true))
	}
	m, err := bundle.Read(p.folder())
	if err != nil || slices.ContainsFunc(m.Files, func(f contract.File) bool { return f.Path[0] == '.' }) {
		t.Errorf("%v, %v", m.Files, err)
	}
}

// A clone has no empty folders, other modes, and no program if git ignores that.
func TestUpdateOfAClone(t *testing.T) {
	p := editedProject(t)
	p.shell(`mv app origin; cd origin; git init -q; echo /bin >.git/info/exclude; git add .
		git -c user.name=a -c user.email=a@example.com commit -qm a; cd ..; umask 002; git clone -q origin app`)
	p.take("two", "2")
	p.shell(`cmp two/usr/bin/app app/bin/app; grep -qx two app/share/app/newer; grep -q -e --mine app/units/app.service`)
	if refused := refusal(t, p.folder()); refused != "" {
		t.Error(refused)
	}
}

func TestUpdateWithoutARecord(t *testing.T) {
	p := editedProject(t)
	p.shell(`rm -r app/.sluice-from`)
	golden.Verbatim(t, p.take("two", "2").Warnings)
	golden.Verbatim(t, p.files(false))
	p.shell(`grep -qx mine app/.sluice-from/aside/share/app/edited.*`)
	before := p.files(true)
	if p.take("two", "2"); p.files(true) != before {
		t.Errorf("a second run leaves:\n%s", p.files(true))
	}
}

func TestUpdateOfOneThing(t *testing.T) {
	for name, row := range map[string]struct {
		before  string
		version contract.Version
		after   string // "" if it is refused
	}{
		"a program that was stripped": {`printf '\177ELF' >app/bin/app`, "2",
			`cmp two/usr/bin/app app/bin/app; [ $(cat app/.sluice-from/aside/bin/app.* | wc -c) = 4 ]`},
		"a folder that is a link": {`mv app/etc elsewhere; ln -s ../elsewhere app/etc`, "2",
			`cmp one/etc/app/app.conf elsewhere/app/app.conf`},
		"a file that both add": {`echo mine >app/share/app/added`, "2", `grep -qx mine app/share/app/added`},
		"a unit made inert": {`sed -i 's/"enable"/"inert"/' app/manifest.json`, "2",
			`grep -q '"inert": ."app.service"' app/manifest.json; grep -q '"enable": ."b.service"' app/manifest.json`},
		"only a mode":         {`chmod +x two/usr/share/app/same`, "2", `[ -x app/share/app/same ]`},
		"no version is known": {`sed -i 's/"1"/"7"/' app/manifest.json`, "", `grep -q '"version": "7"' app/manifest.json`},
		"platforms": {`mkdir -p app/platforms.d/old two/platforms.d/new; touch app/platforms.d/old/a two/platforms.d/new/a`,
			"2", `[ "$(ls app/platforms.d)" = new ]; ! grep platforms.d app/.sluice-from/record.json`},
		"what a kill has left": {`mkdir -p app/.sluice-from.work.1/a .sluice-from.app.2 .sluice-from.app.new.3`, "2",
			`[ ! -e app/.sluice-from.work.1 ]; [ ! -e .sluice-from.app.2 ]; [ -e .sluice-from.app.new.3 ]`},
		"a broken manifest": {`echo , >>app/manifest.json`, "2", ""},
		"a broken record":   {`echo '<<<<<<< HEAD' >app/.sluice-from/record.json`, "2", ""},
		"no bundle's":       {`rm -r app/manifest.json app/.sluice-from`, "2", ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := project{t, t.TempDir()}
			p.shell(releases)
			p.take("one", "1")
			p.shell(row.before)
			before := p.files(true)
			t.Chdir(p.dir)
			result, err := From(t.Context(), Request{Source: "two", Folder: "app", Version: row.version})
			if golden.Refusal(t, err, row.after == ""); err == nil {
				golden.Verbatim(t, result.Warnings)
				p.shell(row.after)
			} else if p.files(true) != before {
				t.Errorf("it has changed the folder:\n%s", p.files(true))
			}
		})
	}
}

func TestUpdateBesideAnother(t *testing.T) {
	p := editedProject(t)
	other, err := newWorkplace(p.folder(), true)
	if err != nil {
		t.Fatal(err)
	}
	defer other.remove()
	if _, err := p.from(&durable.Disk{}, "two", "2"); !errors.Is(err, durable.ErrBusy) || !exists(other.dir) {
		t.Error(err)
	}
}

// After a kill or an error at any step, a folder of two releases is not packed. The next run ends as if nothing had
// happened, also if it takes another release.
func TestUpdateInterrupted(t *testing.T) {
	start := editedProject(t)
	start.shell(`cp -r two three; echo three | tee three/usr/share/app/newer >three/usr/share/app/added`)
	old := start.files(false)
	counted := &fault.Points{}
	whole := start.copy()
	said, err := whole.from(&durable.Disk{Fault: counted, Scratch: true}, "two", "2")
	if err != nil || counted.Count() < 20 {
		t.Fatal(counted.Count(), err)
	}
	two := whole.files(false)
	whole.take("three", "3")
	for at := 1; at <= counted.Count(); at++ {
		p := start.copy()
		points := &fault.Points{At: at, Err: []error{nil, syscall.ENOSPC}[at%2]}
		if points.Run(func() error {
			_, err := p.from(&durable.Disk{Fault: points, Scratch: true}, "two", "2")
			return err
		}) == nil {
			t.Errorf("step %d has failed, and nobody is told", at)
		}
		if now := p.files(false); now != old && now != two && Finished(p.folder()) == nil {
			t.Errorf("after step %d it would be packed:\n%s", at, now)
		}
		warned := p.take("three", "3").Warnings
		if p.files(false) != whole.files(false) || Finished(p.folder()) != nil {
			t.Errorf("after step %d:\n%s", at, p.files(false))
		}
		if slices.ContainsFunc(said.Warnings, func(line string) bool { return !slices.Contains(warned, line) }) {
			t.Errorf("after step %d it only says %q", at, warned)
		}
	}
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"format": 1, "files": {"a": {"link": "b"}}, "pending": {"c": {"generated": {"text": "x"}}}}`))
	f.Fuzz(func(_ *testing.T, data []byte) {
		if r, err := decodeRecord(data); err == nil {
			r.settle(listing{})
		}
	})
}
