package surface

import (
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// Rows of a help text, in the layouts of all releases.
var (
	verbRow = regexp.MustCompile(`(?m)^(?:  |[a-z ]{10})([a-z][a-z0-9-]*)  +\S`)
	flagRow = regexp.MustCompile(`(?m)^  (-[a-z][a-z0-9-]*)( \S)?`)
)

// sampleValues has a value for each kind of flag and key.
var sampleValues = []string{"stable", "1", "1s", "/usr/local/bin/hello", "Sun 02:00 3h"}

// listCommands lists programs, verbs and flags. Help ends a program before it does anything, so it is safe to ask.
func (b build) listCommands(t *testing.T, l listing, earlier listing) {
	home := t.TempDir()
	help := func(command string, more ...string) (string, bool) {
		status, out := run(t, b.command(home, slices.Concat(strings.Fields(command), more)...))
		return out, status == 0
	}
	var visit func(command, text string)
	visit = func(command, text string) {
		for _, row := range flagRow.FindAllStringSubmatch(text, -1) {
			if row[2] != "" {
				row[1] += " VALUE"
			}
			l.add("flag %s %s", command, row[1])
		}
		for _, flag := range earlier.after("flag " + command + " -") {
			if line := "flag " + command + " -" + flag; !l[line] && b.acceptsFlag(t, home, command, "-"+flag) {
				l[line] = true
			}
		}
		verbs := earlier.after("verb " + command + " ")
		for _, row := range verbRow.FindAllStringSubmatch(text, -1) {
			verbs = append(verbs, row[1])
		}
		slices.Sort(verbs)
		for _, verb := range slices.Compact(verbs) {
			if strings.Contains(verb, " ") || slices.Contains(builtIn, verb) {
				continue
			}
			// A command takes a word that is no verb for an operand, and shows its own help.
			if own, ok := help(command, verb, "-help"); ok && firstLines(own) != firstLines(text) {
				l.add("verb %s %s", command, verb)
				visit(command+" "+verb, own)
			}
		}
	}
	for program := range b.programs {
		l.add("program %s", program)
		text, ok := help(program, "-all", "-help")
		if ok {
			l.add("flag %s -all", program)
		} else if text, ok = help(program, "-help"); !ok {
			t.Fatalf("%s -help: %s", program, text)
		}
		visit(program, text)
		for _, words := range builtIn {
			if _, ok := help(program + " " + words); ok {
				l.add("verb %s %s", program, words)
			}
		}
	}
}

// builtIn is what programs understand beside the verbs that their help lists.
var builtIn = []string{"-version", "version", "help", "completion bash", "completion fish", "completion zsh"}

// firstLines returns the part of a help text that says which command it is about.
func firstLines(help string) string {
	first, _, _ := strings.Cut(help, "\n\n")
	return first
}

// acceptsFlag reports whether a command has a flag, given as "-json" or "-channel VALUE".
func (b build) acceptsFlag(t *testing.T, home, command, flag string) bool {
	accepts := func(args ...string) bool {
		status, _ := run(t, b.command(home, slices.Concat(strings.Fields(command), args)...))
		return status == 0
	}
	name, takesValue := strings.CutSuffix(flag, " VALUE")
	// A flag with a value takes -help for it. The unknown flag then keeps the command from running.
	if isSwitch := accepts(name, "-help", "-no-such-flag"); isSwitch || !takesValue {
		return isSwitch && !takesValue
	}
	return slices.ContainsFunc(sampleValues, func(value string) bool { return accepts(name+"="+value, "-help") })
}

var settingName = regexp.MustCompile(`\bSLUICE_[A-Z][A-Z_]*[A-Z]\b`)

// settingNames returns whatever the code or the docs call SLUICE_…. The programs are asked which of them they accept.
func (b build) settingNames(t *testing.T, code source) []string {
	texts := code.constantStrings()
	for _, path := range b.files(t) {
		if strings.HasPrefix(path, filepath.Join(b.source, "docs")) || filepath.Ext(path) == ".conf" {
			data, err := os.ReadFile(path)
			must(t, err)
			texts = append(texts, string(data))
		}
	}
	names := settingName.FindAllString(strings.Join(texts, "\n"), -1)
	slices.Sort(names)
	return slices.Compact(names)
}

// systemVariables are set by the system for any program, and not by users for Sluice.
var systemVariables = []string{"PATH", "INVOCATION_ID", "JOURNAL_STREAM", "RUNTIME_DIRECTORY"}

// listVariables lists the SLUICE_ variables that each program accepts, and the variables that the code reads by name.
func (b build) listVariables(t *testing.T, l listing, code source, settings []string) {
	home := t.TempDir()
	for program := range b.programs {
		// Most are accepted, so they are tried together, and only a refused set is halved.
		var try func(names []string)
		try = func(names []string) {
			c := b.command(home, program, "-help")
			for _, name := range names {
				c.Env = append(c.Env, name+"=1")
			}
			if status, _ := run(t, c); status == 0 {
				for _, name := range names {
					l.add("variable %s %s", program, name)
				}
			} else if len(names) > 1 {
				try(names[:len(names)/2])
				try(names[len(names)/2:])
			}
		}
		try(settings)
		var ofFlags []string
		for _, line := range l.after("flag " + program + " ") {
			_, name, _ := strings.Cut(" "+strings.TrimSuffix(line, " VALUE"), " -")
			ofFlags = append(ofFlags, "SLUICE_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_")))
		}
		try(ofFlags)
	}
	inspect(code, func(p *packages.Package, call *ast.CallExpr) {
		if function := types.ExprString(call.Fun); function != "os.Getenv" && function != "os.LookupEnv" {
			return
		}
		name, ok := stringOf(p, call.Args[0])
		if ok && !slices.Contains(systemVariables, name) && !strings.HasPrefix(name, "SLUICE_") {
			l.add("variable any %s", name)
		}
	})
}

