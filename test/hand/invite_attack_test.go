package hand

import (
	"crypto/ed25519"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/invitation"
	"sluice/internal/layout"
	"sluice/internal/operator/verb"
	"sluice/internal/outcome"
	"sluice/internal/secret"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
	"sluice/test/golden"
	"sluice/test/signed"
)

// An intruder wants a box of his own to be accepted. Whoever has the door can write all that its credentials allow, so
// he is given the whole store.
type intruder struct {
	*world
	key                      ed25519.PrivateKey // his own
	used, withdrawn, forMany invitation.Ticket
	once                     map[string][]byte // the lists, from when all invitations were open
	ahead                    time.Duration     // of his clock
	token                    [token.Size]byte
}

func (i *intruder) keys() contract.BoxKeys {
	own, err := contract.Spoken.DecodeEnrolment(mustPayload(i.world,
		i.signs(contract.Heartbeat{Label: "intruder"})[contract.EnrolmentKey("intruder")]))
	i.must(err)
	return own.Payload.BoxKeys
}

func (i *intruder) enrolment(label contract.Label, key ed25519.PrivateKey) []byte {
	said := contract.Enrolment{Envelope: contract.One, Deployment: i.op.Trust.Document.Deployment,
		PromotedAt: contract.At(time.Now().Add(i.ahead)), Payload: contract.EnrolmentPayload{Label: label, BoxKeys: i.keys(),
			Token: token.Hash(token.Text(i.token))}}
	return trust.Sign(contract.EnrolmentLadder, said.Encode(), key).Encode()
}

func (i *intruder) claims(label contract.Label, key ed25519.PrivateKey) {
	i.put(contract.EnrolmentKey(label), i.enrolment(label, key))
}

// edits changes the list of invitations, and leaves it the signatures that it has, or gives it his.
func (i *intruder) edits(resign bool, change func(terms *contract.Terms)) {
	e, err := contract.Spoken.DecodeEnvelope(i.raw(contract.InvitationsKey))
	i.must(err)
	list, err := contract.Spoken.DecodeInvitations(e.Payload)
	i.must(err)
	for _, old := range slices.Collect(maps.Values(list.Payload.Invitations)) {
		if old.Terms.Name == "open" {
			delete(list.Payload.Invitations, old.Terms.ID())
			change(&old.Terms)
			list.Payload.Invitations[old.Terms.ID()] = old
		}
	}
	if e.Payload = list.Encode(); resign {
		e = trust.Sign(contract.InvitationsLadder, e.Payload, i.key)
	}
	i.put(contract.InvitationsKey, e.Encode())
}

func (i *intruder) putsOldListsBack() {
	i.put(contract.InvitationsKey, i.once[contract.InvitationsKey])
	i.put(contract.BoxesKey, i.once[contract.BoxesKey])
}

func (w *world) ticket(args ...string) invitation.Ticket {
	ticket, err := invitation.Parse(w.invite(args...))
	w.must(err)
	return ticket
}

