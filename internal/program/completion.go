package program

import (
	"flag"
	"fmt"
	"io"
	"strings"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/outcome"
)

// A place is a command of the tree, as the words that lead to it: " trust add". That of the program
// itself is "".
type place struct {
	path     string
	commands []*ffcli.Command
	flags    []*flag.Flag
}

func places(c *ffcli.Command, path string) []place {
	p := place{path: path, commands: visibleVerbs(c), flags: visibleFlags(c)}
	all := []place{p}
	for _, s := range p.commands {
		all = append(all, places(s, path+" "+s.Name)...)
	}
	return all
}

// complete writes what makes a shell complete the verbs and flags of a program. `make install` puts it
// where the shell looks.
func complete(out io.Writer, root *ffcli.Command, shell string) error {
	all := places(root, "")
	write, known := map[string]func(io.Writer, string, []place){"bash": bash, "zsh": zsh, "fish": fish}[shell]
	if !known {
		return outcome.Usage("completion is for bash, zsh and fish, such as '%s completion bash'", root.Name)
	}
	var script strings.Builder
	write(&script, root.Name, all)
	_, err := io.WriteString(out, script.String())
	return err
}

// paths returns the patterns of a case that finds out how far the words of a line lead into the tree.
func paths(all []place) string {
	var names []string
	for _, p := range all[1:] {
		names = append(names, quoted(p.path))
	}
	return strings.Join(names, "|")
}

// quoted quotes a word for a shell.
func quoted(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// described returns what a flag is for, and whether a value follows it.
func described(f *flag.Flag) (text string, valued bool) {
	name, text := flag.UnquoteUsage(f)
	return text, name != ""
}

func bash(out io.Writer, program string, all []place) {
	fmt.Fprintf(out, `# bash completion of %[1]s
_%[2]s() {
	local at= word verbs= flags=
	for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
		case "$at $word" in %[3]s) at+=" $word" ;; esac
	done
	case $at in
`, program, strings.ReplaceAll(program, "-", "_"), paths(all))
	for _, p := range all {
		var verbs, flags []string
		for _, c := range p.commands {
			verbs = append(verbs, c.Name)
		}
		for _, f := range p.flags {
			flags = append(flags, "-"+f.Name)
		}
		fmt.Fprintf(out, "\t%s) verbs=%s flags=%s ;;\n", quoted(p.path), quoted(strings.Join(verbs, " ")),
			quoted(strings.Join(flags, " ")))
	}
	fmt.Fprintf(out, `	esac
	[[ $2 == -* ]] && verbs=$flags
	COMPREPLY=($(compgen -W "$verbs" -- "$2"))
}
complete -o default -F _%s %s
`, strings.ReplaceAll(program, "-", "_"), program)
}

func zsh(out io.Writer, program string, all []place) {
	fmt.Fprintf(out, `#compdef %s
local at= word
local -a verbs flags
for word in ${words[2,CURRENT-1]}; do
	case "$at $word" in (%s) at+=" $word" ;; esac
done
case $at in
`, program, paths(all))
	for _, p := range all {
		fmt.Fprintf(out, "(%s)\n\tverbs=(", quoted(p.path))
		for _, c := range p.commands {
			fmt.Fprintf(out, "\n\t\t%s", quoted(c.Name+":"+c.ShortHelp))
		}
		fmt.Fprint(out, ")\n\tflags=(")
		for _, f := range p.flags {
			text, _ := described(f)
			fmt.Fprintf(out, "\n\t\t%s", quoted("-"+f.Name+":"+text))
		}
		fmt.Fprint(out, ") ;;\n")
	}
	fmt.Fprint(out, `esac
if [[ $PREFIX == -* ]]; then
	_describe -o flag flags
elif (( $#verbs )); then
	_describe verb verbs
else
	_files
fi
`)
}

func fish(out io.Writer, program string, all []place) {
	here := "__" + strings.ReplaceAll(program, "-", "_") + "_at"
	fmt.Fprintf(out, `# fish completion of %s
function %s
	set -l at ''
	for word in (commandline -opc)[2..-1]
		contains -- "$at $word" %s; and set at "$at $word"
	end
	test "$at" = "$argv"
end
`, program, here, strings.ReplaceAll(paths(all), "|", " "))
	for _, p := range all {
		at := fmt.Sprintf("complete -c %s -n %s", program, quoted(here+" "+quoted(p.path)))
		for _, c := range p.commands {
			fmt.Fprintf(out, "%s -f -a %s -d %s\n", at, c.Name, quoted(c.ShortHelp))
		}
		for _, f := range p.flags {
			text, valued := described(f)
			takes := ""
			if valued {
				takes = " -r"
			}
			fmt.Fprintf(out, "%s -o %s%s -d %s\n", at, f.Name, takes, quoted(text))
		}
	}
}
