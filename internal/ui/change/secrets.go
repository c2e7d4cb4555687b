package change

import (
	"strings"

	"sluice/internal/contract"
)

// WithoutSecretIDs replaces what stands for a secret in a setup: on a page it would be taken for the secret.
func WithoutSecretIDs(line string) string {
	words, stands := strings.Split(line, " "), "(a secret)"
	for i, word := range words {
		if contract.SecretOf(word) != "" {
			words[i] = stands
			stands = "(another secret)"
		}
	}
	return strings.Join(words, " ")
}
