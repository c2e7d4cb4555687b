package consolejob

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"sluice/internal/contract"
)

// A secret arrives whole, and nothing in it is taken for an answer.
func FuzzReply(f *testing.F) {
	f.Add([]byte("\xff\n{\"yes\":true}\n"))
	f.Add(bytes.Repeat([]byte{0}, contract.MaxSecret))
	f.Fuzz(func(t *testing.T, secret []byte) {
		secret = secret[:min(len(secret), contract.MaxSecret)]
		var pipe bytes.Buffer
		if err := (Reply{Secret: secret}).Send(&pipe); err != nil {
			t.Fatal(err)
		}
		replies := NewReplies(&pipe)
		if got, err := replies.Next(t.Context()); err != nil || got.Yes || !bytes.Equal(got.Secret, secret) {
			t.Errorf("%+v, %v", got, err)
		}
		if _, err := replies.Next(t.Context()); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	})
}
