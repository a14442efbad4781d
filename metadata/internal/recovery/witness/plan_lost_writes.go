package witness

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// reportOtherWrites reports the writes that the nodes of losing branches set aside when they follow the primary.
func (p *plan) reportOtherWrites(g *atollpb.Group, losing []*holding, primary *holding) {
	for _, node := range losing {
		if p.mayHaveOwnWrites(g, node, primary) {
			p.lossf("node %s may have taken writes on another branch, and group %d continues without them: see lost_writes in atoll status", node.id, g.Id)
		} else if node.data.Leading {
			p.notef("if node %s takes a write during the recovery, atoll status lists it under lost_writes", node.id)
		}
	}
}

// mayHaveOwnWrites reports whether a node of a losing branch may have entries that the primary lacks, other than the first of each epoch.
func (p *plan) mayHaveOwnWrites(g *atollpb.Group, node, primary *holding) bool {
	i := slices.IndexFunc(p.losers, func(loser *holding) bool { return lineage.Contains(loser.claim, node.claim) })
	if i < 0 {
		return true
	}
	other := branchdiff.ByID(p.losers[i].view.Groups, (*atollpb.Group).GetId)[g.Id]
	if other == nil {
		return true
	}
	fork := p.forkWith(node)
	if countMembersAt(fork, other, p.losers[i].view) < 2 { // A group's only node resumes its epoch, so equal indexes prove nothing.
		return true
	}
	theirs, laterEpochs := logBefore(fork, other, node.data.Written)
	ours, _ := logBefore(fork, g, primary.data.Written)
	shared, known := group.Fork(theirs, ours)
	return !known || node.data.Written.GetIndex() > shared+laterEpochs
}

// logBefore returns the part of a member's log that is in epochs up to a revision, and the number of its later epochs.
func logBefore(revision uint64, g *atollpb.Group, end *atollpb.Position) (log group.Log, laterEpochs uint64) {
	log = group.Log{History: end.GetHistoryId(), Last: end.GetIndex()}
	for _, start := range group.StartsOf(g.GetEpochs()) {
		switch {
		case start.Epoch > end.GetEpoch():
		case start.Epoch <= revision:
			log.Epochs = append(log.Epochs, start)
		default:
			log.Last = min(log.Last, start.Index-1)
			laterEpochs++
		}
	}
	return log, laterEpochs
}

// countMembersAt returns how many of a group's nodes had registered by a revision.
func countMembersAt(revision uint64, g *atollpb.Group, view *atollpb.ViewFrame) (count int) {
	for _, node := range view.Nodes {
		if node.RegisteredRevision <= revision && raftfsm.HasMember(g, node.Id) {
			count++
		}
	}
	return count
}