// Whoever holds the store or the door, and any invitation but an open one for one box, gets no box accepted and reads
// no secret.
func TestWhoGetsNoBoxAccepted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.withSecret()
	i := &intruder{world: w, key: signed.Key("intruder"), used: w.ticket("shop"), withdrawn: w.ticket("till"),
		forMany: w.ticket("lab", "-uses", "5"), once: map[string][]byte{}}
	w.invite("open")
	for _, key := range []string{contract.InvitationsKey, contract.BoxesKey} {
		i.once[key] = w.raw(key)
	}
	w.machine("shop").enrolls(i.used.Text())
	w.ok("sluice", "forget", "till", "-yes")
	w.invitations()
	takeOver := func(terms *contract.Terms) { terms.Key = public(i.key) }
	folders := map[string]string{w.bucket: filepath.Join(w.dir, "bucket-then"),
		homes(t): filepath.Join(w.dir, "home-then")}
	for folder, kept := range folders {
		copyTree(t, kept, folder)
	}
	for name, attack := range map[string]func(){
		"the name of an open invitation": func() { i.claims("open", i.key) },
		"with the deployment file": func() {
			i.claims("open",
				ed25519.NewKeyFromSeed(w.op.Home.Deployment.Enrolment))
		},
		"with the invitation of another":     func() { i.claims("open", i.used.Key) },
		"with an invitation for many":        func() { i.claims("open", i.forMany.Key); i.claims("lab", i.forMany.Key) },
		"a list that he has signed":          func() { i.edits(true, takeOver); i.claims("open", i.key) },
		"his key in the operator's list":     func() { i.edits(false, takeOver); i.claims("open", i.key) },
		"a used invitation":                  func() { i.claims("shop", i.used.Key) },
		"a used one, and the old lists":      func() { i.putsOldListsBack(); i.claims("shop", i.used.Key) },
		"a withdrawn one, and the old lists": func() { i.putsOldListsBack(); i.claims("till", i.withdrawn.Key) },
		"an open one, which he hides while its box is forgotten": func() {
			open := w.ticket("kiosk")
			w.machine("kiosk").enrolls(open.Text())
			list := w.raw(contract.InvitationsKey)
			w.must(w.store.Delete(t.Context(), contract.InvitationsKey))
			w.ok("sluice", "forget", "kiosk", "-yes")
			w.put(contract.InvitationsKey, list)
			i.claims("kiosk", open.Key)
		},
		"one that a colleague has withdrawn, and the old lists": func() {
			open := w.ticket("kiosk")
			list, boxes := w.raw(contract.InvitationsKey), w.raw(contract.BoxesKey)
			colleague := filepath.Join(w.t.TempDir(), "home")
			copyTree(t, colleague, homes(t))
			runAt(t, colleague, "sluice", "forget", "kiosk", "-yes")
			w.ok("sluice", "invite")
			w.put(contract.InvitationsKey, list)
			w.put(contract.BoxesKey, boxes)
			i.claims("kiosk", open.Key)
		},
		"one of a stolen key, which he hides while that is removed": func() {
			stolen, _ := w.keypair("stolen")
			w.trustIs([]string{w.own()}, nil, []string{"add", stolen + ".pub"})
			open := w.ticket("kiosk", "-key", stolen+".key")
			w.invite("other") // so the operator's key has signed the list
			w.must(w.store.Delete(t.Context(), contract.InvitationsKey))
			w.trustIs([]string{w.own()}, nil, []string{"remove", stolen + ".pub"})
			i.claims("kiosk", open.Key)
		},
		"a used one, after its box is forgotten": func() {
			w.ok("sluice", "forget", "shop", "-yes")
			i.putsOldListsBack()
			i.claims("shop", i.used.Key)
		},
	} {
		w.row(name, func(t *testing.T) {
			for folder, kept := range folders {
				w.must(os.RemoveAll(folder))
				copyTree(t, folder, kept)
			}
			attack()
			w.ok("sluice", "invite")
			w.ok("sluice", "set", "-again", "-yes")
			roster, err := later(w.op).Roster(t.Context())
			w.must(err)
			for label, box := range roster.Payload.Boxes {
				if box.Equal(i.keys()) {
					t.Errorf("he is accepted as %s", label)
				}
			}
			_, secrets, _, err := later(w.op).Setup(t.Context(), "stable")
			own, unusable := secret.Key(i.key.Seed())
			w.must(errors.Join(err, unusable))
			if _, err := secret.Open(slices.Collect(maps.Values(secrets))[0], own); err == nil {
				t.Error("he reads the secret")
			}
		})
	}
}

