package program

import (
	"flag"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/peterbourgon/ff/v3/ffcli"

	"sluice/internal/config"
)

// helpWidth is how wide a help text is at most, in columns.
const helpWidth = 80

// exitHelp ends the help of every command: all programs have the same exit statuses.
const exitHelp = "Exit status: 0 done, or nothing to do. 1 failed, refused or rolled back. 2 the command line is " +
	"wrong. 69 deferred, it may work later. 77 the console does not let you. 78 the configuration is wrong."

// A Group has the verbs that people need for one thing.
type Group struct {
	Name  string
	Verbs []*ffcli.Command
}

// Grouped returns a command with these verbs, whose help is an overview of them. The last group is in
// the overview only with -all.
func Grouped(name, short string, groups ...Group) *ffcli.Command {
	set := flag.NewFlagSet(name, flag.ContinueOnError)
	all := set.Bool("all", false, "with help: list the rare verbs, too")
	root := &ffcli.Command{Name: name, ShortHelp: short, FlagSet: set}
	for _, g := range groups {
		root.Subcommands = append(root.Subcommands, g.Verbs...)
	}
	root.UsageFunc = func(*ffcli.Command) string {
		shown, more := groups, ""
		if !*all {
			shown, more = groups[:len(groups)-1], "'"+name+" help -all' lists the rare ones, too."
		}
		var t table
		for i, g := range shown {
			if i > 0 {
				t.row("", "")
			}
			first := g.Name
			for _, c := range g.Verbs {
				t.row(pad(first, groupWidth)+c.Name, c.ShortHelp)
				first = ""
			}
		}
		return wrap("", name+": "+short, "") + "\n" + t.String() + "\n" +
			wrap("", "'"+name+" help VERB' explains one of them. "+more, "")
	}
	return root
}

// groupWidth is how wide the column with the names of groups is.
const groupWidth = 10

// option is a part of a command line that stays on one line.
var option = regexp.MustCompile(`\[[^]]*\]`)

// usage returns the help of a command.
func usage(c *ffcli.Command) string {
	text := wrap("", c.FlagSet.Name()+": "+c.ShortHelp, "") + "\n"
	for line := range strings.Lines(c.ShortUsage) {
		whole := option.ReplaceAllStringFunc(line, func(s string) string { return strings.ReplaceAll(s, " ", "\x00") })
		text += strings.ReplaceAll(wrap("  ", whole, "      "), "\x00", " ")
	}
	for paragraph := range strings.SplitSeq(c.LongHelp, "\n\n") {
		if paragraph != "" {
			text += "\n" + wrap("", paragraph, "")
		}
	}
	var t table
	for _, s := range visibleVerbs(c) {
		t.row("  "+s.Name, s.ShortHelp)
	}
	for _, f := range visibleFlags(c) {
		value, text := flag.UnquoteUsage(f)
		if _, is := f.Value.(*config.Duration); is && text == f.Usage { // the usage has no name for the value
			value = "duration"
		}
		if !slices.Contains([]string{"", "false", "0", "0s"}, f.DefValue) {
			text += "; default: " + f.DefValue
		}
		t.row(strings.TrimRight("  -"+f.Name+" "+value, " "), text)
	}
	if len(t) > 0 {
		text += "\n" + t.String()
	}
	return text + "\n" + wrap("", exitHelp, "")
}

// A table has names, and what there is to say of each.
type table [][2]string

func (t *table) row(name, text string) { *t = append(*t, [2]string{name, text}) }

func (t *table) String() string {
	width := 0
	for _, row := range *t {
		if n := utf8.RuneCountInString(row[0]) + 2; n <= helpWidth/3 {
			width = max(width, n)
		}
	}
	var b strings.Builder
	for _, row := range *t {
		if utf8.RuneCountInString(row[0])+2 > width { // it has a line of its own
			b.WriteString(row[0] + "\n")
			row[0] = ""
		}
		b.WriteString(wrap(pad(row[0], width), row[1], pad("", width)))
	}
	return b.String()
}

func pad(s string, width int) string {
	return s + strings.Repeat(" ", max(0, width-utf8.RuneCountInString(s)))
}

// wrap breaks text between words. The first line begins with first, the others with indent.
func wrap(first, text, indent string) string {
	var b strings.Builder
	line, begun := first, false
	for _, word := range strings.Fields(text) {
		if begun && utf8.RuneCountInString(line+" "+word) > helpWidth {
			b.WriteString(line + "\n")
			line, begun = indent, false
		}
		if begun {
			line += " "
		}
		line, begun = line+word, true
	}
	return b.String() + strings.TrimRight(line, " ") + "\n"
}
