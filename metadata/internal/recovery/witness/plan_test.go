package witness

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	original = "a1-20"
	regrown  = "a1-10 b12-30"
)

// holder returns a data node with a state of the metadata, whose log ends in an epoch.
func holder(id, state string, epoch uint64) *holding {
	view := lineagetest.View(state)
	return &holding{
		address: address{nodeKey: nodeKey{id: id}}, view: view, claim: lineage.Of(view.Cluster, view.Revision),
		data: &atollpb.HeldData{Member: &atollpb.Member{Node: id}, Written: &atollpb.Position{Epoch: epoch}},
	}
}

func planFor(winner, loser *holding, others ...*holding) *plan {
	p := &plan{
		survey: &survey{service: winner, nodes: map[nodeKey]*holding{}}, winner: winner, losers: []*holding{loser}, view: winner.view,
		issuedMax: 100, lastID: 100, revision: 200,
		foreignAbove: map[uint32]uint64{}, dataRevision: map[uint32]uint64{}, keptData: map[uint32]*holding{},
	}
	for _, node := range append(others, winner, loser) {
		p.nodes[node.nodeKey] = node
	}
	return p
}

func TestChoiceOfPrimary(t *testing.T) {
	for _, c := range []struct {
		name, inSync, witness string
		primary               string // Empty if the recovery is refused.
		losses                int    // One is always the losing node's writes.
	}{
		{name: "in sync", inSync: "newer", primary: "newer", losses: 1},
		{name: "not in sync", inSync: "losing", primary: "newer", losses: 2},
		{name: "halted", inSync: "newer", witness: "older", primary: "older", losses: 2},
		{name: "halted for an absent node", inSync: "newer", witness: "absent"},
	} {
		p := planFor(holder("newer", original, 15), holder("losing", regrown, 25), holder("older", original, 5))
		g := &atollpb.Group{
			Id: 1, Primary: "newer", Replicas: []string{"absent", "losing", "older"}, InSync: []string{c.inSync},
			Record: &atollpb.GroupRecord{Witness: c.witness},
		}
		primary := ""
		if p.settleGroup(g) == nil {
			primary = g.Primary
		}
		if primary != c.primary || len(p.losses) != c.losses {
			t.Errorf("%s: the primary is %q, and the losses are %q", c.name, primary, p.losses)
		}
	}
}

// The operator keeps the branch that grew from the older disk. It has changed a token that the original branch had revoked.
func TestChangedTokenStaysRevoked(t *testing.T) {
	p := planFor(holder("service", regrown, 0), holder("witness", original, 0))
	p.winner.claim.Segments[len(p.winner.claim.Segments)-1].BeganMs = 2000
	p.view.Tokens = []*atollpb.Token{
		{Id: "changed", CreatedMs: 1000, ModifiedRevision: 15},
		{Id: "new", CreatedMs: 2000, ModifiedRevision: 12},
	}
	p.mergeTokens(p.losers[0])
	if !slices.Equal(p.revoke, []string{"changed"}) {
		t.Errorf("the tokens %q are revoked", p.revoke)
	}
}

