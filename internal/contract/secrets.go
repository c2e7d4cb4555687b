package contract

import (
	"crypto/rand"
	"regexp"
	"slices"
	"strings"
)

// Limits of secrets.
const (
	MaxSecret = 16 << 10 // bytes of a secret
	// MaxSealed is in bytes: encrypted, a secret has about 133 more for each box that may read it.
	MaxSealed = 4 << 20
	// MaxSetupRelease is in bytes: a release of component box, with all its secrets.
	MaxSetupRelease = 64 << 20
)

// A SecretID names one secret. It is random: a digest of a password could be guessed from.
type SecretID string

// NewSecretID returns an id that no other secret has.
func NewSecretID() SecretID { return SecretID(rand.Text()) }

// secretMark begins the value of a secret in a setup, and no other value.
const secretMark = "secret:"

var secretForm = regexp.MustCompile(`^` + secretMark + `[A-Z2-7]{26}$`)

// Value is how a setup names a secret.
func (id SecretID) Value() string { return secretMark + string(id) }

// File is where a release of component box has a secret, encrypted.
func (id SecretID) File() string { return "secrets/" + string(id) + ".age" }

// SecretOf returns the secret that a value of a setup names; "" if it is a plain value.
func SecretOf(value string) SecretID {
	if !secretForm.MatchString(value) {
		return ""
	}
	return SecretID(strings.TrimPrefix(value, secretMark))
}

// Secrets returns the secrets that a setup names, sorted.
func (s Setup) Secrets() []SecretID {
	var out []SecretID
	for _, section := range s {
		for _, value := range section {
			if id := SecretOf(value); id != "" {
				out = append(out, id)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
