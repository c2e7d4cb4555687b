package config

import (
	"errors"
	"fmt"
	"iter"
	"regexp"
	"strconv"
	"strings"

	"sluice/internal/plaintext"
)

// A setting is a line of the form KEY=VALUE.
type setting struct {
	line       int
	key, value string
}

// settings yields each line of a configuration file that is no comment, with what is wrong in its form.
func settings(data []byte) iter.Seq2[setting, error] {
	return func(yield func(setting, error) bool) {
		number := 0
		for line := range strings.Lines(string(plaintext.Clean(data))) {
			number++
			line = strings.TrimSpace(line)
			if line == "" || line[0] == '#' || line[0] == ';' {
				continue
			}
			key, value, err := parseSetting(line)
			if !yield(setting{number, key, value}, err) {
				return
			}
		}
	}
}

func parseSetting(line string) (key, value string, _ error) {
	key, text, assigns := strings.Cut(line, "=")
	key = strings.TrimSpace(strings.TrimPrefix(key, "export "))
	if !assigns || key == "" {
		return "", "", fmt.Errorf("%q must be %s_KEY=VALUE", line, EnvPrefix)
	}
	value, err := parseValue(text)
	if err != nil {
		return "", "", fmt.Errorf("%s: %w", key, err)
	}
	return key, value, nil
}

var (
	// comment matches one at the end of a line. As in a shell, # within a word is a part of it.
	comment = regexp.MustCompile(`[\s\p{Zs}][#;].*`)
	// quoted matches a value in quotes, and nothing behind it but a comment.
	quoted = regexp.MustCompile(`^("(?:\\.|[^"\\])*"|'[^']*'|` + "`[^`]*`" + `)[\s\p{Zs}]*(?:[#;].*)?$`)
)

// parseValue reads what follows the equals sign. Between double quotes, a backslash begins an escape of Go.
func parseValue(text string) (string, error) {
	m := quoted.FindStringSubmatch(strings.TrimSpace(text))
	if m != nil && m[1][0] != '"' {
		return m[1][1 : len(m[1])-1], nil
	}
	if m != nil {
		value, err := strconv.Unquote(m[1])
		if err != nil {
			return "", errors.New(`between double quotes, a backslash must be written as \\`)
		}
		return value, nil
	}
	value := strings.TrimSpace(comment.ReplaceAllString(text, ""))
	switch {
	case value == "":
		return "", errors.New("it has no value: give one, or remove the line")
	case strings.IndexAny(value, `"'`) == 0:
		return "", errors.New("the quote that begins its value must also end it")
	case strings.IndexAny(value, "“”„‘’«") == 0:
		return "", errors.New(`its value is in typographic quotes: type " in their place`)
	}
	return value, nil
}

// Lookup returns the last value that a configuration file gives a key, or "". Lines of another form don't count.
func Lookup(data []byte, key string) (value string) {
	for setting, err := range settings(data) {
		if err == nil && setting.key == key {
			value = setting.value
		}
	}
	return value
}

// Replace returns a configuration file in which a key has another value, or none if that is "". All other lines stay.
func Replace(data []byte, key, value string) []byte {
	var out []byte
	for line := range strings.Lines(string(plaintext.Clean(data))) {
		if found, _, _ := parseSetting(strings.TrimSpace(line)); found != key {
			out = append(out, strings.TrimSuffix(line, "\n")+"\n"...)
		}
	}
	if value == "" {
		return out
	}
	if read, _ := parseValue(value); read != value {
		value = strconv.Quote(value)
	}
	return fmt.Appendf(out, "%s=%s\n", key, value)
}
