package repo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/internal/contract"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// An actList is the store's list of acts, with those that only this machine remembers.
type actList struct {
	acts []contract.Act
	etag string
}

// Acts returns what operators have done beside promoting, the newest last. Whoever writes to the store can remove the
// list, or show an old one, and a colleague may go on from that. So the acts of this machine's copy are added, and the
// next that it records puts them back.
func (s *Snapshot) Acts(ctx context.Context) ([]contract.Act, error) {
	list, err := once(&s.acts, func() (actList, error) { return s.readActs(ctx, false) })
	return list.acts, err
}

// readActs reads the list. With newKeys it is no surprise that they have not signed it: the caller has its acts.
func (s *Snapshot) readActs(ctx context.Context, newKeys bool) (actList, error) {
	kept, _ := s.Home.Copy(contract.ActsKey) // before the store's, which must not be the older by chance
	object, err := s.Store.Get(ctx, contract.ActsKey, contract.MaxActsSize, "")
	if err != nil && !store.IsNotExist(err) {
		return actList{}, err
	}
	theirs, untrusted := s.Trust.Acts(object.Data)
	if contract.IsUpgrade(untrusted) {
		return actList{}, untrusted
	}
	if untrusted != nil && newKeys {
		return actList{etag: object.ETag}, nil
	}
	own, _ := s.Trust.Acts(kept)
	if untrusted != nil { // the keys may have been changed by somebody who could not sign the list again
		own, _ = s.Trust.AcceptedActs(kept)
	}
	list := actList{contract.MergeActs(theirs.Payload.Acts, own.Payload.Acts), object.ETag}
	switch {
	case untrusted != nil && err == nil:
		s.Notice(fmt.Sprintf("warning: %q of %s is not trusted: %s. The history has only the acts that this machine has "+
			"seen before, and the next act replaces the list", contract.ActsKey, s.Store, untrusted))
	case !theirs.Covers(own):
		s.Notice(fmt.Sprintf("%s lacks acts that this machine has seen: somebody has removed or replaced %q. Find out who. "+
			"This machine adds them from its own copy", s.Store, contract.ActsKey))
	case untrusted == nil:
		s.warnOfCopy(s.Home.KeepCopy(contract.ActsKey, object.Data))
	}
	return list, nil
}

// recordTime is how long a command waits to record what it has done, also if it was told to stop.
const recordTime = 10 * time.Second

// Record adds to the signed list what the actor has just done. It only warns if it can't: a lost entry must not make
// anybody think that the act has failed.
func (r *Repo) Record(ctx context.Context, acts ...contract.Act) { r.RecordAfter(ctx, nil, acts...) }

// RecordAfter is Record for a change of keys. earlier are the acts that the keys before have signed; nil if the keys
// are the same.
func (r *Repo) RecordAfter(ctx context.Context, earlier []contract.Act, acts ...contract.Act) {
	if len(acts) == 0 {
		return
	}
	all := slices.Clone(earlier)
	for _, act := range acts {
		act.At = contract.At(r.Now())
		act.By = r.Actor
		all = append(all, act.Clipped())
	}
	ctx, end := context.WithTimeout(context.WithoutCancel(ctx), recordTime)
	defer end()
	err := store.ErrConflict
	for errors.Is(err, store.ErrConflict) && ctx.Err() == nil { // a playbook invites many hosts at once
		err = r.addActs(ctx, all, earlier != nil)
	}
	if err != nil {
		r.Notice(Unrecorded(err))
	}
}

// Unrecorded returns the warning that an act is not in the history.
func Unrecorded(why error) string {
	return fmt.Sprintf("warning: 'sluice history' will not show this: %s", why)
}

func (r *Repo) addActs(ctx context.Context, acts []contract.Act, newKeys bool) error {
	s, err := r.Snapshot(ctx)
	if err != nil {
		return err
	}
	if s.MayAccept() != nil {
		return errors.New("only keys that may promote everything can record it, as many as the threshold")
	}
	before, err := s.readActs(ctx, newKeys)
	if err != nil {
		return err
	}
	list := contract.Acts{Envelope: contract.One, Deployment: s.Trust.Document.Deployment,
		PromotedAt: contract.At(s.Now()),
		Payload:    contract.ActsPayload{Schema: contract.One, Acts: contract.MergeActs(before.acts, acts)}}
	data := trust.Sign(contract.ActsLadder, list.Encode(), s.Keys...).Encode()
	if _, err := s.Trust.Acts(data); err != nil { // a list that nobody can read would lose all the others
		return err
	}
	_, err = store.PutBytes(ctx, s.Store, contract.ActsKey, data, store.Condition{IfMatch: before.etag,
		IfNone: before.etag == ""})
	if err == nil {
		s.warnOfCopy(s.Home.KeepCopy(contract.ActsKey, data))
	}
	return err
}
