package datanode

import (
	"testing"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// INFO calls Facts with a store handle held. That must not deadlock with a role change that waits for the handle.
func TestFactsWhileRolesChange(t *testing.T) {
	n := open(t, config(t, t.TempDir()))
	n.lead(t)
	l, err := n.Acquire(0)
	if err != nil {
		t.Fatal(err)
	}
	s := n.member.Store()
	stopped := make(chan struct{})
	go func() {
		s.StopWrites(s.Role()) // waits for the store handle
		close(stopped)
	}()
	for range 1000 {
		n.Facts()
		n.buildReport(new(purgeReport))
	}
	l.Release()
	<-stopped
}

func TestIsAdminToken(t *testing.T) {
	n := open(t, config(t, t.TempDir(), "127.0.0.1:1"))
	if n.IsAdminToken("admin") {
		t.Error("a node without a view accepts a token")
	}
	n.lead(t)
	installUser(t, n)
	v := n.views.Current()
	tenanttest.Install(t, n.views, &atollpb.ViewFrame{
		FromRevision: v.Revision(), Revision: v.Revision() + 1, Last: true,
		Namespaces: []*atollpb.Namespace{{Id: 1, Name: "default", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
		Tokens: []*atollpb.Token{
			{Id: "t3", NamespaceId: 1, Hash: v.HashSecret([]byte("admin")), Role: atollpb.Role_ROLE_ADMIN},
			{Id: "t4", NamespaceId: 1, Hash: v.HashSecret([]byte("expired")), Role: atollpb.Role_ROLE_ADMIN, ExpiresMs: 1},
		},
	})
	for secret, want := range map[string]bool{"admin": true, "expired": false, "secret": false, "unknown": false, "": false} {
		if got := n.IsAdminToken(secret); got != want {
			t.Errorf("%q: got %v", secret, got)
		}
	}
}
