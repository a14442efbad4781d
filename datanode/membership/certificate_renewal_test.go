package membership

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/mtls"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// TestEnrolled checks which peers a data node accepts: nodes of its view that present their key, nodes that appear in the
// view while their call waits, and nodes that joined under an earlier release and so have no recorded key.
func TestEnrolled(t *testing.T) { bubbletest.Run(t, testEnrolled) }

func testEnrolled(t *testing.T) {
	views := tenanttest.OpenViews(t)
	key := func(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }
	peer := func(id string, b byte) mtls.Peer {
		return mtls.Peer{Name: mtls.Name{ClusterID: "c1", NodeID: id, Roles: []mtls.Role{mtls.Data}}, KeySHA256: [32]byte(key(b))}
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	check := func(p mtls.Peer, want codes.Code) {
		t.Helper()
		if err := Enrolled(gone, views, p); status.Code(err) != want {
			t.Errorf("%s: %v, want %v", p.NodeID, err, want)
		}
	}
	check(peer("n1", 1), codes.Unavailable) // no view yet
	tenanttest.Install(t, views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 5,
		Cluster:    &atollpb.ClusterInfo{ClusterId: "c1", MetadataHistoryId: "m1", TokenKey: key(9), DefaultNamespaceId: 1},
		Namespaces: []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC}},
		Nodes:      []*atollpb.Node{{Id: "n1", KeySha256: key(1)}, {Id: "n2"}},
	})
	check(peer("n1", 1), codes.OK)
	check(peer("n1", 2), codes.Unavailable)
	check(peer("n2", 7), codes.OK)
	check(peer("n3", 3), codes.Unavailable)

	came := make(chan error, 1)
	go func() { came <- Enrolled(context.Background(), views, peer("n3", 3)) }()
	bubbletest.Wait()
	tenanttest.Install(t, views, &atollpb.ViewFrame{FromRevision: 5, Revision: 6, Last: true, Nodes: []*atollpb.Node{{Id: "n3", KeySha256: key(3)}}, RemovedNodes: []string{"n1"}})
	if err := <-came; err != nil {
		t.Errorf("a node that has just joined: %v", err)
	}
	check(peer("n1", 1), codes.Unavailable) // n1 has been removed.
}

// A node renews its certificate when the view says that its certificate authority is being replaced, and stops trusting the
// old authority when the view drops it. If the view lacks the node's authority, the view is outdated, and the node doesn't
// renew.
func TestAuthoritiesOfTheView(t *testing.T) {
	views := tenanttest.OpenViews(t)
	dir := t.TempDir()
	identity, err := mtls.OpenIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	r := &Renewer{Certificate: identity, Views: views}
	now := time.Now()
	certs, authorities := [][]byte{}, []*mtls.Authority{}
	for i := range 3 {
		cert, key, err := mtls.NewAuthority("c1", now)
		if err != nil {
			t.Fatal(err)
		}
		a, err := mtls.ReadAuthority(cert, key)
		if err == nil && i > 0 {
			var endorsement []byte
			if endorsement, err = authorities[i-1].Endorse(a.CA, "c1", now); err == nil {
				err = a.SetRotationCerts(endorsement, certs[i-1])
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		certs, authorities = append(certs, cert), append(authorities, a)
	}
	installs := func(a *mtls.Authority) {
		t.Helper()
		public, _ := identity.PublicKey()
		c, err := a.Issue(public, mtls.Name{ClusterID: "c1", NodeID: "n1", Roles: []mtls.Role{mtls.Data}}, now)
		if err == nil {
			err = identity.Install(c)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	revision := uint64(4)
	sees := func(next []byte, list ...[]byte) {
		t.Helper()
		revision++
		tenanttest.Install(t, views, &atollpb.ViewFrame{
			Full: true, Last: true, Revision: revision,
			Cluster: &atollpb.ClusterInfo{ClusterId: "c1", MetadataHistoryId: "m1", TokenKey: make([]byte, 32), DefaultNamespaceId: 1, Authorities: list},
			Namespaces: []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE,
				Durability: atollpb.Durability_DURABILITY_ASYNC}},
		})
		if got := r.nextAuthority(); !bytes.Equal(got, next) {
			t.Errorf("of %d authorities it is to renew by one of %d bytes", len(list), len(got))
		}
	}
	if r.nextAuthority() != nil {
		t.Error("it is to renew without a view")
	}
	installs(authorities[0])
	sees(nil) // A view lists no authorities before the first rotation.
	sees(nil, certs[0])
	sees(certs[1], certs[0], certs[1])
	r.Follows = true // The metadata node in the same process renews the certificate.
	sees(nil, certs[0], certs[1])
	r.Follows = false
	installs(authorities[1])
	sees(nil, certs[0], certs[1])
	sees(nil, certs[0])
	if err := r.renewOnce(t.Context()); err != nil { // Must succeed without a metadata client, because no renewal is due.
		t.Error(err)
	}
	sees(nil, certs[1])
	if err := r.renewOnce(t.Context()); err != nil {
		t.Error(err)
	}
	data, err := os.ReadFile(filepath.Join(dir, "node.crt"))
	if err != nil || bytes.Count(data, []byte("BEGIN CERTIFICATE")) != 3 { // The node's certificate, its authority's, and the endorsement.
		t.Errorf("it trusts more than the view: %s, %v", data, err)
	}
}
