package raftfsm

import (
	"bytes"
	"errors"
	"testing"

	"github.com/atolldb/atoll/internal/feature"
)

// A command that was encoded while its token was valid is refused if the token is gone at its place in the log.
func TestP3TokenIsCheckedWhenApplied(t *testing.T) {
	m := newCluster(t)
	expiring := token("expiring")
	expiring.ExpiresMs = 1_000_000
	m.do(&CreateNamespace{Name: "a", Tokens: []NewToken{token("leaked"), token("own"), expiring}})
	apply := func(data []byte) Outcome {
		t.Helper()
		m.index++
		out, err := m.Apply(m.index, data)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	encode := func(p Proposal, format uint64) []byte {
		t.Helper()
		data, err := m.codec.encode(p, format)
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	create := &CreateNamespace{Name: "b"}
	revoked := m.do(&RevokeToken{TokenRef: TokenRef{ID: "leaked"}})
	for _, p := range []Proposal{{Command: create, TokenID: "leaked"}, {Command: create, TokenID: "expiring", TimeMs: expiring.ExpiresMs}} {
		if _, err := m.Encode(p); !errors.Is(err, &Error{Code: CodeUnauthorized}) {
			t.Errorf("encoding with the token %s: %v", p.TokenID, err)
		}
		if out := apply(encode(p, feature.ProposalTokenCheck.Format())); !errors.Is(out.Err(), &Error{Code: CodeUnauthorized}) || m.State().Revision() != revoked.Revision {
			t.Errorf("applying with the token %s: %+v", p.TokenID, out)
		}
	}

	// A token may revoke itself, and a retry of that entry still gets its result.
	own := encode(Proposal{Command: &RevokeToken{TokenRef: TokenRef{ID: "own"}}, TokenID: "own", RequestID: "r"}, feature.ProposalTokenCheck.Format())
	if first, again := apply(own), apply(own); first.Refusal != nil || !again.Result.Repeated {
		t.Errorf("%+v, and then %+v", first, again)
	}

	if !bytes.Equal(encode(Proposal{Command: create, TokenID: "expiring"}, feature.ProposalTokenCheck.Format()-1), encode(Proposal{Command: create}, feature.ProposalTokenCheck.Format()-1)) {
		t.Error("earlier releases can't read the entry")
	}
}
