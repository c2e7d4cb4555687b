package heartbeats

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"sluice/internal/contract"
)

// A heartbeat is the same after it was remembered, whatever is in it.
func TestHeartbeatsAreRememberedWhole(t *testing.T) {
	files, err := filepath.Glob("../../contract/testdata/golden/heartbeat*.json")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		h, err := contract.Spoken.DecodeHeartbeat(data)
		if err != nil {
			t.Fatal(err)
		}
		all := cacheContent{Boxes: map[contract.Label]cacheEntry{}}
		older := contract.Speaks{contract.PointerLadder: {contract.One}}
		// A map has no order. With four of six alike, two of them are always neighbours.
		for i, speaks := range []contract.Speaks{older, older, older, older, h.Speaks, {}} {
			h.Speaks = speaks
			all.Boxes[contract.Label(fmt.Sprint(i))] = cacheEntry{Beat: cached[contract.Heartbeat]{What: h}}
		}
		var kept bytes.Buffer
		if err := all.encode(&kept, sha256.New()); err != nil {
			t.Fatal(err)
		}
		kept.Truncate(kept.Len() - sha256.Size)
		again, err := decodeCache(&kept)
		for label, b := range all.Boxes {
			if got := again.Boxes[label].Beat.What.Encode(); err != nil || !bytes.Equal(got, b.Beat.What.Encode()) {
				t.Errorf("%s, box %s: %v\n%s", file, label, err, got)
			}
		}
	}
}
