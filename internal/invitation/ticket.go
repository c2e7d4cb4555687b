// Package invitation lets a machine join a deployment with one string. ticket.go has that string, and redeem.go what a
// door does with it, or the machine itself if it writes to the store.
package invitation

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"sluice/internal/contract"
)

// A Ticket is what the operator hands to a machine. It holds no secret of the fleet.
type Ticket struct {
	Key        ed25519.PrivateKey
	Deployment Tag    // so that a box of another one can tell, without asking a stranger's door
	Terms      Pin    // which pin the deployment
	Authority  Pin    // the certificate that vouches for the door; zero: one that the machine knows
	Store      string // as boxes see it
}

// A Pin is the beginning of a digest. Nobody can find other bytes for 160 bits of it.
type Pin [20]byte

// PinOf returns the pin of a digest; zero for none.
func PinOf(digest contract.Digest) (pin Pin) {
	raw, _ := hex.DecodeString(string(digest)) // a Digest is hex
	copy(pin[:], raw)
	return pin
}

// Holds reports whether data is what is pinned.
func (p Pin) Holds(data []byte) bool { return p == PinOf(contract.Sum(data)) }

// A Tag is the beginning of a digest that catches mistakes, and no attack.
type Tag [4]byte

// TagOf returns the tag of some bytes.
func TagOf(data []byte) Tag {
	pin := PinOf(contract.Sum(data))
	return Tag(pin[:])
}

// ID identifies the invitation.
func (t Ticket) ID() contract.Digest { return contract.Sum(t.Key.Public().(ed25519.PublicKey)) }

// The text of a ticket is Prefix, and then in base32: format, seed, tag, the two pins, the store, and the tag of all
// that. It is one word for a terminal, and safe in a shell and in YAML.
const (
	Prefix    = "sluice-invite-"
	format    = 1
	leastSize = 1 + ed25519.SeedSize + 2*len(Pin{}) + 2*len(Tag{})

	// MaxText is in bytes: a terminal takes no longer line (termios(3)).
	MaxText = 4095
)

const alphabet = "abcdefghijklmnopqrstuvwxyz234567"

var encoding = base32.NewEncoding(alphabet).WithPadding(base32.NoPadding)

// Text returns the string that the operator hands over. It is a secret, so this is no String method.
func (t Ticket) Text() string {
	data := slices.Concat([]byte{format}, t.Key.Seed(), t.Deployment[:], t.Terms[:], t.Authority[:], []byte(t.Store))
	checksum := TagOf(data)
	return Prefix + encoding.EncodeToString(append(data, checksum[:]...))
}

// Why a text is no ticket. None repeats the text.
var (
	ErrNoTicket = errors.New("this is no invitation: one begins with " + Prefix)
	ErrDamaged  = errors.New("this invitation is cut short or mistyped: copy all of it again")
	ErrNewer    = errors.New("this invitation was made by a newer sluice: upgrade this one")
)

// Parse reads a ticket as it comes out of a mail or a chat: in quotes, wrapped over lines, in capitals, or among other
// words.
func Parse(text string) (Ticket, error) {
	_, rest, found := strings.Cut(strings.ToLower(text), Prefix)
	if !found {
		return Ticket{}, ErrNoTicket
	}
	body := ""
	for word := range strings.FieldsFuncSeq(rest, func(c rune) bool { return !strings.ContainsRune(alphabet, c) }) {
		if body += word; len(body) > MaxText {
			break
		}
		if t, err := decode(body); !errors.Is(err, ErrDamaged) { // its checksum says where it ends
			return t, err
		}
	}
	return Ticket{}, ErrDamaged
}

func decode(body string) (Ticket, error) {
	data, err := encoding.DecodeString(body)
	if err != nil || len(data) < leastSize {
		return Ticket{}, ErrDamaged
	}
	end := len(data) - len(Tag{})
	data, checksum := data[:end], Tag(data[end:])
	if checksum != TagOf(data) {
		return Ticket{}, ErrDamaged
	}
	if data[0] != format {
		return Ticket{}, ErrNewer
	}
	rest := bytes.NewBuffer(data[1:])
	var t Ticket
	t.Key = ed25519.NewKeyFromSeed(rest.Next(ed25519.SeedSize))
	t.Deployment = Tag(rest.Next(len(Tag{})))
	t.Terms = Pin(rest.Next(len(Pin{})))
	t.Authority = Pin(rest.Next(len(Pin{})))
	t.Store = rest.String()
	return t, nil
}
