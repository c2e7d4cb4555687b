package hand

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// exitStatuses is how each help ends, in whatever words.
var exitStatuses = regexp.MustCompile(`\b0\s\D+\s1\s\D+\s2\s\D+\s69\s\D+\s77\s\D+\s78\s\D+$`)

// Every flag that -help lists is in the program's man page.
func TestManPagesNameEveryFlag(t *testing.T) {
	t.Parallel()
	sluice := []string{"sluice trust"}
	for _, verb := range commands(t) {
		sluice = append(sluice, "sluice "+verb)
	}
	for page, commands := range map[string][]string{
		"sluice-fetch.8":  {"fetch", "fetch watch", "fetch once", "fetch pointer"},
		"sluice-verify.8": {"verify", "verify pointer", "verify bundle"},
		"sluice-door.8":   {"sluice-door"}, "sluice-console.8": {"sluice-console"},
		"sluice-stage.8": {"stage"}, "sluice-apply.8": {"apply"},
		"sluice-recover.8": {"recover"}, "sluice-upkeep.8": {"upkeep"},
		"sluice.1": sluice,
	} {
		t.Run(page, func(t *testing.T) {
			data, err := os.ReadFile(filepath.Join("../../docs/man", page))
			if err != nil {
				t.Fatal(err)
			}
			text := strings.ReplaceAll(string(data), `\-`, "-")
			for _, command := range commands {
				words := strings.Fields(command)
				status, out := run(t, words[0], append(words[1:], "-help")...)
				if status != 0 || !exitStatuses.MatchString(out) || !strings.HasPrefix(out, command+": ") {
					t.Errorf("%s -help: exit status %d: %s", command, status, out)
				}
				for _, m := range regexp.MustCompile(`(?m)^  (-[a-z0-9-]+)`).FindAllStringSubmatch(out, -1) {
					if !strings.Contains(text, m[1]) {
						t.Errorf("%s does not name %s of %s", page, m[1], command)
					}
				}
			}
		})
	}
}

func TestUsageErrors(t *testing.T) {
	t.Parallel()
	for line, shows := range map[string]string{"help update": "-halt-after", "version": "sluice 0"} {
		if status, out := run(t, "sluice", strings.Fields(line)...); status != 0 || !strings.Contains(out, shows) {
			t.Errorf("sluice %s: exit status %d: %s", line, status, out)
		}
	}
	for line, want := range map[string]int{
		"fetch":                             2,
		"fetch nonsense":                    2,
		"sluice help updaet":                2,
		"sluice updaet -file x":             2,
		"sluice update -chanel x":           2,
		"sluice trust ad":                   2,
		"sluice trust nonsense":             2,
		"fetch once extra":                  2,
		"stage":                             2,
		"stage -component":                  2,
		"stage -component Edge":             2,
		"stage -component trust":            2,
		"stage -nonsense":                   2,
		"apply -component edge extra":       2,
		"recover":                           2,
		"recover -boot -component edge":     2,
		"verify bundle":                     2,
		"verify bundle /does/not/exist":     1,
		"sluice update":                     2,
		"sluice update edge rim":            2,
		"sluice update -file x -spread 48h": 2,
		"sluice update -file x":             78,
		"sluice forget -store file:///x":    2,
		"sluice init -store nonsense":       78,
		"sluice init -store nonsense -o /":  2,
		"sluice keygen":                     2,
		"sluice status -store file:///none": 78,
		"sluice enroll":                     2,
		"sluice box -root /nowhere":         78,
		"sluice hold -root /nowhere":        78,
		"stage -component edge -root /none": 1,
	} {
		t.Run(line, func(t *testing.T) {
			words := strings.Fields(line)
			status, out := run(t, words[0], words[1:]...)
			if status != want {
				t.Errorf("exit status %d, want %d: %s", status, want, out)
			}
			tells(t, out)
		})
	}
}

