package enroll

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"sluice/internal/box/fetch"
	"sluice/internal/config"
	"sluice/internal/contract"
	"sluice/internal/invitation"
	"sluice/internal/layout"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/token"
	"sluice/internal/trust"
)

// This file turns an invitation into what the rest of an enrolment begins with: a deployment, a token, and keys that
// the store has.

// A guest is a machine that redeems an invitation.
type guest struct {
	*Enroller
	contract.Invitation
	label contract.Label
	keys  pair
	token string // "" without a door
}

// redeem gets the machine in. It uses the invitation only when nothing else is known to be in the way.
func (e *Enroller) redeem(ctx context.Context) error {
	if _, err := e.checkRequirements(ctx); err != nil {
		return err
	}
	if err := e.checkDeployment(func(id contract.DeploymentID) bool {
		return invitation.TagOf([]byte(id)) == e.Ticket.Deployment
	}); err != nil {
		return err
	}
	g := &guest{Enroller: e}
	if e.hasPipeline() && !g.cameByTicket() {
		return outcome.Config("this machine is enrolled already, as box %s, and the invitation stays unused. To enroll it "+
			"anew, run 'sluice leave' first", g.label)
	}
	if err := e.owners(); err != nil {
		return err
	}
	e.useOwnS3Credentials(e.Ticket.Store)
	if err := g.readInvitation(ctx); err != nil {
		return g.explain(err)
	}
	if err := g.chooseName(); err != nil {
		return err
	}
	if !e.hasPipeline() { // else a run was cut after this
		if err := g.enter(ctx); err != nil {
			return g.explain(err)
		}
	}
	return g.explain(g.readDeployment(ctx))
}

func (g *guest) behindDoor() bool { return strings.HasPrefix(g.Ticket.Store, "https:") }

func (g *guest) open() (store.Store, error) { return store.OpenAs(g.Ticket.Store, g.identity()) }

// cameByTicket reports whether this box has its keys from the same invitation.
func (g *guest) cameByTicket() bool {
	box, err := config.LoadBox(g.Root)
	seed, unread := fetch.ReadSeed(g.Root.Path(layout.Seed, ""))
	own, _ := g.pair("", false)
	g.label = contract.Label(box.Label)
	return err == nil && unread == nil && !Leaving(g.Root) && g.derive(seed).Equal(own.public())
}

// derive makes the keys and the token. The same machine gets the same ones for an invitation and a name, so it can
// prove to be the one that has used it. For another invitation it gets new ones: the old may be forgotten.
func (g *guest) derive(seed []byte) contract.BoxKeys {
	expand := func(purpose string) []byte {
		key, err := hkdf.Expand(sha256.New, seed, fmt.Sprint(purpose, " ", g.Ticket.ID(), " ", g.label), token.Size)
		if err != nil { // only for a length of thousands
			panic(err)
		}
		return key
	}
	g.keys = pair{expand("heartbeat"), expand("secrets")}
	if g.behindDoor() {
		g.token = token.Text([token.Size]byte(expand("token")))
	}
	return g.keys.public()
}

// readInvitation learns who vouches for the door, and then the terms.
func (g *guest) readInvitation(ctx context.Context) error {
	if pin := g.Ticket.Authority; pin != (invitation.Pin{}) && g.Prove[store.CAFile] == "" {
		authority, err := store.DoorAuthority(ctx, g.Ticket.Store, g.identity(), pin.Holds)
		if err == nil {
			err = g.keepIdentity(store.CAFile, authority)
		}
		if err != nil {
			return err
		}
	}
	return g.readTerms(ctx)
}

func (g *guest) readTerms(ctx context.Context) error {
	s, err := g.open()
	if err != nil {
		return err
	}
	var terms []byte
	if g.behindDoor() {
		object, err := s.Get(ctx, contract.InvitationKey(g.Ticket.ID()), contract.MaxEnvelope, "")
		if err != nil {
			return err
		}
		terms = object.Data
	} else {
		all, _, err := invitation.Read(ctx, s, "")
		var known bool
		if g.Invitation, known = all[g.Ticket.ID()]; !known {
			return cmp.Or[error](err, invitation.Unknown)
		}
		terms = g.Terms.Encode()
	}
	if !g.Ticket.Terms.Holds(terms) {
		return outcome.Config("%s tells other terms than the invitation pins: somebody has changed them. Tell the operator",
			s)
	}
	g.Terms, err = contract.Spoken.DecodeTerms(terms)
	return err
}

// chooseName takes the name that the invitation gives, or else that of -label or of the host.
func (g *guest) chooseName() error {
	terms := g.Terms
	switch {
	case g.Channel != "" && g.Channel != string(terms.Kind):
		return outcome.Usage("the invitation is for a box of channel %s: leave out -channel", terms.Kind)
	case !terms.ForMany() && g.Label != "" && g.Label != string(terms.Name):
		return outcome.Usage("the invitation is for box %s: leave out -label", terms.Name)
	case !terms.ForMany():
		g.Label = string(terms.Name)
	}
	g.Channel = string(terms.Kind)
	box, err := g.box()
	if err == nil && g.hasPipeline() && box.Label != string(g.label) {
		return outcome.Usage("this machine is enrolled already, as box %s: leave out -label", g.label)
	}
	g.Label = box.Label
	g.label = contract.Label(box.Label)
	return err
}

