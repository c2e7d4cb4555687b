package verb

import (
	"context"
	"crypto/ed25519"

	"sluice/internal/contract"
	"sluice/internal/operator/authority"
	"sluice/internal/operator/keyfile"
	"sluice/internal/operator/repo"
	"sluice/internal/operator/userfile"
	"sluice/internal/store"
)

// doorAuthority returns the digest of the certificate that invited boxes are to pin; "" for none. A home that issues
// certificates knows, and all others go by what that has signed.
func doorAuthority(s *repo.Snapshot, list repo.InvitationList) (contract.Digest, error) {
	url := s.Home.Deployment.Store
	if s.Home.Dir == "" || !userfile.Exists(s.Home.Path(authority.HostsFile)) {
		return list.Authorities[url], nil
	}
	certificate, err := authority.For(s.Home, url)
	if certificate == nil {
		return "", err
	}
	return contract.Sum(certificate), nil
}

func setAuthority(list *contract.InvitationsPayload, url string, digest contract.Digest) {
	if list.Authorities[url] = digest; digest == "" {
		delete(list.Authorities, url)
	}
}

// announceAuthority lets colleagues and consoles invite boxes to a door whose certificate a home has just issued.
func announceAuthority(ctx context.Context, to store.Store, made InitResult) error {
	s, err := repo.Open(ctx, made.Home, to)
	if err != nil {
		return err
	}
	list, err := s.Invitations(ctx)
	if err != nil {
		return err
	}
	url := made.Home.Deployment.Store
	digest, err := doorAuthority(s, list)
	if err != nil || digest == list.Authorities[url] {
		return err
	}
	key, err := keyfile.ReadPrivate(made.KeyFile)
	if err == nil {
		s.Keys = []ed25519.PrivateKey{key}
		err = s.MayAccept()
	}
	if err != nil { // several must sign, or the key is elsewhere. The first invitation from here does the same
		return nil
	}
	return s.EditInvitations(ctx, func(list *contract.InvitationsPayload) error {
		setAuthority(list, url, digest)
		return nil
	})
}