// A key that nothing reads may be a misspelt restriction.
func TestUnknownKeys(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	conf := filepath.Join(string(w.root), "etc/sluice/box.conf")
	data, err := os.ReadFile(conf)
	w.must(err)
	for _, line := range []string{"SLUICE_SORE=x", "STORE=x", "SLUICE_LABEL=twice"} {
		w.must(os.WriteFile(conf, append(data, line+"\n"...), 0o644))
		if status, out := run(t, "fetch", "once", "-root", string(w.root)); status != 78 ||
			!strings.Contains(out, strings.SplitN(line, "=", 2)[0]) {
			t.Errorf("%s: exit status %d: %s", line, status, out)
		}
	}
}

func TestKeysAreNotOverwrittenNorShown(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	name := filepath.Join(w.dir, "key")
	tells(t, w.ends("keygen -o "+name, 1))
	st, err := os.Stat(name + ".key")
	if err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	w.must(os.Chmod(name+".key", 0o644))
	status, out := run(t, "sluice", "rollback", "edge", "-store", w.store.String(), "-key", name+".key", "-yes")
	if status != 78 || strings.Contains(out, "PRIVATE") {
		t.Errorf("%d: %s", status, out)
	}
	tells(t, out)
}

// Every command line in the docs has a verb and flags that there are, and every verb is in the docs.
func TestDocsHaveRealCommands(t *testing.T) {
	t.Parallel()
	verbs := map[string]bool{"sluice help": true, "sluice version": true, "sluice trust": true, "sluice delta": true}
	programs := strings.Fields("sluice sluice-door sluice-console fetch verify stage apply recover upkeep")
	told := map[string]bool{}
	for _, verb := range commands(t) {
		verbs["sluice "+verb] = true
	}
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(pages) < 10 {
		t.Fatal(pages, err)
	}
	design, _ := filepath.Glob("../../docs/design/*.md")
	pages = append(pages, design...)
	// Code between backticks, which may go on in the next line, and lines of code. A fence is passed over: one backtick
	// that is counted wrongly turns all code after it into prose.
	code := regexp.MustCompile("(?m)^ *```.*$|`([^`]+)`|^    ([^`\n]+)$|^(sluice [^`\n]+)$")
	flag, ends := regexp.MustCompile(`^-[a-z][a-z0-9-]*$`), regexp.MustCompile(`;|&&|\|| #|<|>`)
	quoted, text := regexp.MustCompile(`'[^']*'`), map[string]string{} // the help of a command
	for _, page := range append(pages, "../../README.md") {
		t.Run(filepath.Base(page), func(t *testing.T) {
			data, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			var lines []string
			for _, m := range code.FindAllStringSubmatch(string(data), -1) {
				if strings.Contains(m[1], "\n\n") {
					t.Fatalf("a backtick is not closed before %.80q", m[1])
				}
				lines = append(lines, ends.Split(quoted.ReplaceAllString(m[1]+m[2]+m[3], "x"), -1)...)
			}
			for _, line := range lines {
				words := strings.Fields(line)
				if len(words) < 2 || !slices.Contains(programs, words[0]) {
					continue
				}
				command := words[0]
				for _, word := range words[1:min(3, len(words))] {
					if next := command + " " + word; verbs[next] || command == "fetch" || command == "verify" && word[0] != '-' {
						command = next
					}
				}
				if words[0] == "sluice" && command == "sluice" && !strings.HasPrefix(words[1], "-") {
					t.Errorf("there is no verb %s: %s", words[1], line)
					continue
				}
				told[command] = true
				if _, known := text[command]; !known {
					_, text[command] = run(t, words[0], append(strings.Fields(command)[1:], "-help")...)
				}
				for _, word := range words {
					name, _, _ := strings.Cut(word, "=")
					if flag.MatchString(name) && !strings.Contains(text[command], "\n  "+name+" ") {
						t.Errorf("%s has no flag %s: %s", command, name, line)
					}
				}
			}
		})
	}
	for verb := range verbs {
		if !told[verb] {
			t.Errorf("no page has %s", verb)
		}
	}
}