// enter uses the invitation. Its private key signs, and goes nowhere.
func (g *guest) enter(ctx context.Context) error {
	path := g.Root.Path(layout.Seed, "")
	seed, err := fetch.ReadSeed(path)
	isFirstTry := errors.Is(err, fs.ErrNotExist)
	if isFirstTry {
		seed = make([]byte, ed25519.SeedSize)
		_, _ = rand.Read(seed) // never fails
		err = g.Disk.WriteFile(path, seed, 0o600)
	}
	if err != nil {
		return err
	}
	said := contract.Enrolment{Envelope: contract.One, Deployment: g.Terms.Deployment,
		PromotedAt: contract.At(time.Now()), Payload: contract.EnrolmentPayload{Label: g.label, BoxKeys: g.derive(seed)}}
	if g.behindDoor() {
		said.Payload.Token = token.Hash(g.token)
	}
	err = g.send(ctx, trust.Sign(contract.EnrolmentLadder, said.Encode(), g.Ticket.Key).Encode())
	// After any other error, and after Denied, the store may have the keys that come of the seed.
	if isFirstTry && errors.As(err, new(store.Refusal)) && !errors.Is(err, invitation.Denied) {
		return errors.Join(err, g.Disk.Remove(path))
	}
	if err != nil {
		return err
	}
	for i, file := range g.keyFiles() {
		if err := g.Disk.WriteFile(file+nextKey, g.keys[i], 0o600); err != nil {
			return err
		}
	}
	if !g.behindDoor() {
		return nil
	}
	return g.keepIdentity(store.TokenFile, []byte(g.token+"\n"))
}

func (g *guest) send(ctx context.Context, signed []byte) error {
	s, err := g.open()
	if err != nil {
		return err
	}
	if g.behindDoor() {
		_, err = store.PutBytes(ctx, s, contract.InvitationKey(g.Ticket.ID()), signed, store.Condition{})
	} else {
		_, err = invitation.Redeem(ctx, s, g.Invitation, signed, time.Now())
	}
	return err
}

func (g *guest) keepIdentity(name string, data []byte) error {
	return g.Disk.WriteFile(filepath.Join(g.Root.Path(layout.Identity, ""), name), data, 0o600)
}

// readDeployment gets the trust document that the terms pin.
func (g *guest) readDeployment(ctx context.Context) error {
	s, err := g.open()
	if err != nil {
		return err
	}
	if err := g.knock(ctx, s); err != nil { // another door of the same name knows the token a moment later
		return err
	}
	terms := g.Terms
	data, err := store.TrustDocument(ctx, s, terms.Trust)
	if err != nil {
		return err
	}
	first, err := trust.First(data)
	if err != nil || contract.Sum(first.Document.Encode()) != terms.TrustSHA256 {
		return outcome.Config("%s has another trust document %d than the invitation pins: somebody has changed it. Tell "+
			"the operator", s, terms.Trust)
	}
	g.Deployment = contract.Deployment{Store: g.Ticket.Store, Fleet: terms.Fleet, Floors: terms.Floors}
	g.Deployment.Trust, err = contract.Spoken.DecodeEnvelope(data)
	return err
}

// explain says why the machine is not let in, and whether that may change by itself.
func (g *guest) explain(err error) error {
	const again = "Ask the operator for a new one"
	var refusal store.Refusal
	switch {
	case errors.Is(err, store.ErrTransient):
		return outcome.Defer(reason.Store, "%w. The same invitation will do for another try", err)
	case errors.Is(err, store.ErrDenied) && g.behindDoor() && g.Terms.Key == nil:
		return outcome.Config("%w: this door may be too old for invitations. Tell the operator", err)
	case errors.Is(err, store.ErrDenied) && !g.behindDoor():
		return outcome.Config("%w. An invitation brings no credentials for a store: see 'Adding boxes' in the guide", err)
	case !errors.As(err, &refusal):
		return err
	}
	switch refusal {
	case invitation.Unknown:
		return outcome.Config("%s does not know this invitation: it has ended long ago, or another deployment is there "+
			"now. %s", g.Ticket.Store, again)
	case invitation.Used:
		if g.Terms.ForMany() {
			return outcome.Config("all %d uses of this invitation are taken. %s", g.Terms.Uses, again)
		}
		return outcome.Config("this invitation is used: another machine is box %s. If you know of none, tell the operator "+
			"to run 'sluice forget %[1]s'", g.label)
	case invitation.Expired:
		return outcome.Config("this invitation has expired, at %s. %s", g.Terms.ExpiresAt.Format(time.RFC3339), again)
	case invitation.Withdrawn:
		return outcome.Config("this invitation was withdrawn. %s", again)
	case invitation.NameTaken:
		if g.Terms.ForMany() {
			return errTaken(g.label)
		}
		return outcome.Config("there is a box %s already, which has come another way. %s", g.label, again)
	case invitation.Denied:
		if g.Terms.ForMany() { // then the box's own clock says whether it has come after that
			return outcome.Config("the door turns box %s away. Check the clock here, or let the operator run 'sluice token "+
				"%[1]s -allow'", g.label)
		}
		return outcome.Config("the operator has turned box %s away since, or has made it a token. %s", g.label, again)
	}
	return outcome.Config("%w", err)
}
