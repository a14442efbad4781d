package raftfsm

import (
	"errors"
	"testing"

	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestExemptTokensNeedFormat6(t *testing.T) {
	m := clusterOf(t, 5)
	id := m.do(&CreateNamespace{Name: "shop"}).NamespaceID
	create := &CreateToken{NamespaceID: id, Token: tokenWith("t", atollpb.Role_ROLE_READ_ONLY, "", ""), Exempt: true}
	if _, err := m.Encode(Proposal{Command: create}); !errors.Is(err, &Error{Code: CodeUpgradePending}) {
		t.Errorf("an exempt token in format version 5: %v", err)
	}
	create.Exempt = false
	m.do(create)
}

func TestExemptionThroughATokensLife(t *testing.T) {
	m := clusterOf(t, 6)
	id := m.do(&CreateNamespace{Name: "shop"}).NamespaceID
	for _, role := range []atollpb.Role{atollpb.Role_ROLE_READ_WRITE, atollpb.Role_ROLE_OWNER} {
		m.refused(CodeInvalid, &CreateToken{NamespaceID: id, Token: tokenWith("writer", role, "", ""), Exempt: true})
	}
	m.do(&CreateToken{NamespaceID: id, Token: tokenWith("first", atollpb.Role_ROLE_READ_ONLY, "", ""), Exempt: true})
	m.do(&RotateToken{TokenRef: TokenRef{ID: "first"}, Token: token("second")})
	m.do(&UpdateToken{TokenRef: TokenRef{ID: "second"}, SetLabel: true, Label: "other"})
	if !m.State().Token("second").GetExempt() {
		t.Error("a rotation or an update has lost the exemption")
	}
	m.do(&RevokeToken{TokenRef: TokenRef{ID: "second"}})
	m.do(&CreateToken{NamespaceID: id, Token: tokenWith("second", atollpb.Role_ROLE_READ_ONLY, "", "")})
	if m.State().Token("second").GetExempt() {
		t.Error("a reused secret has brought the exemption back")
	}
}
