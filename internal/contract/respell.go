package contract

import (
	"bytes"
	"io"
	"regexp"

	"github.com/go-json-experiment/json/jsontext"

	"sluice/internal/phrase"
)

// A recipe may have spellings that a manifest can't: boxes of all releases must read that.

var (
	durationMember = regexp.MustCompile(`^/gate/(pass_within|soak|probes/\d+/store)$`)
	addressMember  = regexp.MustCompile(`^/gate/probes/\d+/(tcp|http)$`)
	// localhost is not left to a resolver, which could lead a probe off loopback.
	localhost = regexp.MustCompile(`(?i)^(http://|)localhost([:/?]|$)`)
)

// deepestRespelled is how deep the members nest that may be spelled in another way.
const deepestRespelled = 4

// respell returns a recipe with its durations and addresses as a manifest has them. Each line keeps its number.
func respell(data []byte) ([]byte, error) {
	var out []byte
	copied := int64(0)
	d := jsontext.NewDecoder(bytes.NewBuffer(data))
	for {
		begin := next(d)
		token, err := d.ReadToken()
		if err == io.EOF {
			return append(out, data[copied:]...), nil
		}
		if err != nil {
			return nil, mistake(data, err)
		}
		if token.Kind() != '"' || d.StackDepth() > deepestRespelled {
			continue
		}
		written := token.String()
		if _, count := d.StackIndex(d.StackDepth()); count%2 == 1 { // the name of a member
			continue
		}
		spelled, err := respellMember(d.StackPointer(), written)
		if err != nil {
			return nil, mistake(data, misplaced{begin, &Fault{d.StackPointer(), err}})
		}
		if spelled != written {
			if out, err = jsontext.AppendQuote(append(out, data[copied:begin]...), spelled); err != nil {
				return nil, err
			}
			copied = d.InputOffset()
		}
	}
}

func respellMember(at jsontext.Pointer, text string) (string, error) {
	switch {
	case durationMember.MatchString(string(at)):
		_, err := phrase.ParseDuration(text)
		return phrase.PortableDuration(text), err
	case addressMember.MatchString(string(at)):
		return localhost.ReplaceAllString(text, "${1}127.0.0.1${2}"), nil
	}
	return text, nil
}
