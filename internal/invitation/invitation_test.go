package invitation

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/test/signed"
)

var ticket = Ticket{Key: signed.Key("invitation"), Deployment: TagOf([]byte("id")),
	Terms:     PinOf(contract.Sum([]byte("terms"))),
	Authority: PinOf(contract.Sum([]byte("authority"))), Store: "https://door.example.com:8443"}

func TestATicketAsPeoplePassItOn(t *testing.T) {
	text := ticket.Text()
	for name, passed := range map[string]string{"as it is": text, "with a line end": text + "\r\n",
		"wrapped": text[:72] + "\n  " + text[72:], "in quotes": ` "` + text + `"`, "in capitals": strings.ToUpper(text),
		"in a mail": "> Here you go: “" + text[:60] + "\n> " + text[60:] + "”.\n> Thanks",
		"as JSON":   `{"invitation": "` + text + `", "kind": "stable"}`} {
		if got, err := Parse(passed); err != nil || !reflect.DeepEqual(got, ticket) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestADamagedTicket(t *testing.T) {
	text := ticket.Text()
	for at := len(Prefix); at < len(text)-1; at++ { // some bits of the last character are padding
		mistyped := text[:at] + map[bool]string{true: "b", false: "a"}[text[at] == 'a'] + text[at+1:]
		for _, damaged := range []string{text[:at], text[:at] + text[at+1:], mistyped} {
			if _, err := Parse(damaged); !errors.Is(err, ErrDamaged) {
				t.Fatalf("%s: %v", damaged, err)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(ticket.Text())
	f.Add(Prefix)
	f.Fuzz(func(t *testing.T, text string) {
		read, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(read.Text()); err != nil || !reflect.DeepEqual(again, read) {
			t.Errorf("%q: %v", text, err)
		}
	})
}

// A host has a store, and an invitation to it.
type host struct {
	*testing.T
	contract.Invitation
	store store.Store
}

func newHost(t *testing.T, uses int) *host {
	s, err := store.Open("file://" + t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return &host{t, contract.Invitation{Terms: contract.Terms{Deployment: contract.NewDeploymentID(), Name: "shop",
		Uses: uses, Key: ticket.Key.Public().(ed25519.PublicKey), ExpiresAt: contract.At(time.Now().Add(time.Hour))}}, s}
}

// enrolment is that of a machine, which has its own keys and token.
func (h *host) enrolment(label contract.Label, machine string) contract.Enrolment {
	public := signed.Key(contract.Label(machine)).Public().(ed25519.PublicKey)
	return contract.Enrolment{Envelope: contract.One, Deployment: h.Terms.Deployment, PromotedAt: contract.At(time.Now()),
		Payload: contract.EnrolmentPayload{Label: label, BoxKeys: contract.BoxKeys{Heartbeat: public, Secrets: public},
			Token: contract.Sum([]byte(machine))}}
}

func (h *host) redeem(e contract.Enrolment, key ed25519.PrivateKey) error {
	_, err := Redeem(h.Context(), h.store, h.Invitation, trust.Sign(contract.EnrolmentLadder, e.Encode(), key).Encode(),
		time.Now())
	return err
}

func (h *host) comes(label contract.Label, machine string) error {
	return h.redeem(h.enrolment(label, machine), ticket.Key)
}

func TestRedeem(t *testing.T) {
	expire := func(h *host) { h.Terms.ExpiresAt = contract.At(time.Now().Add(-time.Second)) }
	for name, row := range map[string]struct {
		uses int
		then func(h *host) error // after machine a has come as shop
		want error
	}{
		"the same again":       {0, func(h *host) error { return h.comes("shop", "a") }, nil},
		"the same, expired":    {0, func(h *host) error { expire(h); return h.comes("shop", "a") }, nil},
		"the same of many":     {1, func(h *host) error { return h.comes("shop", "a") }, nil},
		"another machine":      {0, func(h *host) error { return h.comes("shop", "b") }, Used},
		"another name":         {0, func(h *host) error { return h.comes("till", "b") }, Forged},
		"another key":          {2, func(h *host) error { return h.redeem(h.enrolment("b", "b"), signed.Key("b")) }, Forged},
		"a second of many":     {2, func(h *host) error { return h.comes("till", "b") }, nil},
		"one too many":         {1, func(h *host) error { return h.comes("till", "b") }, Used},
		"a name that is taken": {2, func(h *host) error { return h.comes("shop", "b") }, NameTaken},
		"too late":             {2, func(h *host) error { expire(h); return h.comes("till", "b") }, Expired},
		"withdrawn": {0, func(h *host) error {
			h.Ended = contract.InvitationWithdrawn
			return h.comes("shop", "a")
		}, Withdrawn},
		"used, and its box is gone": {0, func(h *host) error {
			h.Ended = contract.InvitationUsed
			return errors.Join(h.store.Delete(h.Context(), contract.EnrolmentKey("shop")), h.comes("shop", "b"))
		}, Used},
		"the box's keys with another token": {0, func(h *host) error {
			e := h.enrolment("shop", "a")
			e.Payload.Token = contract.Sum([]byte("thief"))
			return h.redeem(e, ticket.Key)
		}, Used},
		"another deployment": {2, func(h *host) error {
			e := h.enrolment("till", "b")
			e.Deployment = contract.NewDeploymentID()
			return h.redeem(e, ticket.Key)
		}, Forged},
		"cut after its use was taken": {1, func(h *host) error {
			return errors.Join(h.store.Delete(h.Context(), contract.EnrolmentKey("shop")), h.comes("shop", "a"))
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t, row.uses)
			if err := h.comes("shop", "a"); err != nil {
				t.Fatal(err)
			}
			if err := row.then(h); !errors.Is(err, row.want) {
				t.Errorf("%v, want %v", err, row.want)
			}
			tries, _ := h.store.List(t.Context(), contract.TriesPrefix)
			if (len(tries) == 1) != (row.want == Used) {
				t.Errorf("the operator sees %q", tries)
			}
		})
	}
}

func TestMachinesThatComeAtOnce(t *testing.T) {
	for _, uses := range []int{0, 1, 7} {
		h := newHost(t, uses)
		errs := make([]error, 16)
		var all sync.WaitGroup
		for i := range errs {
			machine := fmt.Sprint("box-", i)
			label := map[bool]contract.Label{true: contract.Label(machine), false: "shop"}[uses > 0]
			all.Go(func() { errs[i] = h.comes(label, machine) })
		}
		all.Wait()
		got := map[error]int{}
		for _, err := range errs {
			got[err]++
		}
		enrolled, _ := h.store.List(t.Context(), contract.EnrolmentPrefix)
		counted, err := CountUses(t.Context(), h.store, h.Terms)
		if want := max(uses, 1); got[nil] != want || got[Used] != len(errs)-want || len(enrolled) != want ||
			counted != uses || err != nil {
			t.Errorf("%d uses: %v, %q, %d counted, %v", uses, got, enrolled, counted, err)
		}
	}
}
