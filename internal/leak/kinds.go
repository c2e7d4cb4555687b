package leak

import (
	"encoding/base64"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A Kind says what a text is taken for.
type Kind string

// The kinds, as a message names them.
const (
	PrivateKey  Kind = "a private key"
	Deployment  Kind = "a deployment file"
	Invitation  Kind = "an invitation"
	Credentials Kind = "S3 credentials"
	Contents    Kind = "the contents of a file"
	Token       Kind = "a token"
	Password    Kind = "a password"
	SecretURL   Kind = "a URL with a secret"
	Random      Kind = "a secret"
)

// IsFile reports whether such a text is what a file holds, so that the file's name was probably meant.
func (k Kind) IsFile() bool {
	return k == PrivateKey || k == Deployment || k == Credentials || k == Contents
}

// A finding is what is secret of a text.
type finding struct {
	kind Kind
	// guess: it may as well be a name or an ordinary value, which a result must show.
	guess bool
	// words are hidden where they stand whole, or are cut off. Their parts may be in any message.
	words []string
	// random are hidden also in part: a message may have split them, or cleaned them as a path.
	random []string
}

// The forms hold also where a CI system has flattened the lines, escaped them, or a shell has eaten the quotes.
var (
	// PEM; the beginning of an Ed25519 key (RFC 8410) and of one of OpenSSH without it; age; minisign.
	keyForm = regexp.MustCompile(`BEGIN[ A-Z]*PRIVATE ?KEY|MC4CAQAwBQYDK2Vw|b3BlbnNzaC1rZXkt|AGE-SECRET-KEY-1|` +
		`untrusted comment:.* secret key`)
	deploymentForm  = regexp.MustCompile(`enrolment[\\"]*\s*:[\s\\"]*([A-Za-z0-9+/]{16,})`)
	invitationForm  = regexp.MustCompile(`sluice-invite-([a-z2-7]{100,})`)
	credentialsForm = regexp.MustCompile(`(?i)(?:secret_?(?:access_?)?key|session_?token)[\\"]*\s*[=:][\s\\"']*` +
		`([^\s\\"',&]+)`)
	tokenForm = regexp.MustCompile(`^[A-Za-z0-9_-]{42}[AEIMQUYcgkosw048]$`) // 32 bytes in base64

	// A password that is not escaped may have any character, so it ends at the last @. Digits and a slash are a port.
	userForm   = regexp.MustCompile(`[a-z0-9]://([^\s/:@]*:(?:\d*[^\s\d/]\S*|\d+)?|[^\s/:@]+)@`)
	queryForm  = regexp.MustCompile(`(?i)[?&][a-z_-]*(?:token|secret|key|password|sig|signature|auth)=([^\s&]{6,})`)
	digestForm = regexp.MustCompile(`@sha(?:256|512):[0-9a-f]{12,}`) // of an image, whose name is no user
	// Who knows such an address can post there: Slack, Discord, Teams, ntfy, Telegram and their like.
	hookForm = regexp.MustCompile(`https?://(?:(?:[^\s/]*[.-])?(?:(?:web)?hooks?|ntfy)(?:[.:-][^\s/]*)?|` +
		`[^\s/]+(?:/api(?:/v\d+)?)?/webhook[a-z0-9]*|api\.telegram\.org)/(\S{6,})`)
	// Deeper in a path, that word may name a project. Then it takes something like an id.
	deepHookForm = regexp.MustCompile(`https?://\S*?/webhook[a-z0-9]*/(\S*[A-Za-z0-9]{12}\S*)`)
	// How the drivers of PostgreSQL, ODBC and MySQL name a database.
	dsnForm = regexp.MustCompile(`(?i)((?:\bpassword|;\s*pwd)\s*=\s*(?:'[^']+'|[^\s;]+)|` +
		`[^\s:@/]*:\S+@(?:tcp[46]?|unix)\()`)

	assignmentForm = regexp.MustCompile(`(?s)^[a-z][a-z0-9-]*\.([A-Za-z0-9_]+)=(.*)`)
	bareNameForm   = regexp.MustCompile(`^[a-z][a-z0-9-]*\.[A-Z][A-Z0-9_]*=?$`)
	passwordName   = regexp.MustCompile(`(?i)(?:pass|passwd|password|secret|token|api_?key)$`)

	base64Run = regexp.MustCompile(`[A-Za-z0-9+/_-]{16,}`)
)

// Lengths of secrets, in bytes.
const (
	minPassword = 6  // a shorter one is in any text
	minRandom   = 32 // of a text that nothing but its letters give away
)

// classify returns what is secret of one argument or variable. Its kind is "" if nothing is.
func classify(text string) finding {
	text = strings.TrimSpace(text)
	if m := assignmentForm.FindStringSubmatch(text); m != nil {
		found := classifyNamed(m[1], m[2])
		found.guess = true // whoever sets a plain value means it to be seen
		return found
	}
	if found := classifyPlain(text); found.kind != "" {
		return found
	}
	if found := classifyEncoded(text); found.kind != "" {
		return found
	}
	word := strings.Trim(text, `"',=`)
	switch {
	case strings.Contains(text, "\n"):
		return finding{kind: Contents, guess: true, words: longLines(text), random: randomRuns(text)}
	case dsnForm.MatchString(text):
		secrets := submatches(dsnForm, text)
		return finding{kind: Password, words: secrets, random: randomRuns(strings.Join(secrets, " "))}
	case len(word) < minRandom || base64Run.FindString(word) != word || !isMixed(word) || beginsWithFile(word):
		return finding{}
	case tokenForm.MatchString(word):
		return finding{kind: Token, random: []string{word}}
	case looksRandom(word):
		return finding{kind: Random, guess: true, random: []string{word}}
	}
	return finding{}
}

// classifyNamed is classify for a value whose name may say that it is a secret.
func classifyNamed(name, value string) finding {
	found := classify(value)
	if found.kind == "" && passwordName.MatchString(name) && len(value) >= minPassword {
		return finding{kind: Password, guess: true, words: []string{value}}
	}
	return found
}

// classifyPlain knows the secrets that say what they are.
func classifyPlain(text string) finding {
	if keyForm.MatchString(text) {
		return finding{kind: PrivateKey, random: base64Run.FindAllString(text, -1)}
	}
	if secrets := submatches(deploymentForm, text); secrets != nil {
		return finding{kind: Deployment, random: secrets}
	}
	if secrets := submatches(invitationForm, text); secrets != nil {
		return finding{kind: Invitation, random: secrets}
	}
	secrets := slices.Concat(submatches(queryForm, text), submatches(hookForm, text), submatches(deepHookForm, text))
	for _, user := range submatches(userForm, digestForm.ReplaceAllString(text, "")) {
		secrets = append(secrets, user+"@")
		// net/url takes what stands before a slash for a port, and quotes it.
		if _, password, has := strings.Cut(user, ":"); has {
			secrets = append(secrets, ":"+strings.SplitN(password, "/", 2)[0]+`"`, password+"@")
		}
	}
	if len(secrets) > 0 {
		return finding{kind: SecretURL, words: secrets, random: randomRuns(strings.Join(secrets, " "))}
	}
	if secrets := submatches(credentialsForm, text); secrets != nil {
		return finding{kind: Credentials, words: secrets, random: randomRuns(strings.Join(secrets, " "))}
	}
	return finding{}
}

// classifyEncoded knows those of classifyPlain and tokens in base64, with or without its line breaks.
func classifyEncoded(text string) finding {
	standard := strings.NewReplacer("-", "+", "_", "/", "=", "", `\n`, "").Replace(text)
	data, err := base64.RawStdEncoding.DecodeString(strings.Join(strings.Fields(standard), ""))
	if err != nil || !utf8.Valid(data) {
		return finding{}
	}
	found := classifyPlain(string(data))
	if tokenForm.MatchString(strings.TrimSpace(string(data))) {
		found.kind = Token
	}
	return finding{kind: found.kind, random: base64Run.FindAllString(text, -1)}
}

func submatches(form *regexp.Regexp, text string) (found []string) {
	for _, m := range form.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func longLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); len(line) >= minPassword {
			lines = append(lines, line)
		}
	}
	return lines
}

func randomRuns(text string) (runs []string) {
	for _, run := range base64Run.FindAllString(text, -1) {
		if looksRandom(run) {
			runs = append(runs, run)
		}
	}
	return runs
}

func isMixed(word string) bool {
	return strings.ContainsFunc(word, unicode.IsUpper) && strings.ContainsFunc(word, unicode.IsLower)
}

// looksRandom reports whether a word changes between capitals, small letters and digits more often than names do. In
// random base64, two of three neighbours differ so.
func looksRandom(word string) bool {
	changes := 0
	for i := 1; i < len(word); i++ {
		this, last := rune(word[i]), rune(word[i-1])
		if unicode.IsUpper(this) != unicode.IsUpper(last) || unicode.IsDigit(this) != unicode.IsDigit(last) {
			changes++
		}
	}
	return 5*changes >= 2*len(word)
}

// beginsWithFile reports whether a word is a path whose first name exists. Temporary folders have random names, too.
func beginsWithFile(word string) bool {
	if end := strings.IndexByte(word[1:], '/'); end >= 0 {
		word = word[:1+end]
	}
	_, err := os.Lstat(word)
	return err == nil
}
