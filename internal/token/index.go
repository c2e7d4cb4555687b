package token

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/internal/contract"
	"sluice/internal/store"
)

// An Index is what a door remembers of the tokens of a store. It is safe for concurrent use.
type Index struct {
	Store store.Store

	refreshing sync.Mutex
	granting   [shards + 1]sync.Mutex // boxes that come together would lose their writes to each other
	known      atomic.Pointer[Known]
}

// Known is an Index at one moment.
type Known struct {
	objects map[string]object        // by their keys
	changed map[holder]contract.Time // what Key has last of each box
	denied  map[holder]bool
}

// An object has the tokens of Key or of a shard.
type object struct {
	etag   string
	tokens map[contract.Digest]grant
}

// A grant is a contract.Token in half the memory.
type grant struct {
	holder
	at contract.Time
}

func objectOf(tokens contract.Tokens, etag string) object {
	o := object{etag, make(map[contract.Digest]grant, len(tokens.Tokens))}
	for hash, t := range tokens.Tokens {
		o.tokens[hash] = grant{holder{t.Label, t.Fleet}, t.At}
	}
	return o
}

// Known returns what was read last; nil before Key has been read once.
func (x *Index) Known() *Known { return x.known.Load() }

// Holder returns whose a token is. It goes by the hash: the time of the look-up must tell an attacker nothing.
func (k *Known) Holder(hash contract.Digest) (label contract.Label, fleet string, counts bool) {
	for key, o := range k.objects {
		if g, there := o.tokens[hash]; there && (key == Key || !k.Overrules(g.label, g.fleet, g.at)) {
			return g.label, g.fleet, true
		}
	}
	return "", "", false
}

// Overrules reports whether Key has a token or a denial of a box from after a time.
func (k *Known) Overrules(label contract.Label, fleet string, at contract.Time) bool {
	return k.changed[holder{label, fleet}].After(at.Time)
}

// Denied reports whether the client certificates of a box don't count.
func (k *Known) Denied(label contract.Label, fleet string) bool {
	return k.denied[holder{label, fleet}]
}

// Refresh reads what has changed. Of an object that can't be read, what is known still counts.
func (x *Index) Refresh(ctx context.Context) error {
	x.refreshing.Lock()
	defer x.refreshing.Unlock()
	next := Known{objects: map[string]object{}}
	before := x.Known()
	if before != nil {
		next = Known{maps.Clone(before.objects), before.changed, before.denied}
	}
	err := next.readKey(ctx, x.Store)
	if err != nil && before == nil { // it may deny any token of a shard
		return err
	}
	err = errors.Join(err, next.readShards(ctx, x.Store))
	x.known.Store(&next)
	return err
}

func (k *Known) readKey(ctx context.Context, s store.Store) error {
	tokens, etag, err := Read(ctx, s, k.objects[Key].etag)
	if errors.Is(err, store.ErrNotModified) {
		return nil
	}
	if err != nil {
		return err
	}
	k.objects[Key] = objectOf(tokens, etag)
	k.changed = lastChanges(tokens)
	k.denied = map[holder]bool{}
	for _, box := range tokens.Denied {
		k.denied[holder{box.Label, box.Fleet}] = true
	}
	return nil
}

// readShards finds those that have changed with one request.
func (k *Known) readShards(ctx context.Context, s store.Store) error {
	listed := map[string]string{}
	if err := s.Entries(ctx, ShardPrefix, func(e store.Entry) {
		if slices.Contains(Objects, e.Key) {
			listed[e.Key] = e.ETag
		}
	}); err != nil {
		return err
	}
	maps.DeleteFunc(k.objects, func(key string, _ object) bool {
		_, there := listed[key]
		return key != Key && !there
	})
	var errs []error
	for key, etag := range listed {
		if etag == "" || etag != k.objects[key].etag {
			errs = append(errs, k.readShard(ctx, s, key))
		}
	}
	return errors.Join(errs...)
}

// readShard opens a shard, and does not get it: only so does a folder tell an ETag without reading the file.
func (k *Known) readShard(ctx context.Context, s store.Store, key string) error {
	body, err := s.Open(ctx, key, 0)
	if err != nil {
		return err
	}
	defer body.Close()
	if body.ETag != "" && body.ETag == k.objects[key].etag {
		return nil
	}
	data, err := io.ReadAll(io.LimitReader(body, maxShard+1))
	if err != nil {
		return err
	}
	tokens, err := contract.Spoken.DecodeTokens(data, maxShard)
	if err != nil {
		return fmt.Errorf("%q of %s: %w", key, s, err)
	}
	k.objects[key] = objectOf(tokens, body.ETag)
	return nil
}

// Grant stores a token that an invited box has made, and reports whether it counts. It undoes nothing that an operator
// has done to the box after whose.At.
func (x *Index) Grant(ctx context.Context, hash contract.Digest, whose contract.Token) (counts bool, _ error) {
	if err := x.Refresh(ctx); err != nil {
		return false, err
	}
	if _, _, known := x.Known().Holder(hash); !known { // another box's must not be taken over
		turn := &x.granting[slices.Index(Objects, shardOf(whose.Label, whose.Fleet))]
		turn.Lock()
		err := putInShard(ctx, x.Store, hash, whose)
		turn.Unlock()
		if err := cmp.Or(err, x.Refresh(ctx)); err != nil {
			return false, err
		}
	}
	label, fleet, _ := x.Known().Holder(hash)
	return label == whose.Label && fleet == whose.Fleet, nil
}
