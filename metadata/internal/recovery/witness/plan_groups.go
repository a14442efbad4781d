package witness

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// mergeNodes keeps the groups and data nodes that have joined on a losing branch.
func (p *plan) mergeNodes(loser *holding) {
	fork := p.forkWith(loser)
	nodes := branchdiff.ByID(p.view.Nodes, (*atollpb.Node).GetId)
	groups := branchdiff.ByID(p.view.Groups, (*atollpb.Group).GetId)
	theirs := branchdiff.ByID(loser.view.Nodes, (*atollpb.Node).GetId)
	for _, node := range p.diff(loser).RemovedNodes() {
		p.lossf("data node %s was removed, and is listed again: repeat atoll node remove", node.Id)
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
		case p.hasDroppedEntries(g, node):
			m.winning = append(m.winning, node)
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

// hasDroppedEntries reports whether a node's log is from before the fork, and has entries that a losing branch went without when it chose
// a primary among older disks. The node's view doesn't show that, because it may have followed that branch since.
func (p *plan) hasDroppedEntries(g *atollpb.Group, node *holding) bool {
	end := node.data.Written
	ours, _ := group.RecordOf(g)
	i := slices.IndexFunc(ours.Epochs, func(e group.EpochStart) bool { return e.Epoch == end.GetEpoch() })
	if i < 0 || !slices.Contains(g.InSync, node.id) {
		return false
	}
	log := group.Log{History: end.GetHistoryId(), Epochs: ours.Epochs[:i+1], Last: end.GetIndex()}
	for _, loser := range p.losers {
		other := branchdiff.ByID(loser.view.Groups, (*atollpb.Group).GetId)[g.Id]
		if other == nil || max(end.GetEpoch(), node.data.MinRevision) > p.forkWith(loser) {
			continue
		}
		theirs, _ := group.RecordOf(other)
		if _, dropped := theirs.DroppedAfter(log); dropped {
			return true
		}
	}
	return false
}

func (p *plan) isOnWinningBranch(node *holding) bool {
	return lineage.Contains(p.winner.claim, node.claim)
}

// settleGroup decides whose data a group continues with.
//
// Both branches may have used the same epochs, so logs of different branches can't be compared. If any member may have such a log,
// one member is made the primary by force. The others then keep what only they have, as after any forced failover, and serve
// nothing until they have its data.
func (p *plan) settleGroup(g *atollpb.Group) error {
	m := p.classify(g)
	for _, node := range slices.Concat(m.winning, m.common, m.losing) {
		p.dataRevision[g.Id] = max(p.dataRevision[g.Id], min(node.data.MinRevision, p.forkWith(node)))
	}
	if len(m.losing)+len(m.absent) == 0 {
		return nil
	}
	isInSync := func(node *holding) bool { return slices.Contains(g.InSync, node.id) }
	for _, id := range m.absent {
		replaceable := !slices.Contains(g.InSync, id) || slices.ContainsFunc(m.winning, isInSync)
		if replaceable && id != g.Record.GetWitness() {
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
		p.foreignAbove[g.Id] = fork
		return nil
	}
	primary := p.choosePrimary(g, p.activeFirst(candidates))
	if slices.Contains(m.losing, primary) {
		p.foreignAbove[g.Id] = p.forkWith(primary)
		p.keptData[g.Id] = primary
	}
	if len(m.winning) > 0 {
		p.reportOtherWrites(g, m.losing, primary)
	}
	p.forcePrimary(g, primary.data)
	p.notef("group %d continues with the data of node %s, and its other nodes take a full sync", g.Id, primary.id)
	for _, node := range m.losing {
		addPastHistory(g, node.data.Written.GetHistoryId())
	}
	return nil
}

// choosePrimary returns the candidate with the group's committed writes, and reports if there may be none.
func (p *plan) choosePrimary(g *atollpb.Group, candidates []*holding) *holding {
	for _, node := range candidates {
		if node.id == g.Record.GetWitness() { // The forced failover ends the halt that protects this node's writes.
			p.lossf("group %d had stopped for the writes of node %s, and continues without those that node %s took instead", g.Id, node.id, g.Primary)
			return node
		}
	}
	inSync := slices.ContainsFunc(candidates, func(node *holding) bool { return slices.Contains(g.InSync, node.id) })
	if !inSync && len(g.InSync) > 0 {
		p.lossf("group %d may lack acknowledged writes, because it continues with a node that was not in sync", g.Id)
	}
	return slices.MaxFunc(candidates, compareLogs)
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
