package token

import (
	"maps"
	"slices"

	"sluice/internal/contract"
)

// DecodeCopy reads a copy of one of Objects.
func DecodeCopy(data []byte) (contract.Tokens, error) {
	return contract.Spoken.DecodeTokens(data, maxTokens)
}

// Merge returns the tokens and denials of two lists. Of a box that both know, it takes those of the list that has
// changed the box last, so that no token comes back that was replaced or denied.
func Merge(first, second contract.Tokens) contract.Tokens {
	inFirst, inSecond := lastChanges(first), lastChanges(second)
	fromSecond := func(t contract.Token) bool {
		at, there := inFirst[holder{t.Label, t.Fleet}]
		return !there || inSecond[holder{t.Label, t.Fleet}].After(at.Time)
	}
	merged := contract.Tokens{Schema: first.Schema.Max(second.Schema), Tokens: map[contract.Digest]contract.Token{},
		Denied: slices.DeleteFunc(slices.Clone(first.Denied), fromSecond)}
	maps.Copy(merged.Tokens, first.Tokens)
	maps.DeleteFunc(merged.Tokens, func(_ contract.Digest, t contract.Token) bool { return fromSecond(t) })
	for hash, t := range second.Tokens {
		if fromSecond(t) {
			merged.Tokens[hash] = t
		}
	}
	for _, t := range second.Denied {
		// Only Allow ends a denial, and a new token does not. Nothing records an Allow, so the denial stays.
		same := func(other contract.Token) bool { return other.Label == t.Label && other.Fleet == t.Fleet }
		if !slices.ContainsFunc(merged.Denied, same) {
			merged.Denied = append(merged.Denied, t)
		}
	}
	return merged
}

// A holder is a box that has a token, or is denied.
type holder struct {
	label contract.Label
	fleet string
}

func lastChanges(tokens contract.Tokens) map[holder]contract.Time {
	last := map[holder]contract.Time{}
	for _, t := range slices.AppendSeq(slices.Clone(tokens.Denied), maps.Values(tokens.Tokens)) {
		if at, there := last[holder{t.Label, t.Fleet}]; !there || t.At.After(at.Time) {
			last[holder{t.Label, t.Fleet}] = t.At
		}
	}
	return last
}