const exitConfig = 78

// listKeys lists the keys that apply accepts in box.conf, and in the file of a component.
func (b build) listKeys(t *testing.T, l listing, settings []string) {
	root := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(root, "opt/sluice/hello/mark"), 0o755))
	accepts := func(file, line string) bool {
		files := map[string]string{"box.conf": "", "hello.conf": "SLUICE_CHANNEL=stable\n"}
		if strings.HasPrefix(line, "SLUICE_CHANNEL=") {
			files[file] = ""
		}
		files[file] += line + "\n"
		writeFiles(t, filepath.Join(root, "etc/sluice"), files)
		status, _ := run(t, b.command(root, "apply", "-root", root, "-component", "hello"))
		return status != exitConfig
	}
	for name, file := range map[string]string{"box.conf": "box.conf", "COMPONENT.conf": "hello.conf"} {
		if accepts(file, "SLUICE_NO_SUCH_KEY=1") {
			t.Fatalf("apply does not refuse an unknown key of %s, so it can't tell which are known", name)
		}
		for _, key := range settings {
			if slices.ContainsFunc(sampleValues, func(value string) bool { return accepts(file, key+"="+value) }) {
				l.add("key %s %s", name, key)
			}
		}
	}
}

var (
	exitHelp   = regexp.MustCompile(`(?is)exit status:.*`)
	exitNumber = regexp.MustCompile(`\d+`)
)

// listExitStatuses lists those that the help promises, and how a failure of each class really ends.
func (b build) listExitStatuses(t *testing.T, l listing) {
	root := t.TempDir()
	_, help := run(t, b.command(root, "sluice", "status", "-help"))
	for _, number := range exitNumber.FindAllString(exitHelp.FindString(help), -1) {
		l.add("exit %s is in the help", number)
	}
	writeFiles(t, root, map[string]string{
		"etc/sluice/box.conf":   "SLUICE_LABEL=box-1\nSLUICE_STORE=file://" + root + "\n",
		"etc/sluice/hello.conf": "SLUICE_CHANNEL=stable\n",
		"damaged.tar.zst":       "no bundle",
	})
	for cause, command := range map[string]string{
		"a damaged bundle":       "verify bundle damaged.tar.zst",
		"an unknown flag":        "sluice status -no-such-flag",
		"an unknown verb":        "sluice no-such-verb",
		"a pointer that is away": "fetch pointer -component hello -root " + root,
		"no store":               "sluice status",
	} {
		status, _ := run(t, b.command(root, strings.Fields(command)...))
		l.add("exit %d for %s", status, cause)
	}
	// So a console asks the command whether somebody may run it.
	if _, hasConsole := b.programs["sluice-console"]; hasConsole {
		c := b.command(root, "sluice", "rollback", "hello")
		c.Env = append(c.Env, `CONSOLE_FOR={"label": "ann", "role": "viewer"}`)
		status, _ := run(t, c)
		l.add("exit %d for what a role may not do", status)
	}
}

// listReservedNames lists the names that no component can have. It tries those that the source reserves, and each verb.
func (b build) listReservedNames(t *testing.T, l listing, code source) {
	var names []string
	for _, group := range code.literalGroups() {
		if recognizes(reservedNames, group) {
			names = append(names, sortedKeys(group)...)
		}
	}
	if len(names) == 0 {
		t.Errorf("catalog.go: no table in the source has %q", reservedNames)
	}
	for _, verb := range l.after("verb sluice ") {
		names = append(names, strings.TrimPrefix(strings.Fields(verb)[0], "-"))
	}
	slices.Sort(names)
	root := t.TempDir()
	for _, name := range slices.Compact(names) {
		const exitUsage = 2
		if status, _ := run(t, b.command(root, "stage", "-root", root, "-component", name)); status == exitUsage {
			l.add("reserved component %s", name)
		}
	}
}
