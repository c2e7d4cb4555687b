package unit

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	gosystemd "github.com/coreos/go-systemd/v22/unit"

	"sluice/internal/contract"
	"sluice/internal/plaintext"
)

// Boxes of the releases up to a235723 read unit files with go-systemd. Unlike systemd, that ends a continued line at
// CRLF and at a comment, continues a comment, knows no CR as a line end, keeps the backslash of a continued line in
// the value, and refuses long lines. So a bundle gets a form that both read alike.

// IsForManager reports whether a file of a bundle is one that systemd or its tools read.
func IsForManager(path string) bool {
	return strings.HasPrefix(path, contract.UnitsFolder) || strings.HasPrefix(path, contract.SysusersFolder) ||
		strings.HasPrefix(path, contract.TmpfilesFolder)
}

// Portable returns what a bundle has in the place of a file for which IsForManager is true: the same bytes, unless
// systemd and a box of some release would not both read them as they are meant. It refuses a unit file with a line
// that systemd would skip.
func Portable(path string, data []byte) ([]byte, error) {
	if !strings.HasPrefix(path, contract.UnitsFolder) {
		return portableFragment(data), nil
	}
	portable, err := portableUnit(data)
	if err != nil {
		return nil, contract.In(path, err)
	}
	return portable, nil
}

// portableFragment is for sysusers.d(5) and tmpfiles.d(5), whose readers all take CRLF, and none a byte-order mark.
func portableFragment(data []byte) []byte {
	clean := plaintext.Clean(data)
	if bytes.Equal(clean, bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))) {
		return data
	}
	return clean
}

// withoutMark removes a byte-order mark from a first line that is a comment. Behind one, systemd takes it for none.
func withoutMark(data []byte) []byte {
	rest := bytes.TrimPrefix(data, []byte(plaintext.ByteOrderMark))
	if first, _ := cutLine(string(rest)); isComment(first) {
		return rest
	}
	return data
}

func portableUnit(data []byte) ([]byte, error) {
	data = withoutMark(data)
	if err := checkSyntax(data); err != nil {
		return nil, err
	}
	opts, err := Parse(data)
	if err != nil {
		return nil, err
	}
	if checkReleasedReading(data, opts) == nil {
		return data, nil
	}
	// Mostly the line ends are all that is wrong. Then the journal's line numbers stay those of the author's file.
	clean := plaintext.Clean(data)
	if again, err := Parse(clean); err == nil && slices.Equal(again, opts) && checkReleasedReading(clean, opts) == nil {
		return clean, nil
	}
	rewritten, err := rewrite(data)
	if err != nil {
		return nil, err
	}
	if len(rewritten) > MaxFile {
		return nil, fmt.Errorf("with its long lines broken it is over %d bytes: make it shorter", MaxFile)
	}
	return rewritten, checkReleasedReading(rewritten, opts)
}

// oneWord are directives that a box reads, and whose value is one word.
var oneWord = []string{"Accept", "DynamicUser", "RemainAfterExit", "Restart", "Service", "Type", "Unit", "User"}

// keyword matches what can be a value of Type= or Restart=. Which there are depends on the box's systemd.
var keyword = regexp.MustCompile(`^[a-z-]*$`)

// checkSyntax refuses what systemd would skip with a warning that nobody reads.
func checkSyntax(data []byte) error {
	if plaintext.IsUTF16(data) {
		return errors.New("it is UTF-16, and the service manager only reads UTF-8: save the file in that encoding")
	}
	for s, err := range statements(data) {
		switch {
		case err != nil:
			return err
		case strings.HasPrefix(s.text, plaintext.ByteOrderMark): // systemd skips only the first
			err = errors.New("it begins with a byte-order mark, as if two files were joined: remove that")
		case isExtension(s.Section):
		case s.kind == sectionless && !isComment(s.text): // behind a byte-order mark, a comment is such a line
			err = fmt.Errorf("%.80q stands before the first section, so it does not count: add a line such as [Unit] "+
				"above it", s.text)
		case s.kind == malformed:
			err = fmt.Errorf("%.80q must be NAME=VALUE. If it continues the line above, that must end in a backslash, "+
				"with no space behind it", s.text)
		case slices.Contains(oneWord, s.Name) && trailingComment(s.Value) != "":
			err = errors.New(commentInValue(s.Option))
		case (s.Name == "Type" || s.Name == "Restart") && s.Section == "Service" && !keyword.MatchString(s.Value):
			err = fmt.Errorf("the service manager does not know %+.80q: its keywords have only small letters and -", s.text)
		}
		if err != nil {
			return &contract.Mistake{Line: s.Line, Err: err}
		}
	}
	return nil
}

