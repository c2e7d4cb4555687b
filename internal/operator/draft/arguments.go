package draft

import (
	"cmp"
	"regexp"
	"strings"
)

// A Procfile and a package.json have command lines for a shell. A unit has none.

var (
	shellVariable = regexp.MustCompile(`\$(?:(\w+)|\{(\w+)(?::?-([\w.:/,@+=-]*))?\})`)
	needsShell    = regexp.MustCompile("[;&|<>$`\\\\\n]")
)

// unitArguments returns the arguments of such a line as ExecStart= has them, if they need no shell. It takes note of
// the defaults of their variables, which systemd does not know.
func (d *draft) unitArguments(text string) (_ string, plain bool) {
	if needsShell.MatchString(shellVariable.ReplaceAllString(text, "")) {
		return "", false
	}
	for _, use := range shellVariable.FindAllStringSubmatch(text, -1) {
		if name, fallback := use[2], use[3]; fallback != "" {
			d.defaults[name] = cmp.Or(d.defaults[name], fallback)
		}
	}
	return strings.ReplaceAll(shellVariable.ReplaceAllString(strings.TrimSpace(text), "$${$1$2}"), "%", "%%"), true
}
