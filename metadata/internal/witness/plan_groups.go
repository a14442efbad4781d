package witness

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/lineage"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// mergeNodes keeps the groups and data nodes that have joined on a losing branch.
func (p *plan) mergeNodes(loser *holding) {
	fork := p.forkWith(loser)
	nodes := byID(p.view.Nodes, (*atollpb.Node).GetId)
	groups := byID(p.view.Groups, (*atollpb.Group).GetId)
	theirs := byID(loser.view.Nodes, (*atollpb.Node).GetId)
	for _, node := range p.view.Nodes {
		if theirs[node.Id] == nil && node.RegisteredRevision <= fork {
			p.lossf("data node %s was removed, and is listed again: repeat atoll node remove", node.Id)
		}
	}
	for _, other := range loser.view.Groups {
		g := groups[other.Id]
		if g == nil && other.CreatedRevision <= fork { // The winner has removed it.
			continue
		}
		if g == nil {
			g = &atollpb.Group{Id: other.Id, Labels: other.Labels, CreatedRevision: other.CreatedRevision}
			p.view.Groups = append(p.view.Groups, g)
		}
		addPastHistory(g, other.HistoryId)
		for _, id := range membersOf(other) {
			node := theirs[id]
			if node.GetRegisteredRevision() <= fork {
				continue
			}
			if nodes[id] == nil {
				p.view.Nodes = append(p.view.Nodes, proto.CloneOf(node))
				p.addReplica(g, node)
			}
		}
	}
}

func membersOf(g *atollpb.Group) []string {
	if g.Primary == "" {
		return g.Replicas
	}
	return append([]string{g.Primary}, g.Replicas...)
}

func (p *plan) addReplica(g *atollpb.Group, node *atollpb.Node) {
	g.Replicas = append(g.Replicas, node.Id)
	slices.Sort(g.Replicas)
	if record, ok := group.RecordOf(g); ok {
		record.Register(group.Node{Member: group.Member{Node: node.Id, Incarnation: node.Incarnation}}, p.revision).WriteProto(g)
	}
	g.ModifiedRevision = p.revision
}

// addPastHistory lets nodes whose logs have a history id join the group, and take a full sync.
func addPastHistory(g *atollpb.Group, id string) {
	if id != "" && id != g.HistoryId && !slices.Contains(g.PastHistories, id) {
		g.PastHistories = append(g.PastHistories, id)
	}
}

// members are a group's nodes, by the branch under which they hold their data. Nodes without data are left out.
type members struct {
	winning []*holding // They have changes that only the winner has.
	common  []*holding // They have not seen the fork.
	losing  []*holding
	absent  []string
}

func (p *plan) classify(g *atollpb.Group) (m members) {
	for _, id := range membersOf(g) {
		node := p.nodes[nodeKey{id: id}]
		hasNode := func(loser *holding) bool { return lineage.Contains(loser.claim, node.claim) }
		switch {
		case node == nil:
			m.absent = append(m.absent, id)
		case node.data == nil || node.claim == nil:
		case p.isOnWinningBranch(node) && node.data.MinRevision < g.MinDataRevision: // An earlier recovery has set its data aside.
		case !p.isOnWinningBranch(node):
			m.losing = append(m.losing, node)
		case slices.ContainsFunc(p.losers, hasNode):
			m.common = append(m.common, node)
		default:
			m.winning = append(m.winning, node)
		}
	}
	return m
}

func (p *plan) isOnWinningBranch(node *holding) bool {
	return lineage.Contains(p.winner.claim, node.claim)
}

// settleGroup decides whose data a group continues with.
//
// Both branches may have used the same epochs, so logs of different branches can't be compared. If any member may have such a log,
// one member is made the primary by force. The others then keep what only they have, as after any forced promotion, and serve
// nothing until they have its data.
func (p *plan) settleGroup(g *atollpb.Group) error {
	m := p.classify(g)
	if len(m.losing)+len(m.absent) == 0 {
		return nil
	}
	isInSync := func(node *holding) bool { return slices.Contains(g.InSync, node.id) }
	for _, id := range m.absent {
		if !slices.Contains(g.InSync, id) || slices.ContainsFunc(m.winning, isInSync) {
			continue
		}
		if !p.acceptLoss {
			return fmt.Errorf("data node %s doesn't answer, and may have the newest data of group %d: start it, or give --accept-loss", id, g.Id)
		}
		p.lossf("group %d may lack writes that only data node %s has", g.Id, id)
	}
	candidates := slices.Concat(m.winning, m.common)
	if len(m.winning) == 0 {
		candidates = append(candidates, m.losing...)
	}
	if len(candidates) == 0 { // The data may return from any branch.
		fork := p.winner.claim.Revision
		for _, loser := range p.losers {
			fork = min(fork, p.forkWith(loser))
		}
		p.renumberShards(g, fork)
		return nil
	}
	primary := slices.MaxFunc(candidates, compareLogs)
	if !p.isOnWinningBranch(primary) {
		p.renumberShards(g, p.forkWith(primary))
		p.keptData[g.Id] = primary
	}
	p.forcePrimary(g, primary.data)
	p.notef("group %d continues with the data of node %s, and its other nodes take a full sync", g.Id, primary.id)
	for _, node := range m.losing {
		addPastHistory(g, node.data.Written.GetHistoryId())
		if len(m.winning) > 0 {
			p.notef("node %s keeps any writes that it took on another branch, and atoll status then lists them as lost_writes", node.id)
		}
	}
	return nil
}

