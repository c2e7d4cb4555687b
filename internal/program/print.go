package program

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"

	"sluice/internal/phrase"
)

// Everything that a program prints goes through this page. A hostile box, service or server could
// otherwise move the cursor with escapes and hide what stands there, or add lines of its own.

// lost is why standard output did not take all that was printed. Then Main fails.
var lost error

// Printf prints to standard output. The format is the program's own, and may have escapes. What
// stands in for its verbs may come from anybody, so it is made harmless, and stays on its line.
func Printf(format string, args ...any) { Fprintf(os.Stdout, format, args...) }

// Eprintf is Printf to standard error.
func Eprintf(format string, args ...any) { Fprintf(os.Stderr, format, args...) }

// PrintLines prints each string as one line.
func PrintLines(lines []string) {
	for _, line := range lines {
		Printf("%s\n", line)
	}
}

// Fprintf is Printf to w, say to a table.
func Fprintf(w io.Writer, format string, args ...any) {
	hide := secrets().HideCertain
	if w == os.Stderr {
		hide = secrets().Hide
	}
	for i := range args {
		args[i] = harmless{args[i], hide}
	}
	if w == os.Stdout || w == os.Stderr {
		clearStatus()
	}
	if _, err := fmt.Fprintf(w, format, args...); err != nil && w == os.Stdout && lost == nil {
		lost = err
	}
}

type harmless struct {
	arg  any
	hide func(string) string // takes secrets out
}

func (h harmless) Format(s fmt.State, verb rune) {
	_, _ = io.WriteString(s, phrase.Plain(h.hide(fmt.Sprintf(fmt.FormatString(s, verb), h.arg))))
}

// PrintJSON prints a document. What could do harm is escaped, which means the same in JSON.
func PrintJSON(data []byte) error {
	var b strings.Builder
	for _, r := range secrets().HideCertain(string(data)) {
		switch {
		case unicode.IsPrint(r) || r == '\n' || r == '\t':
			b.WriteRune(r)
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			fmt.Fprintf(&b, `\u%04x\u%04x`, high, low)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
	}
	_, err := io.WriteString(os.Stdout, b.String())
	return err
}
