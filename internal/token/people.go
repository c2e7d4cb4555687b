package token

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"strings"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// This file has what only the users of a console have: renewals, and entries for those who use single sign-on. Such an
// entry is that of a token which nobody was told, so it is listed and revoked like any other.

const (
	maxOwn = 16 // valid tokens of one user, who has renewed again and again
	// keepEnded is how long an entry stays after its end. A console stops the commands of one that is gone.
	keepEnded = 30 * 24 * time.Hour
)

// Why a token is not renewed, or somebody is not signed in.
var (
	ErrOtherRole = errors.New("you have no valid token with this role, and a renewal can't change a role")
	ErrTooMany   = fmt.Errorf("you have %d valid tokens already: another owner can replace them by one, or you on the "+
		"console's machine", maxOwn)
	ErrNameTaken = errors.New("a token has the same name")
)

// Renew makes another token for a user, with the rights of those they have. These stay valid until their own end: the
// user may never get the new one.
func Renew(ctx context.Context, s store.Store, whose contract.Token) (string, error) {
	token := newText()
	var refusal error
	err := edit(ctx, s, Key, func(t *contract.Tokens) {
		valid, renewed := 0, whose
		for _, old := range t.Tokens {
			if old.Label == whose.Label && old.Role == whose.Role && old.Until.After(whose.At.Time) && !ByProvider(old) {
				valid++
				renewed.Only = old.Only
				renewed.By = old.By
			}
		}
		switch {
		case valid == 0:
			refusal = ErrOtherRole
		case valid >= maxOwn:
			refusal = ErrTooMany
		default:
			refusal = nil
			dropEnded(t, whose.At, func(old contract.Token) bool { return old.Label == whose.Label })
			t.Tokens[Hash(token)] = renewed
		}
	})
	if err := cmp.Or(err, refusal); err != nil {
		return "", err
	}
	return token, nil
}

// dropEnded removes some of the entries that have ended long ago.
func dropEnded(t *contract.Tokens, now contract.Time, among func(contract.Token) bool) {
	maps.DeleteFunc(t.Tokens, func(_ contract.Digest, old contract.Token) bool {
		return among(old) && now.Sub(old.Until.Time) > keepEnded
	})
}

// Provider stands for whoever has granted access, in the entry of somebody who uses single sign-on.
const Provider contract.Label = "single-sign-on"

// ByProvider reports whether an entry is that of somebody who uses single sign-on, and has no token.
func ByProvider(t contract.Token) bool { return t.By == Provider && IsAddressName(t.Label) }

// SignIn notes that a provider has vouched for somebody, and returns the key of their entry. The key stays the same
// until the entry is revoked, and never comes back: so a new sign-in revives no browser of before.
func SignIn(ctx context.Context, s store.Store, whose contract.Token) (contract.Digest, error) {
	whose.By = Provider
	var key contract.Digest
	var refusal error
	err := edit(ctx, s, Key, func(t *contract.Tokens) {
		key = Hash(newText())
		refusal = nil
		for hash, old := range t.Tokens {
			if old.Label != whose.Label {
				continue
			}
			if !ByProvider(old) {
				refusal = ErrNameTaken
				return
			}
			key = hash
		}
		dropEnded(t, whose.At, ByProvider)
		t.Tokens[key] = whose
	})
	return key, cmp.Or(err, refusal)
}

const (
	atSign   = ".at." // a label has no @
	hashSign = "--"   // before the hash of an address that a label can't spell
	maxPart  = 20     // bytes of each half of such an address
	hashSize = 16     // hex digits
)

var notInLabel = regexp.MustCompile(`^[^a-z0-9]|[^a-z0-9.-]`)

// AddressName returns the name of whoever has an e-mail address: ann.at.example.com. No two addresses have the same.
func AddressName(address string) contract.Label {
	user, domain, _ := strings.Cut(address, "@")
	name := user + atSign + domain
	label, err := contract.Parse[contract.Label](name)
	if err == nil && strings.Index(name, atSign) == strings.LastIndex(name, atSign) && !strings.Contains(name, hashSign) {
		return label
	}
	spell := func(part string) string {
		part = cmp.Or(notInLabel.ReplaceAllString(part, "x"), "x")
		return part[:min(len(part), maxPart)]
	}
	return contract.Label(spell(user) + atSign + spell(domain) + hashSign + string(Hash(address)[:hashSize]))
}

// IsAddressName reports whether a name looks like one that AddressName makes.
func IsAddressName(name contract.Label) bool { return strings.Contains(string(name), atSign) }
