package migrate

import (
	"crypto/ed25519"
	"regexp"
	"testing"
	"time"

	"sluice/internal/contract"
	"sluice/internal/trust"
)

// Nothing makes a decoder of the first format crash, and nothing is of both formats.
func FuzzFirstFormat(f *testing.F) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	added := regexp.MustCompile(`(?m)^  "(deployment|trust)": .*\n`)
	document := trust.NewDocument(contract.At(time.Unix(1, 0)), key.Public().(ed25519.PublicKey)).Encode()
	pointer := []byte(read(f, "../contract/testdata/golden/pointer-1.2.json"))
	envelope := trust.Sign(contract.TrustLadder, added.ReplaceAll(document, nil), key).Encode()
	for _, seed := range [][]byte{document, pointer, added.ReplaceAll(document, nil), added.ReplaceAll(pointer, nil),
		envelope, []byte(`{"schema": "1.0", "store": "", "components": {}, "trust": ` + string(envelope) + `}`)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, todaysPointer := contract.Spoken.DecodePointer(data)
		_, oldPointer := decodePointer(data)
		_, todaysTrust := contract.Spoken.DecodeTrust(data)
		_, oldTrust := decodeTrust(contract.Envelope{Payload: data})
		_, todaysFile := contract.Spoken.DecodeDeployment(data)
		_, todaysStored := trust.Accepted(data)
		if todaysPointer == nil && oldPointer == nil || todaysTrust == nil && oldTrust == nil ||
			todaysFile == nil && IsOldDeploymentFile(data) || todaysStored == nil && IsOldTrustDocument(data) {
			t.Errorf("it is of both formats: %s", data)
		}
	})
}
