package raftfsm

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Another namespace can't use a secret that was revoked or has expired, just as it can't use a valid one.
func TestSecretsStayWithTheirNamespace(t *testing.T) {
	m := newCluster(t)
	a := m.do(&CreateNamespace{Name: "a", Tokens: []NewToken{token("t1"), token("t2"), token("t3")}}).NamespaceID
	b := m.do(&CreateNamespace{Name: "b"}).NamespaceID
	with := func(id, secret string) NewToken {
		n := token(id)
		n.Hash = token(secret).Hash
		return n
	}
	refused := func(secret string) {
		t.Helper()
		m.refused(CodeTokenExists, &CreateToken{NamespaceID: b, Token: with("x", secret)})
		m.refused(CodeTokenExists, &ReplaceTokens{NamespaceID: b, Token: with("x", secret)})
		m.refused(CodeTokenExists, &CreateNamespace{Name: "c", Tokens: []NewToken{with("x", secret)}})
	}
	m.do(&RevokeToken{TokenRef{ID: "t1"}})
	m.do(&RotateToken{TokenRef: TokenRef{ID: "t2"}, Token: token("t2-next")})
	refused("t1")
	refused("t2")
	snapshot := dump(t, m.State())
	restored := newMachine(t)
	if err := restored.Restore(bytes.NewReader(snapshot)); err != nil {
		t.Fatal(err)
	}
	m.FSM = restored.FSM
	refused("t1")

	m.do(&CreateToken{NamespaceID: a, Token: with("t1-again", "t1")}) // The same namespace may reuse it.
	refused("t1")
	m.do(&DeleteNamespace{ID: a, PurgeAtMs: 1 << 40})
	for _, secret := range []string{"t1", "t2", "t3", "t2-next"} {
		refused(secret)
	}
	m.do(&CreateNamespace{Name: "a", Tokens: []NewToken{with("t3-again", "t3")}}) // A recreated namespace may reuse it too.
	refused("t3")

	// Taking the former name of a renamed namespace gives no right to that namespace's secrets.
	m.do(&CreateNamespace{Name: "old", Tokens: []NewToken{token("t4")}})
	m.do(&RevokeToken{TokenRef{ID: "t4"}})
	m.do(&UpdateNamespace{ID: m.State().NamespaceByName("old").Id, Name: "new"})
	m.refused(CodeTokenExists, &CreateNamespace{Name: "old", Tokens: []NewToken{with("x", "t4")}})
}

// A token can be restored from its hash if it was deleted with its namespace, or never existed in this cluster. A revoked token can't.
func TestTokensComeBackByTheirHashes(t *testing.T) {
	m := newCluster(t)
	short := token("short")
	short.ExpiresMs = int64(m.index)*1000 + 1500
	a := m.do(&CreateNamespace{Name: "a", Tokens: []NewToken{short, token("revoked"), token("rotated"), token("kept")}}).NamespaceID
	back := func(id uint64, secret string) *CreateToken {
		n := token(secret + "-again")
		n.Hash = token(secret).Hash
		return &CreateToken{NamespaceID: id, Token: n, Restore: true}
	}
	m.do(&RevokeToken{TokenRef{ID: "revoked"}})
	m.do(&RotateToken{TokenRef: TokenRef{ID: "rotated"}, Token: token("next")})
	m.refused(CodePrecondition, back(a, "revoked"))
	m.refused(CodePrecondition, back(a, "rotated"))
	m.refused(CodeTokenExists, back(a, "short"))
	m.refused(CodeTokenExists, back(a, "kept"))
	m.do(back(a, "earlier"))

	m.do(&DeleteNamespace{ID: a, PurgeAtMs: 1 << 40})
	restored := newMachine(t)
	if err := restored.Restore(bytes.NewReader(dump(t, m.State()))); err != nil {
		t.Fatal(err)
	}
	m.FSM = restored.FSM
	other := m.do(&CreateNamespace{Name: "b"}).NamespaceID
	a = m.do(&CreateNamespace{Name: "a"}).NamespaceID
	m.refused(CodeTokenExists, back(other, "kept"))
	m.refused(CodePrecondition, back(a, "revoked"))
	m.do(back(a, "kept"))

	old := clusterOf(t, 1)
	if _, err := old.Encode(Proposal{Command: back(1, "x")}); !errors.Is(err, &Error{Code: CodeUpgradePending}) {
		t.Errorf("below format version 2: %v", err)
	}
	if _, err := old.Encode(Proposal{Command: &CreateToken{NamespaceID: 1, Token: token("x")}}); err != nil {
		t.Errorf("a new token below format version 2: %v", err)
	}
}

// Another namespace can't remove an expired admin token by reusing its secret.
func TestExpiredAdminTokenStays(t *testing.T) {
	m := newCluster(t)
	admin := token("short")
	admin.Role, admin.ExpiresMs = 3, int64(m.index)*1000+500 // the next command's time is later
	m.do(&CreateToken{NamespaceID: m.State().Cluster().DefaultNamespaceId, Token: admin})
	taken := token("x")
	taken.Hash = admin.Hash
	m.refused(CodeTokenExists, &CreateNamespace{Name: "a", Tokens: []NewToken{taken}})
	if m.State().Token("short") == nil {
		t.Error("its record is gone")
	}
}

func TestRevokedIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	m := newCluster(t)
	a := m.do(&CreateNamespace{Name: "a"}).NamespaceID
	b := m.do(&CreateNamespace{Name: "b"}).NamespaceID
	for i := range RevokedMax + 3 { // Each command revokes the previous token.
		m.do(&ReplaceTokens{NamespaceID: a, Token: token(fmt.Sprint("t", i))})
	}
	n := 0
	for range all[*revoked](m.State().reader, tableRevoked, indexRevision) {
		n++
	}
	if n != RevokedMax || m.State().revoked != n {
		t.Errorf("%d are remembered, and %d counted", n, m.State().revoked)
	}
	m.do(&CreateToken{NamespaceID: b, Token: token("t0")})
	m.refused(CodeTokenExists, &CreateToken{NamespaceID: b, Token: token("t2")})
}

func TestClosedDefaultNamespace(t *testing.T) {
	m := clusterOf(t, 1)
	standard := m.State().Cluster().DefaultNamespaceId
	for _, c := range []Command{&UpdateCluster{RequireToken: On}, &UpdateNamespace{ID: standard, Suspended: On}} {
		_, _, tried := m.State().DryRun(c, 1)
		if _, err := m.Encode(Proposal{Command: c}); !errors.Is(err, &Error{Code: CodeUpgradePending}) || tried == nil || tried.Code != CodeUpgradePending {
			t.Errorf("%T below format version 2: %v, tried: %v", c, err, tried)
		}
	}
	m = newCluster(t)
	m.refused(CodeInvalid, &UpdateCluster{RequireToken: 3})
	m.do(&UpdateCluster{RequireToken: On})
	if r := m.do(&UpdateCluster{}); !m.State().Cluster().RequireToken || r.Revision == m.index {
		t.Errorf("%v after a change of nothing", m.State().Cluster())
	}
	m.do(&UpdateNamespace{ID: standard, Suspended: On})
	m.refused(CodeForbidden, &UpdateNamespace{ID: standard, Name: "other"})
	m.do(&UpdateCluster{RequireToken: Off})
	if m.State().Cluster().RequireToken {
		t.Error("it can't be taken back")
	}
}
