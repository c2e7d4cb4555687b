package outcome

import (
	"fmt"
	"strings"
	"unicode"
)

// Unknown returns the UsageError for a name that does not exist. kind says what it should name, known has
// those that there are, and see the command that lists them. The error proposes the name that was
// probably meant.
func Unknown[T ~string](kind string, given T, known []T, see string) error {
	if meant := Nearest(given, known); meant != "" {
		plain := fmt.Sprintf("there is no %s %q: did you mean %q?", kind, given, meant)
		return &Explained{Err: Guide("%s See '%s'", plain, see), Plain: plain}
	}
	plain := fmt.Sprintf("there is no %s %q", kind, given)
	return &Explained{Err: Guide("%s: see '%s'", plain, see), Plain: plain}
}

// Nearest returns the name that somebody probably meant who has mistyped it; "" if none is near. Another
// number is no slip: of many boxes and versions, one always has a number that is near.
func Nearest[T ~string](given T, known []T) T {
	nearest, least := T(""), min(2, len(given)/2)+1 // mistakes: one in a short name, two in a longer one
	for _, name := range known {
		if d := distance(string(given), string(name)); d < least && digits(string(given)) == digits(string(name)) {
			nearest, least = name, d
		}
	}
	return nearest
}

// distance counts the letters that are wrong, missing, too many, or swapped with their neighbour.
func distance(a, b string) int {
	var before, last []int // the distances of a[:i-2] and a[:i-1] to each b[:j]
	for i := range len(a) + 1 {
		row := make([]int, len(b)+1)
		for j := range row {
			switch {
			case i == 0 || j == 0:
				row[j] = i + j
			case a[i-1] == b[j-1]:
				row[j] = last[j-1]
			default:
				row[j] = 1 + min(last[j-1], last[j], row[j-1])
				if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
					row[j] = min(row[j], 1+before[j-2])
				}
			}
		}
		before, last = last, row
	}
	return last[len(b)]
}

// digits returns the digits of a name.
func digits(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return r
		}
		return -1
	}, s)
}
