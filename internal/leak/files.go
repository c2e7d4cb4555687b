package leak

import (
	"regexp"

	"sluice/internal/plaintext"
)

// A file is judged more strictly than an argument: a wrong guess keeps it out of a bundle.

const (
	lineEnds     = `(?:\s|\\[rn])+` // also in a JSON string
	armourHeader = `[A-Za-z-]+: (?:[^\n\\]|\\[^n])*`
)

var (
	// Keys in PEM and OpenPGP's armour, of age and of minisign, and S3 credentials. Programs that only read keys have the
	// first line, too, but nothing after it.
	keyInFile = regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY(?: BLOCK)?-----` + lineEnds +
		`(?:` + armourHeader + lineEnds + `)*[A-Za-z0-9+/]{32}|` +
		`(?m:^AGE-SECRET-KEY-[A-Z0-9-]{32}|^untrusted comment: .*secret key)|` +
		`(?i:aws_secret_access_key)["']?[ \t]*[=:][ \t"']*[A-Za-z0-9+/]{16}`)
	deploymentInFile = regexp.MustCompile(`"enrolment\\?"\s*:\s*\\?"[A-Za-z0-9+/]{16}`)
)

// HasKey reports whether a file has a private key or S3 credentials.
func HasKey(data []byte) bool { return keyInFile.Match(plaintext.Clean(data)) }

// HasEnrolment reports whether a file has what makes a machine a box: a deployment file, or an invitation.
func HasEnrolment(data []byte) bool {
	data = plaintext.Clean(data)
	return deploymentInFile.Match(data) || invitationForm.Match(data)
}
