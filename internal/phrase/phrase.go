// Package phrase words times, durations and lists for people, and makes untrusted text safe to show.
package phrase

import (
	"fmt"
	"strings"
	"unicode"
)

// Plain makes one line of text harmless.
func Plain(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.IsPrint(r):
			return r
		case unicode.IsSpace(r):
			return ' '
		}
		return '?'
	}, strings.ToValidUTF8(s, "?"))
}

// Some names the first few of some things, and counts the others: "shop-1, shop-2 and 9 more".
func Some[T ~string](names []T, most int) string {
	var said []string
	for _, name := range names[:min(len(names), most)] {
		said = append(said, string(name))
	}
	text := strings.Join(said, ", ")
	if more := len(names) - most; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
