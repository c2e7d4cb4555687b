package notify

import (
	"regexp"
	"slices"
	"strings"

	"sluice/internal/phrase"
)

// markup replaces what Slack, Discord, Teams and Markdown build mentions and links of. IDNA takes the last three
// characters for dots.
var markup = strings.NewReplacer("<", "‹", ">", "›", "[", "(", "]", ")", "@", "(at)", "。", ".", "．", ".", "｡", ".")

var (
	// sigil begins an entity such as &#64;, a link to a channel, or a hashtag.
	sigil = regexp.MustCompile(`[&#~]+`)
	// colon matches times and ports with their digits, and every other colon alone.
	colon = regexp.MustCompile(`[0-9]+(?::[0-9]+)+|:`)
	ipv4  = regexp.MustCompile(`[0-9]+(?:\.[0-9]+){3,}`)
	// suffix matches a dot and what could be a top-level domain behind it. None begins with a digit.
	suffix = regexp.MustCompile(`\.[^ .0-9"'),;:][^ ."'),;:]*`)
)

// harmlessSuffixes are frequent in reasons, and are no top-level domains.
var harmlessSuffixes = []string{".service", ".socket", ".timer", ".mount", ".conf", ".json"}

// defang makes one line of an untrusted text, in which a chat finds no mention and no link, not even a bare host name.
// It changes the text visibly and does not escape it: each chat has other escapes, and they drop invisible characters.
func defang(text string) string {
	text = markup.Replace(phrase.Plain(text))
	text = sigil.ReplaceAllString(text, "$0 ")
	text = colon.ReplaceAllStringFunc(text, func(match string) string {
		if match == ":" {
			return ": "
		}
		return match
	})
	text = suffix.ReplaceAllStringFunc(text, func(match string) string {
		if slices.Contains(harmlessSuffixes, match) {
			return match
		}
		return "(.)" + match[1:]
	})
	text = ipv4.ReplaceAllStringFunc(text, func(address string) string { return strings.ReplaceAll(address, ".", "(.)") })
	return strings.Join(strings.Fields(text), " ")
}
