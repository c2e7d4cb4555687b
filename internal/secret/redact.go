package secret

import "strings"

// Placeholder stands for a secret in a redacted text.
const Placeholder = "[secret]"

// minRedacted is how many bytes a line of a secret must have to be looked for. A shorter one, such as the brace of a
// JSON file, is in any text.
const minRedacted = 4

// A Redactor takes secrets out of what a program has printed. It does not recognise one that is encoded or escaped.
// The zero value knows none.
type Redactor struct{ lines []string }

// Add makes a secret known. Each of its lines counts by itself, since a log puts its own words between them.
func (r *Redactor) Add(secret []byte) {
	for line := range strings.Lines(string(secret)) {
		if line = strings.TrimSpace(line); len(line) >= minRedacted {
			r.lines = append(r.lines, line)
		}
	}
}

// Redact returns a text with a Placeholder for each run of secrets, which may overlap. The text may have been cut at
// its end, so the beginning of a secret counts there, too.
func (r Redactor) Redact(text string) string {
	hidden := make([]bool, len(text))
	for _, line := range r.lines {
		markOccurrences(hidden, text, line)
	}
	var out strings.Builder
	for i := range len(text) {
		switch {
		case !hidden[i]:
			out.WriteByte(text[i])
		case i == 0 || !hidden[i-1]:
			out.WriteString(Placeholder)
		}
	}
	return out.String()
}

// markOccurrences marks each byte of text that belongs to an occurrence of line.
func markOccurrences(hidden []bool, text, line string) {
	marked := 0
	for start := 0; start+minRedacted <= len(text); start++ {
		end := min(start+len(line), len(text))
		if text[start:end] != line[:end-start] {
			continue
		}
		for marked = max(marked, start); marked < end; marked++ {
			hidden[marked] = true
		}
	}
}