func TestAUsedInvitationOpensNoDoor(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := w.behindOwnDoor()
	i := &intruder{world: w, used: w.ticket("shop"), forMany: w.ticket("lab", "-uses", "1")}
	identity := store.IdentityIn(w.machine("shop").enrolls(i.used.Text()).root.Path(layout.Identity, ""))
	w.write("token", token.Text(i.token), 0o600)
	door := g.store(func(name string) string {
		return map[string]string{store.TokenFile: filepath.Join(w.dir, "token"), store.CAFile: identity(name)}[name]
	})
	isOpen := func(door store.Store) bool {
		_, err := door.Get(t.Context(), contract.SerialKey, contract.MaxRecord, "")
		return !errors.Is(err, store.ErrDenied)
	}
	getsIn := func(ticket invitation.Ticket, label contract.Label) bool {
		_, err := store.PutBytes(t.Context(), door, contract.InvitationKey(ticket.ID()), i.enrolment(label, ticket.Key),
			store.Condition{})
		return !errors.As(err, new(store.Refusal)) || isOpen(door)
	}
	for _, after := range [][]string{{"status"}, {"invite"}, {"forget", "shop", "-yes"}} {
		if w.ok("sluice", after...); getsIn(i.used, "shop") {
			t.Errorf("after %s", after)
		}
	}
	w.await("the door to turn the forgotten box away", func() bool { return !isOpen(g.store(identity)) })

	denied := w.ticket("till")
	w.ok("sluice", "token", "till", "-deny")
	if getsIn(denied, "till") || w.invitations()["till"].State != verb.InvitationOpen {
		t.Error("a box that is turned away has used its invitation")
	}
	if !getsIn(i.forMany, "his") {
		t.Fatal("an invitation for many lets nobody in")
	}
	for _, after := range [][]string{{"token", "his", "-deny"}, {"forget", "his", "-yes"}} {
		if w.ok("sluice", after...); getsIn(i.forMany, "his") {
			t.Errorf("the last use can be had again, after %s", after)
		}
	}
	i.ahead = time.Hour
	i.token[0]++
	w.write("token", token.Text(i.token), 0o600)
	rack := w.ticket("rack", "-uses", "1")
	if !getsIn(rack, "early") {
		t.Fatal("a box whose clock is ahead does not get in")
	}
	if w.ok("sluice", "token", "early", "-deny"); getsIn(rack, "early") {
		t.Error("an enrolment with a time in the future has undone a denial")
	}
}

// Whoever has the store, or answers in the door's place, can't lead an invited machine into a deployment of his own.
func TestAnInvitationPinsItsDeployment(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	i := &intruder{world: w, key: signed.Key("intruder")}
	ticket := w.invite("open")
	refused := func(name string, status int) {
		w.row(name, func(t *testing.T) {
			m := w.machine(name)
			got, out := m.enroll(ticket)
			if _, has := m.files()["etc/sluice/box.conf"]; got != status || has {
				t.Errorf("exit status %d", got)
			}
			golden.Wording(t, out)
		})
	}
	list, first := w.raw(contract.InvitationsKey), w.raw(contract.TrustKey(1))
	his := signed.Document(1, contract.At(time.Now()), i.key)
	his.Deployment = w.op.Trust.Document.Deployment
	w.put(contract.TrustKey(1), trust.Sign(contract.TrustLadder, his.Encode(), i.key).Encode())
	i.edits(true, func(terms *contract.Terms) { terms.TrustSHA256 = contract.Sum(his.Encode()) })
	refused("other terms", outcome.ExitConfig)
	w.put(contract.InvitationsKey, list)
	refused("another trust document", outcome.ExitConfig)
	w.put(contract.TrustKey(1), first)

	own := w.behindOwnDoor()
	ticket = w.invite("shop")
	own.kill()
	refused("no door", outcome.ExitDeferred)
	other := openGate(w)
	other.kill()
	other.address = own.address
	other.args[slices.Index(other.args, "-listen")+1] = own.address
	other.start()
	refused("another door", outcome.ExitDeferred)
}
