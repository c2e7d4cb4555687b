// Package merge does three-way merges: of a base, the user's version of it ("ours"), and a newer one ("theirs").
// Where both have changed the same thing, the user's text stays, and no marker is written. It does no I/O.
package merge

import (
	"cmp"
	"slices"
	"strings"

	"github.com/aymanbagabas/go-udiff/lcs"
)

// A hunk replaces the lines [start, end) of the base.
type hunk struct {
	start, end int
	lines      []string
	ours       bool
}

// rank orders insertions at one place. The user's comes last, where it overrides the other in most formats; but not
// below a new [section], where it would mean something else.
func (h hunk) rank() int {
	beginsSection := slices.ContainsFunc(h.lines, func(line string) bool { return strings.HasPrefix(line, "[") })
	switch {
	case h.ours:
		return 1
	case beginsSection:
		return 2
	}
	return 0
}

// Lines merges texts line by line. conflicts are the numbers of the lines of the result at which a change of theirs is
// left out. The result has the line ends of ours.
func Lines(base, ours, theirs string) (merged string, conflicts []int) {
	old := split(base)
	all := append(hunks(old, split(theirs), false), hunks(old, split(ours), true)...)
	slices.SortFunc(all, func(a, b hunk) int { return cmp.Or(a.start-b.start, a.end-b.end, a.rank()-b.rank()) })
	var result []string
	done := 0
	for len(all) > 0 {
		cluster, end := firstCluster(all)
		all = all[len(cluster):]
		start := cluster[0].start
		result = append(result, old[done:start]...)
		mine, others := apply(old, start, end, cluster, true), apply(old, start, end, cluster, false)
		if len(cluster) == 1 {
			mine = cluster[0].lines
		} else if !slices.Equal(mine, others) {
			conflicts = append(conflicts, len(result)+1)
		}
		result = append(result, mine...)
		done = end
	}
	result = append(result, old[done:]...)
	if slices.Equal(result, split(ours)) {
		return ours, conflicts
	}
	lineEnd := "\n"
	if strings.Contains(ours, "\r\n") {
		lineEnd = "\r\n"
	}
	return strings.Join(append(result, ""), lineEnd), conflicts
}

// split returns the lines of a text without their ends, which git and editors change by themselves.
func split(text string) (lines []string) {
	for line := range strings.Lines(text) {
		lines = append(lines, strings.TrimRight(line, "\r\n"))
	}
	return lines
}

func hunks(base, changed []string, ours bool) (all []hunk) {
	for _, d := range lcs.DiffLines(base, changed) {
		all = append(all, hunk{start: d.Start, end: d.End, lines: changed[d.ReplStart:d.ReplEnd], ours: ours})
	}
	return all
}

// firstCluster returns the first hunk with all that collide with it, and where they end in the base. Unlike in git,
// neighbours don't collide, unless they set the same thing: in a unit, each line stands for itself.
func firstCluster(all []hunk) (cluster []hunk, end int) {
	end = all[0].end
	count := 1
	for ; count < len(all); count++ {
		next := all[count]
		if next.start > end || next.start == end && !setSame(all[count-1], next) {
			break
		}
		end = max(end, next.end)
	}
	return all[:count], end
}

// setSame reports whether two hunks have a line that begins with the same word.
func setSame(a, b hunk) bool {
	words := map[string]bool{}
	for _, line := range a.lines {
		words[firstWord(line)] = true
	}
	delete(words, "")
	return slices.Equal(a.lines, b.lines) ||
		slices.ContainsFunc(b.lines, func(line string) bool { return words[firstWord(line)] })
}

// firstWord returns the name of what a line sets; "" for a comment.
func firstWord(line string) string {
	line = strings.TrimSpace(line)
	return line[:strings.IndexAny(line+" ", " \t=:#;")]
}

// apply returns the lines [start, end) of the base with the hunks of one side.
func apply(base []string, start, end int, cluster []hunk, ours bool) (lines []string) {
	for _, h := range cluster {
		if h.ours == ours {
			lines = append(append(lines, base[start:h.start]...), h.lines...)
			start = h.end
		}
	}
	return append(lines, base[start:end]...)
}
