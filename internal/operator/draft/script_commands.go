package draft

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// How the commands in the scripts of a package name accounts and modes.

var (
	addsUser = regexp.MustCompile(`\b(?:adduser|useradd)[ \t]([^\n;&|<>#]*)`)
	// describesUser matches up to the description of an account, which without its quotes is any number of words.
	describesUser = regexp.MustCompile(`(\b(?:adduser|useradd)\b[^\n;&|]*?)\s(?:--gecos|--comment|-c)[ =]+` +
		`(?:"[^"\n]*"|'[^'\n]*')`)
	// takesValue matches the options of adduser(8) and useradd(8) that the next word belongs to.
	takesValue = regexp.MustCompile(`^(-[lmMNorU]*[bcdefgGkKpPRsuZ]|--(base-dir|comment|conf|expiredate|gecos|groups|` +
		`(first|last)?[gu]id|home(-dir)?|inactive|ingroup|key|password|prefix|root|selinux-user|shell|skel))$`)
	// noOperand matches an option, a variable that may hold one, and what is left of 2>/dev/null.
	noOperand = regexp.MustCompile(`^([-$]|[12]$)`)
	forSystem = regexp.MustCompile(`^(--system$|-[lmMNoU]*r)`)

	setsMode = regexp.MustCompile(`\b(?:chmod\s+(?:-\S+\s+)*|(?:install|mkdir)\s(?:[^\n;&|<>]*\s)?(?:-m\s*|--mode[ =]))` +
		`(\S+)[ \t]+([^\n;&|<>]*)`)
	modeClause = regexp.MustCompile(`^([ugoa]*)([-+=])([rwxXst]*)$`)
)

// accounts returns the system accounts that the scripts make; "" for one whose name is not plain.
func (s *scripts) accounts() (names []string) {
	if s == nil {
		return nil
	}
	for _, command := range addsUser.FindAllStringSubmatch(s.text, -1) {
		words := strings.Fields(command[1])
		if !slices.ContainsFunc(words, forSystem.MatchString) {
			continue
		}
		var operands []string
		for i, word := range words {
			if isValue := i > 0 && takesValue.MatchString(words[i-1]); !isValue && !noOperand.MatchString(word) {
				operands = append(operands, word)
			}
		}
		if len(operands) != 1 || !userName.MatchString(operands[0]) {
			operands = []string{""}
		}
		names = append(names, operands[0])
	}
	return names
}

// usualMode is that of a folder of which nobody says anything.
const usualMode = 0o755

// mode returns the permissions that the scripts leave a folder with.
func (s *scripts) mode(folder string) uint64 {
	mode := uint64(usualMode)
	if s == nil {
		return mode
	}
	for _, command := range setsMode.FindAllStringSubmatch(s.text, -1) {
		if slices.ContainsFunc(strings.Fields(command[2]), func(at string) bool { return path.Clean(at) == folder }) {
			mode = changeMode(mode, command[1])
		}
	}
	return mode
}

// changeMode applies a mode of chmod(1), in digits or letters, to that of a folder.
func changeMode(mode uint64, change string) uint64 {
	if octal, err := strconv.ParseUint(change, 8, 12); err == nil {
		return octal
	}
	bits := map[rune]uint64{'u': 0o700, 'g': 0o070, 'o': 0o007, 'a': 0o777, 'r': 0o444, 'w': 0o222, 'x': 0o111, 'X': 0o111}
	all := func(letters string) (sum uint64) {
		for _, letter := range letters {
			sum |= bits[letter]
		}
		return sum
	}
	for clause := range strings.SplitSeq(change, ",") {
		parts := modeClause.FindStringSubmatch(clause)
		if parts == nil {
			continue
		}
		whose := all(parts[1])
		if whose == 0 {
			whose = usualMode // what the umask leaves
		}
		switch rights := whose & all(parts[3]); parts[2] {
		case "+":
			mode |= rights
		case "-":
			mode &^= rights
		default:
			mode = mode&^whose | rights
		}
	}
	return mode
}