// isExtension reports whether a section or a directive is one that systemd leaves to others (systemd.unit(5)).
func isExtension(name string) bool { return strings.HasPrefix(name, "X-") }

// readByReleases are the directives outside of [Install] whose whole value counts for a released box.
var readByReleases = slices.Concat(oneWord, []string{"BindsTo", "CacheDirectory", "ConfigurationDirectory",
	"EnvironmentFile", "LoadCredential", "LogsDirectory", "PartOf", "Requires", "Requisite", "StateDirectory", "Upholds"})

// checkReleasedReading returns an error unless a released box finds in a unit file what systemd does: opts.
func checkReleasedReading(data []byte, opts Opts) error {
	read, err := gosystemd.DeserializeOptions(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("boxes of earlier releases can't read it: %w", err)
	}
	for i, o := range opts {
		if i >= len(read) || !readsAlike(o, read[i]) {
			return &contract.Mistake{Line: o.Line, Err: fmt.Errorf("boxes of earlier releases would misread %+.80q: type it "+
				"again, without characters such as a no-break space", o.Name+"="+o.Value)}
		}
	}
	if len(read) > len(opts) {
		return errors.New("boxes of earlier releases would find more in it than the service manager does")
	}
	return nil
}

// programAndTab matches a command line up to a tab behind its program. For a released box, only a space ends that.
var programAndTab = regexp.MustCompile(`^([^ \t]+)\t`)

func readsAlike(o Option, read *gosystemd.UnitOption) bool {
	switch {
	case o.Section != read.Section || o.Name != read.Name:
		return false
	case o.Section == "Install" || slices.Contains(readByReleases, o.Name):
		return o.Value == read.Value
	case o.Name == "ExecStart" && (Program(o.Value) != Program(read.Value) || programAndTab.MatchString(read.Value)):
		return false
	}
	return slices.Equal(strings.Fields(o.Value), strings.Fields(strings.ReplaceAll(read.Value, "\\\n", " ")))
}

// maxLine is how many bytes of a line go-systemd is sure to read, with a backslash or a space at its end.
const maxLine = gosystemd.SYSTEMD_LINE_MAX - len("\\\n")

// rewrite writes each statement of a unit file on one line, as far as it fits.
func rewrite(data []byte) ([]byte, error) {
	var out bytes.Buffer
	for s, err := range statements(data) {
		switch {
		case err != nil:
			return nil, err
		case s.kind == header || s.kind == assignment:
			if s.Name == "ExecStart" {
				s.text = s.Name + "=" + programAndTab.ReplaceAllString(s.Value, "$1 ")
			}
			lines, err := fold(s.text)
			if err != nil {
				return nil, &contract.Mistake{Line: s.Line, Err: err}
			}
			out.WriteString(lines)
		case s.kind == remark || s.kind == sectionless:
			kept := s.text[:min(len(s.text), maxLine)]
			out.WriteString(strings.TrimRight(kept, `\`+whitespace) + "\n")
		}
	}
	return out.Bytes(), nil
}

// fold breaks a statement into lines that go-systemd reads. It puts each backslash in the place of a space, which is
// what systemd makes of it again.
func fold(text string) (string, error) {
	var out strings.Builder
	for len(text) > maxLine {
		at := maxLine
		for at > 0 && !canFold(text, at) {
			at--
		}
		if at == 0 {
			return "", fmt.Errorf("it has a word of more than %d bytes, which boxes of earlier releases can't read: put that "+
				"into a file of the bundle", maxLine)
		}
		out.WriteString(text[:at] + "\\\n")
		text = text[at+1:]
	}
	if strings.HasSuffix(text, `\`) {
		text += " " // so that no reader takes it for continued
	}
	return out.String() + text + "\n", nil
}

func canFold(text string, at int) bool {
	rest := text[at+1:]
	return text[at] == ' ' && !endsInEscape(text[:at]) && !isComment(rest) &&
		!strings.HasPrefix(rest, plaintext.ByteOrderMark)
}
