package consolejob

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"

	"sluice/internal/contract"
)

// A Reply is what a console sends to the standard input of a Change, as a line of JSON: first the secret of a request
// that has one, and then the answer to the card. The end of the input means no.
type Reply struct {
	Secret []byte `json:"secret,omitzero"`
	Yes    bool   `json:"yes,omitzero"`
}

// maxReply is the most bytes of a reply. A secret is in base64.
const maxReply = 2 * contract.MaxSecret

// Send writes a reply.
func (r Reply) Send(to io.Writer) error { return json.NewEncoder(to).Encode(r) }

// Replies reads what a console sends.
type Replies struct{ lines *bufio.Scanner }

// NewReplies returns a reader of replies.
func NewReplies(from io.Reader) *Replies {
	lines := bufio.NewScanner(from)
	lines.Buffer(nil, maxReply)
	return &Replies{lines}
}

// Next waits for a reply. After an error it must not be called again.
func (r *Replies) Next(ctx context.Context) (reply Reply, _ error) {
	scanned := make(chan bool, 1)
	go func() { scanned <- r.lines.Scan() }()
	select {
	case <-ctx.Done():
		return reply, ctx.Err()
	case there := <-scanned:
		if !there {
			return reply, cmp.Or(r.lines.Err(), io.EOF)
		}
	}
	if contract.DecodeLenient(r.lines.Bytes(), &reply) != nil { // whose error may quote the secret
		return Reply{}, errors.New("the console's reply can't be read")
	}
	return reply, nil
}
