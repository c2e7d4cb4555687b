package golden

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

var rowForm = regexp.MustCompile(`(?m)^# (.+)\n\$ (.+)\n((?:[^#\n].*\n)*)`)

// A Row of a transcript is a line "# name", a line "$ command", and the answer. People write the first two.
type Row struct {
	Name    string
	Command string
	answer  string
	path    string
}

// Transcript returns the rows of a file. It wants at least so many, lest a slip in the file's form hide them.
func Transcript(t testing.TB, path string, least int) []Row {
	t.Helper()
	data, err := os.ReadFile(absolute(path))
	if err != nil {
		t.Fatal(err)
	}
	var rows []Row
	for _, match := range rowForm.FindAllStringSubmatch(string(data), -1) {
		rows = append(rows, Row{Name: match[1], Command: match[2], answer: match[3], path: path})
	}
	if len(rows) < least {
		t.Errorf("%s has %d rows, not %d or more", path, len(rows), least)
	}
	return rows
}

// Answered compares got with the row's answer.
func (r Row) Answered(t testing.TB, got string) {
	t.Helper()
	if !Renewing() {
		compare(t, r.path+": $ "+r.Command, got, r.answer)
		return
	}
	mutex.Lock()
	defer mutex.Unlock()
	data, err := os.ReadFile(absolute(r.path))
	if err != nil {
		t.Fatal(err)
	}
	question := "# " + r.Name + "\n$ " + r.Command + "\n"
	write(t, r.path, strings.Replace(string(data), question+r.answer, question+got, 1))
}
