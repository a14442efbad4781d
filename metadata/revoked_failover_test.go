package metadata

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A data node with a stale view still forwards the FAILOVER of a revoked admin, so the metadata node must refuse it.
func TestP3FailoverOfARevokedToken(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		p := newProcess(t, "meta1")
		cluster := p.ready()
		p.token("tok_x", raftfsm.DefaultNamespace, atollpb.Role_ROLE_ADMIN)
		newDataNode(t, "n1").joins(p)
		if _, err := p.node.consensus.Propose(t.Context(), &raftfsm.RevokeToken{TokenRef: raftfsm.TokenRef{ID: "tok_x"}}, consensus.ProposeOptions{}); err != nil {
			t.Fatal(err)
		}
		got, err := p.metadata().HandOver(t.Context(), &atollpb.HandOverRequest{ClusterId: cluster, NodeId: "n1", TokenId: "tok_x"})
		if err != nil || !strings.Contains(got.GetRefused(), "revoked") {
			t.Errorf("%v, %v", got, err)
		}
	})
}