// The losing branch no longer has namespace 5, to which the winner has added a token.
func TestTokensOfADeletedNamespaceAreRevoked(t *testing.T) {
	const active = atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE
	inGrace := &atollpb.Namespace{Id: 5, ModifiedRevision: 14, State: atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE}
	tombstone := &atollpb.Namespace{Id: 5, ModifiedRevision: 14, State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED}
	for _, c := range []struct {
		name     string
		loser    *atollpb.Namespace // Nil if it is purged.
		modified uint64             // The winner's last change of the namespace.
		oldToken bool
		revoked  []string
	}{
		{name: "in its grace period", loser: inGrace, modified: 5, revoked: []string{"new"}},
		{name: "a tombstone", loser: tombstone, modified: 5, revoked: []string{"new"}},
		{name: "purged", modified: 5, revoked: []string{"new"}},
		{name: "changed by the winner", loser: tombstone, modified: 13, oldToken: true, revoked: []string{"old", "new"}},
		{name: "perhaps undeleted by the winner", loser: tombstone, modified: 13},
		{name: "purged, and perhaps undeleted", modified: 13},
	} {
		p := planFor(holder("witness", original, 0), holder("service", regrown, 0))
		p.view.Namespaces = []*atollpb.Namespace{{Id: 5, ModifiedRevision: c.modified, State: active}, {Id: 6, State: active}, {Id: 12, State: active}}
		p.view.Tokens = []*atollpb.Token{
			{Id: "new", NamespaceId: 5, ModifiedRevision: 15},
			{Id: "of a changed namespace", NamespaceId: 6, ModifiedRevision: 16},
			{Id: "of a reused id", NamespaceId: 12, ModifiedRevision: 17},
		}
		if c.oldToken {
			p.view.Tokens = append(p.view.Tokens, &atollpb.Token{Id: "old", NamespaceId: 5, ModifiedRevision: 5})
		}
		loser := p.losers[0]
		loser.view.Namespaces = []*atollpb.Namespace{
			{Id: 6, ModifiedRevision: 15, State: active},
			{Id: 12, ModifiedRevision: 16, State: inGrace.State},
		}
		if c.loser != nil {
			loser.view.Namespaces = append(loser.view.Namespaces, c.loser)
		}
		p.mergeTokens(loser)
		if !slices.Equal(p.revoke, c.revoked) || len(p.losses) != min(1, len(c.revoked)) {
			t.Errorf("%s: the tokens %q are revoked, and the losses are %q", c.name, p.revoke, p.losses)
		}
		p.mergeNamespaces(loser)
		report := strings.Join(p.losses, "\n")
		if strings.Contains(report, "without tokens") != (c.loser == nil && c.revoked != nil) {
			t.Errorf("%s: the tokens %q are revoked, and the report is:\n%s", c.name, p.revoke, report)
		}
	}
}

// The losing branch has split a common namespace into a shard whose id is a namespace of the winner.
func TestCommonKeysAreDroppedOnlyOnRequest(t *testing.T) {
	for _, acceptLoss := range []bool{false, true} {
		p := planFor(holder("witness", original, 0), holder("service", regrown, 0))
		p.service = p.losers[0]
		p.service.id = "a server"
		p.acceptLoss = acceptLoss
		p.foreignAbove[1] = 10
		p.view.Namespaces = []*atollpb.Namespace{{Id: 5}, {Id: 15, Placement: &atollpb.Placement{Owner: 2}}}
		p.losers[0].view.Namespaces = []*atollpb.Namespace{
			{Id: 5, Placement: &atollpb.Placement{State: placement.Retired}, Shards: []*atollpb.Shard{{Id: 15, Parent: 5}}},
		}
		err := p.settleShards()
		if (err == nil) != acceptLoss || (len(p.losses) > 0) != acceptLoss {
			t.Errorf("with acceptLoss %v: %v, and the losses are %q", acceptLoss, err, p.losses)
		}
		if err != nil && !strings.Contains(err.Error(), "--from-node service ") {
			t.Errorf("the advice doesn't name the service's branch: %v", err)
		}
	}
}

// The branches fork at revision 10, in epoch 5. The continued log ends at index 100 of that epoch.
func TestWritesOfTheLosingBranch(t *testing.T) {
	for _, c := range []struct {
		name            string
		replicaRevision uint64 // When the second node registered.
		electedAt, last uint64 // The first index of the losing branch's epoch, and the end of its log.
		loses           bool
	}{
		{name: "only an election", replicaRevision: 6, electedAt: 50, last: 50},
		{name: "one write", replicaRevision: 6, electedAt: 50, last: 51, loses: true},
		{name: "as long in the common epoch", replicaRevision: 6, electedAt: 101, last: 101},
		{name: "longer in the common epoch", replicaRevision: 6, electedAt: 102, last: 102, loses: true},
		{name: "alone at the fork", replicaRevision: 20, electedAt: 50, last: 50, loses: true},
	} {
		primary := holder("newer", original, 5)
		primary.data.Written.Index = 100
		losing := holder("losing", regrown, 25)
		losing.data.Written.Index = c.last
		epochs := group.StartMessages([]group.EpochStart{{Epoch: 5, Index: 1}, {Epoch: 25, Index: c.electedAt}})
		losing.view.Groups = []*atollpb.Group{{Id: 1, Primary: "losing", Replicas: []string{"replica"}, Epochs: epochs}}
		losing.view.Nodes = []*atollpb.Node{{Id: "losing", RegisteredRevision: 5}, {Id: "replica", RegisteredRevision: c.replicaRevision}}
		p := planFor(primary, losing)
		p.reportOtherWrites(&atollpb.Group{Id: 1, Epochs: epochs[:1]}, []*holding{losing}, primary)
		if (len(p.losses) > 0) != c.loses {
			t.Errorf("%s: the losses are %q", c.name, p.losses)
		}
	}
}