// compareLogs orders the logs of one branch. An epoch's primary has the longest log, even if it was asked before its replicas.
func compareLogs(a, b *holding) int {
	leading := func(node *holding) int {
		if node.data.Leading {
			return 1
		}
		return 0
	}
	return cmp.Or(
		cmp.Compare(a.data.Written.GetEpoch(), b.data.Written.GetEpoch()),
		cmp.Compare(leading(a), leading(b)),
		cmp.Compare(a.data.Written.GetIndex(), b.data.Written.GetIndex()),
	)
}

func (p *plan) forcePrimary(g *atollpb.Group, data *atollpb.HeldData) {
	primary := group.MemberOf(data.Member)
	record, ok := group.RecordOf(g)
	if !ok {
		record = group.Record{MinInSync: 1, FailoverAfter: raftfsm.FailoverAfter, Failover: group.Arming}
	}
	for _, node := range p.view.Nodes {
		if node.Id == primary.Node {
			node.Incarnation = primary.Incarnation
		} else if !ok && raftfsm.HasMember(g, node.Id) {
			record = record.Register(group.Node{Member: group.Member{Node: node.Id, Incarnation: node.Incarnation}}, p.revision)
		}
	}
	former := g.HistoryId
	record = record.Register(group.Node{Member: primary}, p.revision)
	record.ForcePrimary(primary, newID(), p.revision).WriteProto(g)
	addPastHistory(g, former)
	addPastHistory(g, data.Written.GetHistoryId())
	g.Promotion = nil
	g.MinDataRevision = p.revision
	g.ModifiedRevision = p.revision
}

// renumberShards is for a group that continues with the data of a losing branch. That data has no rows of the shards that the
// winner has created there since the fork, and may have another namespace's rows under their ids. So they get new ids.
//
// A shard that has been moved or split needs none, because a group serves it only with the record of its arrival.
func (p *plan) renumberShards(g *atollpb.Group, fork uint64) {
	renumbered := map[uint64]uint64{}
	for _, n := range p.view.Namespaces {
		for _, shard := range placement.ActiveShards(n) {
			id := uint64(shard.ID)
			if shard.Owner() != g.Id || shard.Placement.GetPlacedBy() != 0 || id <= fork {
				continue
			}
			p.lastID++
			renumbered[id] = p.lastID
			p.lossf("no node of group %d that answers has keys of namespace %s, whose id %d there becomes %d", g.Id, n.Name, id, p.lastID)
		}
		n.Id = cmp.Or(renumbered[n.Id], n.Id)
		for _, shard := range n.Shards {
			shard.Id = cmp.Or(renumbered[shard.Id], shard.Id)
		}
		slices.SortFunc(n.Shards, func(a, b *atollpb.Shard) int { return cmp.Compare(a.Id, b.Id) })
	}
	for _, token := range p.view.Tokens {
		token.NamespaceId = cmp.Or(renumbered[token.NamespaceId], token.NamespaceId)
	}
	p.view.Cluster.DefaultNamespaceId = cmp.Or(renumbered[p.view.Cluster.DefaultNamespaceId], p.view.Cluster.DefaultNamespaceId)
}

// retainDeleted keeps a namespace that only a loser has as a deleted one, if its keys are still there and its id is free. taken has
// the ids of the view's shards.
func (p *plan) retainDeleted(loser *holding, n *atollpb.Namespace, taken map[placement.ShardID]bool) (retained bool) {
	if n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE || placement.Sharded(n) || n.Placement.GetRequest() != nil {
		return false
	}
	root := placement.RootShard(n.Id, n.Placement)
	primary := p.keptData[root.Owner()]
	if primary == nil || taken[root.ID] || !lineage.Contains(loser.claim, primary.claim) {
		return false
	}
	deleted := proto.CloneOf(n)
	deleted.State = atollpb.NamespaceState_NAMESPACE_STATE_IN_GRACE
	deleted.PurgeAtMs = time.Now().Add(retainDays * 24 * time.Hour).UnixMilli()
	p.view.Namespaces = append(p.view.Namespaces, deleted)
	return true
}
