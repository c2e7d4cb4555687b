package upstream

import (
	"aead.dev/minisign"
	"bytes"

	"sluice/internal/operator/userfile"
	"sluice/internal/outcome"
	"sluice/internal/plaintext"
	"sluice/internal/reason"
)

// A VendorKey is a vendor's minisign key. It signs the sums of the vendor's releases.
type VendorKey struct{ public minisign.PublicKey }

// maxVendorKey is the most bytes of a minisign public key's file.
const maxVendorKey = 4 << 10

// ReadVendorKey reads the file that `minisign -G` writes as its public key.
func ReadVendorKey(path string) (VendorKey, error) {
	var k VendorKey
	data, err := userfile.Read(path, maxVendorKey,
		"Get the vendor's minisign public key from them, not from their releases")
	if err != nil {
		return k, err
	}
	if err := k.public.UnmarshalText(bytes.TrimSpace(plaintext.Clean(data))); err != nil {
		return k, outcome.Config("%q is not a minisign public key", path)
	}
	return k, nil
}

// Verify checks the text of a .minisig against a message. It accepts both kinds of
// signature: of the message itself, and of its BLAKE2b hash, which minisign makes now.
func (k VendorKey) Verify(message, signature []byte) error {
	if !minisign.Verify(k.public, message, signature) {
		return outcome.Refuse(reason.BadSignature, "the vendor's key %016X has not signed this", k.public.ID())
	}
	return nil
}
