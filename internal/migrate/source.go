package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"sluice/internal/bundle"
	"sluice/internal/contract"
	"sluice/internal/durable"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
	"sluice/internal/unit"
)

// A source is the old store. It is only read, and nothing in it is believed unless the old deployment file leads to
// a key that has signed it.
type source struct {
	store store.Store
	file  DeploymentFile
}

// tampered returns the refusal of a store that is not as its operator left it.
func (s source) tampered(word reason.Code, key string, cause error, remedy string) error {
	var worded *outcome.Error
	if errors.As(cause, &worded) {
		cause = worded.Err
	}
	return outcome.Refuse(word, "%q of %s: %w. Nothing was written. Find out who writes to that store. %s", key, s.store,
		cause, remedy)
}

// trust follows the store's trust documents from that of the deployment file, and returns the newest.
func (s source) trust(ctx context.Context) (trust.Set, error) {
	set, err := decodeTrust(s.file.Trust)
	if err == nil {
		err = set.Authorizes(s.file.Trust)
	}
	if err != nil {
		return set, outcome.Config("the trust document in the deployment file: %w", err)
	}
	if err := s.compare(ctx, set.Number); err != nil {
		return set, err
	}
	keys, err := s.store.List(ctx, contract.TrustPrefix)
	if err != nil {
		return set, err
	}
	newest := 0
	for _, key := range keys {
		if number, ok := contract.ParseTrustKey(key); ok {
			newest = max(newest, number)
		}
	}
	for set.Number < newest {
		key := contract.TrustKey(set.Number + 1)
		data, err := store.TrustDocument(ctx, s.store, set.Number+1)
		if store.IsNotExist(err) {
			return set, s.tampered(reason.BadSignature, key, fmt.Errorf("it is missing, and document %d is there", newest),
				"Then put it back: each box has a copy in /opt/sluice/sluice/trust")
		}
		if err != nil {
			return set, err
		}
		if set, err = nextTrust(set, data); err != nil {
			return set, s.tampered(reason.BadSignature, key, err, "Then remove it: boxes refuse it, too")
		}
	}
	return set, nil
}

// compare returns an error unless the store has the trust document of the deployment file.
func (s source) compare(ctx context.Context, number int) error {
	data, err := store.TrustDocument(ctx, s.store, number)
	if err != nil && !store.IsNotExist(err) {
		return err
	}
	if theirs, err := contract.Spoken.DecodeEnvelope(data); err != nil ||
		!bytes.Equal(theirs.Payload, s.file.Trust.Payload) {
		return outcome.Refuse(reason.WrongDeployment, "%s does not have the trust document of this deployment file. "+
			"Nothing was written. Check that the file is this store's, and check -store and SLUICE_STORE. If both are "+
			"right, somebody has changed %q there", s.store, contract.TrustKey(number))
	}
	return nil
}

// nextTrust checks the document after set: enough keys of both must have signed it.
func nextTrust(set trust.Set, data []byte) (trust.Set, error) {
	envelope, next, err := decodeStoredTrust(data)
	if err != nil {
		return set, err
	}
	if next.Number != set.Number+1 {
		return set, fmt.Errorf("it is trust document %d", next.Number)
	}
	if err := set.Authorizes(envelope); err != nil {
		return set, err
	}
	return next, next.Authorizes(envelope)
}

// pointers returns all pointers of the store. It also returns, as component@channel, those whose names are not
// allowed today.
func (s source) pointers(ctx context.Context, set trust.Set) (all []contract.Pointer, reserved []string, _ error) {
	keys, err := s.store.List(ctx, contract.PointersPrefix)
	if err != nil {
		return nil, nil, err
	}
	for _, key := range keys {
		component, file := path.Split(strings.TrimPrefix(key, contract.PointersPrefix))
		channel, isJSON := strings.CutSuffix(file, ".json")
		if !isJSON || strings.Count(component, "/") != 1 || strings.Contains(channel, ".") { // no box reads it
			continue
		}
		name := path.Clean(component) + "@" + channel
		target, err := contract.Parse[contract.Target](name)
		if err != nil {
			reserved = append(reserved, name)
			continue
		}
		pointer, err := s.pointer(ctx, set, target)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, pointer)
	}
	return all, reserved, nil
}

func (s source) pointer(ctx context.Context, set trust.Set, target contract.Target) (contract.Pointer, error) {
	const remedy = "Then promote the right release again with the old command, or remove the pointer"
	key := contract.PointerKey(target.Component, target.Channel, contract.WrittenMajor)
	object, err := s.store.Get(ctx, key, contract.MaxEnvelope, "")
	if err != nil {
		return contract.Pointer{}, err
	}
	pointer, err := verifyPointer(set, target, object.Data)
	if err != nil {
		return pointer, s.tampered(reason.BadSignature, key, err, remedy)
	}
	known := s.file.Watermarks[string(target.Component)].PromotedAt
	if s.file.Components[string(target.Component)] == string(target.Channel) && pointer.PromotedAt.Before(known.Time) {
		return pointer, s.tampered(reason.Replay, key, fmt.Errorf("it is from %s, and the deployment file knows a promote "+
			"at %s", pointer.PromotedAt, known), remedy)
	}
	return pointer, nil
}

// boxes returns the labels that have reported to the store. Heartbeats of the first format are not signed, so this
// decides nothing.
func (s source) boxes(ctx context.Context) ([]contract.Label, error) {
	keys, err := s.store.List(ctx, contract.StatusPrefix)
	var labels []contract.Label
	for _, key := range keys {
		if label, ok := contract.ParseBoxKey(key, contract.StatusPrefix); ok {
			labels = append(labels, label)
		}
	}
	return slices.Compact(labels), err
}

// withBundle downloads a bundle, and calls use with the file if it has the bytes that were signed. One bundle at a
// time is on this machine: all of a store's may not fit.
func (s source) withBundle(ctx context.Context, artifact contract.Artifact, use func(file string) error) error {
	body, err := s.store.Open(ctx, artifact.Key, 0)
	if err != nil {
		return err
	}
	defer body.Close()
	dir, err := os.MkdirTemp("", "sluice-migrate-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	file, err := os.Create(filepath.Join(dir, "bundle"))
	if err != nil {
		return err
	}
	digest, size, err := contract.CopySum(file, io.LimitReader(body, artifact.Size+1))
	if err := errors.Join(err, file.Close(), ctx.Err()); err != nil {
		return fmt.Errorf("reading %q of %s: %w", artifact.Key, s.store, err)
	}
	if size != artifact.Size || digest != artifact.SHA256 {
		return s.tampered(reason.DigestMismatch, artifact.Key, errors.New("it has other bytes than were signed"),
			"Then put the bundle back, or remove it if only the history names it")
	}
	return use(file.Name())
}

// refusal returns why today's boxes would not install a bundle; nil if they would. They check units more strictly
// than boxes of the first format.
func refusal(file string, artifact contract.Artifact) (reason, _ error) {
	in, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	dir := file + ".unpacked"
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	manifest, err := bundle.UnpackAny(&durable.Disk{Scratch: true}, in, dir, artifact)
	if errors.Is(err, bundle.ErrBad) {
		return err, nil
	}
	if err != nil {
		return nil, err
	}
	return unit.Check(manifest, func(path string) ([]byte, error) {
		return durable.ReadFile(filepath.Join(dir, filepath.FromSlash(path)), unit.MaxFile)
	}), nil
}
