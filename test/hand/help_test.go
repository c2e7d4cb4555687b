package hand

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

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
				if status != 0 || !strings.Contains(out, "Exit status") || !strings.HasPrefix(out, command+": ") {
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
	for line, c := range map[string]struct {
		status int
		says   string
	}{
		"fetch":                             {2, "no command given. See 'fetch help'."},
		"fetch nonsense":                    {2, `there is no command "nonsense"`},
		"sluice help update":                {0, "-halt-after"},
		"sluice help updaet":                {2, `did you mean "update"? See 'sluice help'`},
		"sluice updaet -file x":             {2, `did you mean "update"?`},
		"sluice update -chanel x":           {2, `"-chanel": did you mean "-channel"? See 'sluice help update'`},
		"sluice trust ad":                   {2, `did you mean "add"? See 'sluice help trust'`},
		"sluice version":                    {0, "sluice 0"},
		"sluice trust nonsense":             {2, `there is no command "nonsense"`},
		"fetch once extra":                  {2, "unexpected argument"},
		"stage":                             {2, "no component given"},
		"stage -component":                  {2, "needs a value"},
		"stage -component Edge":             {2, "is not a valid component"},
		"stage -component trust":            {2, "reserved name"},
		"stage -nonsense":                   {2, "there is no flag"},
		"apply -component edge extra":       {2, "unexpected argument"},
		"recover":                           {2, "give either -component NAME or -boot"},
		"recover -boot -component edge":     {2, "give either"},
		"verify bundle":                     {2, "give one file"},
		"verify bundle /does/not/exist":     {1, "no such file"},
		"sluice update":                     {2, "nothing to promote"},
		"sluice update edge rim":            {2, "unexpected argument"},
		"sluice update -file x -spread 48h": {2, "must be between"},
		"sluice update -file x":             {78, "does not know the deployment"},
		"sluice forget -store file:///x":    {2, "give one box"},
		"sluice init -store nonsense":       {78, "no URL"},
		"sluice init -store nonsense -o /":  {2, "not a file to write"},
		"sluice keygen":                     {2, "no name given"},
		"sluice status -store file:///none": {78, "make it first"},
		"sluice enroll":                     {2, "give one deployment file"},
		"sluice box -root /nowhere":         {78, "not enrolled"},
		"sluice hold -root /nowhere":        {78, "not enrolled"},
		"stage -component edge -root /none": {1, "no such file"},
	} {
		t.Run(line, func(t *testing.T) {
			words := strings.Fields(line)
			status, out := run(t, words[0], words[1:]...)
			if status != c.status || !strings.Contains(out, c.says) {
				t.Errorf("exit status %d, want %d and %q: %s", status, c.status, c.says, out)
			}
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
	if status, out := run(t, "sluice", "keygen", "-o", name); status != 1 || !strings.Contains(out, "never overwritten") {
		t.Errorf("%d: %s", status, out)
	}
	st, err := os.Stat(name + ".key")
	if err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	w.must(os.Chmod(name+".key", 0o644))
	status, out := run(t, "sluice", "rollback", "edge", "-store", w.store.String(), "-key", name+".key", "-yes")
	if status != 78 || !strings.Contains(out, "can be read by others") || strings.Contains(out, "PRIVATE") {
		t.Errorf("%d: %s", status, out)
	}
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
