// Package leak finds what may be a secret in a command line and an environment, and keeps it out of what a program
// says. People give a key in place of its file's name, since that is how a CI system hands it over; and errors quote
// what they were given. It also tells which files have a secret.
//
// It refuses nothing, so a wrong guess costs a word of a message. It can't tell a short password from a name.
package leak

import (
	"slices"
	"strconv"
	"strings"
)

// Placeholder stands for what is hidden.
const Placeholder = "[secret]"

// operand is the source of a secret that follows no flag.
const operand = "an argument"

// window is how many bytes in a row of a random text count as repeating it.
const window = 8

// A Secret is an argument or a variable that is, or has, what may be a secret.
type Secret struct {
	Source string // such as "-key" or "SLUICE_KEY"
	Kind   Kind

	finding
	windows map[string]bool
	begins  string // how the text begins, if it is that of a file
}

// Secrets are those that a program was given.
type Secrets []Secret

// Variables whose value is a secret, however it looks.
var secretVariables = map[string]Kind{"AWS_SECRET_ACCESS_KEY": Random, "AWS_SESSION_TOKEN": Token}

// minKnown is how many bytes such a value must have to be looked for. A test server's may be its bucket's name, too.
const minKnown = 16

// Find returns the secrets among arguments, and among the variables that Sluice reads.
func Find(args, environment []string) Secrets {
	var all Secrets
	for i, arg := range args {
		name, value, valued := strings.Cut(arg, "=")
		switch {
		case valued && isFlag(name) && value != "":
			all.add(name, value, classifyNamed(name, value))
		case i > 0 && isFlag(args[i-1]):
			all.add(args[i-1], arg, classify(arg))
		case i > 0 && !valued && !isFlag(arg) && bareNameForm.MatchString(args[i-1]): // a space has crept in
			all.add(operand, arg, classifyNamed(strings.TrimSuffix(args[i-1], "="), arg))
		default:
			all.add(operand, arg, classify(arg))
		}
	}
	var known Secrets // come last: if an error repeats one, it was also given in a wrong place
	for _, variable := range environment {
		name, value, _ := strings.Cut(variable, "=")
		switch kind, secret := secretVariables[name]; {
		case secret && len(value) >= minKnown:
			known.add(name, value, finding{kind: kind, guess: true, words: []string{value}, random: randomRuns(value)})
		case !secret && (strings.HasPrefix(name, "SLUICE_") || strings.HasPrefix(name, "AWS_")):
			all.add(name, value, classifyNamed(name, value))
		}
	}
	return append(all, known...)
}

// maxFlag is more bytes than the name of any flag has, and fewer than a secret has.
const maxFlag = 24

func isFlag(arg string) bool {
	name := strings.TrimLeft(arg, "-")
	return name != arg && name != "" && len(arg) <= maxFlag && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz3-") == ""
}

// beginning is how many bytes of a file's contents show that an error quotes them.
const beginning = 24

func (all *Secrets) add(source, text string, found finding) {
	if found.kind == "" {
		return
	}
	s := Secret{Source: source, Kind: found.kind, finding: found, windows: map[string]bool{}}
	for _, run := range found.random {
		for i := 0; i+window <= len(run); i++ {
			s.windows[run[i:i+window]] = true
		}
	}
	s.words = slices.Clone(found.words)
	for _, word := range found.words {
		s.words = append(s.words, escaped(word))
	}
	if text = strings.TrimSpace(text); found.kind.IsFile() && len(text) >= beginning {
		s.begins = text[:beginning]
	}
	*all = append(*all, s)
}

// escaped returns a text as %q has it between its quotes.
func escaped(text string) string {
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}

// Hide returns an error, a warning or a line of a log without all that may be secret.
func (all Secrets) Hide(text string) string {
	if len(all) == 0 {
		return text
	}
	hidden := make([]bool, len(text))
	for _, s := range all {
		s.mark(hidden, text)
	}
	var out strings.Builder
	for i := range len(text) {
		if !hidden[i] {
			out.WriteByte(text[i])
		} else if i == 0 || !hidden[i-1] {
			out.WriteString(Placeholder)
		}
	}
	return out.String()
}

// HideCertain is Hide for a result, which scripts read. It hides only whole secrets, and none that is a guess.
func (all Secrets) HideCertain(text string) string {
	for _, s := range all {
		for _, secret := range slices.Concat(s.words, s.random) {
			if !s.guess && len(secret) >= window {
				text = strings.ReplaceAll(text, secret, Placeholder)
			}
		}
	}
	return text
}

// RepeatedBy returns the first secret that a text repeats, whole or in part.
func (all Secrets) RepeatedBy(text string) (Secret, bool) {
	for _, s := range all {
		quoted := s.begins != "" && (strings.Contains(text, s.begins) || strings.Contains(text, escaped(s.begins)))
		if quoted || (Secrets{s}).Hide(text) != text {
			return s, true
		}
	}
	return Secret{}, false
}

// mark marks each byte of a text that repeats the secret.
func (s Secret) mark(hidden []bool, text string) {
	for start := range len(text) {
		rest := text[start:]
		length := 0
		if len(rest) >= window && s.windows[rest[:window]] {
			length = window
		}
		for _, word := range s.words {
			length = max(length, repeats(rest, word))
		}
		for i := range length {
			hidden[start+i] = true
		}
	}
}

// repeats returns how many bytes of a word a text begins with, if these are all, or all up to an ellipsis.
func repeats(text, word string) int {
	same := 0
	for same < min(len(text), len(word)) && text[same] == word[same] {
		same++
	}
	if same == len(word) || same > 1 && strings.HasPrefix(text[same:], "…") {
		return same
	}
	return 0
}
