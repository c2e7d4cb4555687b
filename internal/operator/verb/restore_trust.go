package verb

import (
	"bytes"
	"context"
	"errors"
	"io/fs"

	"sluice/internal/contract"
	"sluice/internal/operator/repo"
	"sluice/internal/outcome"
	"sluice/internal/reason"
	"sluice/internal/store"
	"sluice/internal/trust"
)

// storedTrust returns the store's trust documents by their numbers, and the highest number of a document that is known
// to exist. It refuses those of another deployment.
func (p *RestorePlan) storedTrust(ctx context.Context) (stored map[int]store.Object, highest int, _ error) {
	keys, err := p.request.Store.List(ctx, contract.TrustPrefix)
	if err != nil {
		return nil, 0, err
	}
	stored = map[int]store.Object{}
	for _, key := range keys {
		n, ok := contract.ParseTrustKey(key)
		if !ok {
			continue
		}
		if stored[n], err = p.stored(ctx, key, contract.MaxEnvelope); err != nil {
			return nil, 0, err
		}
		if repo.IsTrustPlaceholder(stored[n].Data) {
			highest = max(highest, n+1) // the restore that wrote it had a later one, even if it was interrupted
			continue
		}
		claimed, err := trust.Accepted(stored[n].Data)
		if contract.IsUpgrade(err) {
			return nil, 0, err
		}
		if err := p.checkOwn(key, claimed.Document.Deployment, err); err != nil {
			return nil, 0, err
		}
		highest = max(highest, n)
	}
	return stored, highest, nil
}

// planTrust returns the trust documents to write, the newest last.
func (p *RestorePlan) planTrust(stored map[int]store.Object, newest []byte) ([]restoredObject, error) {
	var chain []restoredObject
	for n := 1; n <= p.Trust; n++ {
		own := newest
		if n < p.Trust {
			var err error
			if own, err = p.earlierTrust(n); err != nil {
				return nil, err
			}
		}
		there := stored[n]
		if there.Data != nil && !repo.IsTrustPlaceholder(there.Data) {
			if own != nil && !samePayload(own, there.Data) {
				return nil, outcome.Refuse(reason.BadSignature, "trust document %d of %s is not the one that this "+
					"machine has. Nothing was written. Find out who writes there", n, p.request.Store)
			}
			continue
		}
		if own == nil {
			p.LostTrust = append(p.LostTrust, n)
			own = repo.TrustPlaceholder()
		}
		if !bytes.Equal(own, there.Data) {
			chain = append(chain, restoredObject{contract.TrustKey(n), own, there.ETag})
		}
	}
	return chain, nil
}

// planLostTrustOnly is the plan of a home that is behind the store: it only replaces placeholders. That home may be the
// only one with those documents, and it can't catch up before its own newest one is back.
func (p *RestorePlan) planLostTrustOnly(stored map[int]store.Object, highest int, chain []restoredObject) error {
	for _, object := range chain {
		if object.etag != "" { // planTrust writes over nothing but placeholders
			p.objects = append(p.objects, object)
		}
	}
	if len(p.objects) == 0 || stored[highest].Data == nil { // the other restore has to end first
		return p.errNewer(contract.TrustKey(highest))
	}
	if next := stored[p.Trust+1].Data; next != nil && !repo.IsTrustPlaceholder(next) {
		if _, err := p.snapshot.Trust.Next(next); err != nil {
			return outcome.Refuse(reason.BadSignature, "trust document %d of %s does not follow from this machine's "+
				"newest: %v. Nothing was written. Find out who writes there", p.Trust+1, p.request.Store, err)
		}
	}
	for n := p.Trust + 1; n < highest; n++ {
		if repo.IsTrustPlaceholder(stored[n].Data) {
			p.LostTrust = append(p.LostTrust, n)
		}
	}
	own, _, err := p.ownRoster()
	p.Boxes = len(own.Payload.Boxes)
	return err
}

// earlierTrust returns trust document n; nil if the home has none.
func (p *RestorePlan) earlierTrust(n int) ([]byte, error) {
	_, data, err := p.request.Home.TrustDocument(n)
	if errors.Is(err, fs.ErrNotExist) {
		return p.request.Home.Copy(contract.TrustKey(n))
	}
	return data, err
}

// samePayload reports whether two envelopes say the same. Their signatures may differ.
func samePayload(a, b []byte) bool {
	first, firstErr := contract.Spoken.DecodeEnvelope(a)
	second, secondErr := contract.Spoken.DecodeEnvelope(b)
	return firstErr == nil && secondErr == nil && bytes.Equal(first.Payload, second.Payload)
}
