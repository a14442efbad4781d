package witness

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A store names a shard's rows by its id alone, and both branches have issued the ids above the fork. So in a group that continues
// with a losing branch's data, whatever is stored under such an id is foreign to the winner's shard. That includes the record of
// its arrival, because the ids of moves repeat too. Two rules keep those rows from being served:
//
//   - A shard that the group owns returns to its previous owner, or gets a new id.
//   - For any other shard, the group's copy is listed as stale, without a grace period. A move replaces such a copy, and an
//     assignment to the group is refused until it has been dropped.

// settleShards applies those rules. The groups must be settled.
func (p *plan) settleShards() error {
	for _, n := range p.view.Namespaces {
		p.cancelMoves(n)
		p.keepUnsealedCopies(n)
	}
	p.renumberShards()
	for _, loser := range p.losers {
		if err := p.settleChildren(loser); err != nil {
			return err
		}
	}
	groups := slices.Sorted(maps.Keys(p.foreignAbove))
	for _, n := range p.view.Namespaces {
		if isPurged(n) {
			continue
		}
		for _, shard := range placement.AllShards(n) {
			foreign := slices.DeleteFunc(slices.Clone(groups), func(g uint32) bool { return !p.isForeign(g, shard.ID) })
			if len(foreign) > 0 {
				placement.SetPlacement(n, shard.ID, placement.Discard(shard.Placement, foreign, 0, p.moment()))
			}
		}
	}
	return nil
}

// isForeign reports whether a group may have another namespace's rows under an id.
func (p *plan) isForeign(group uint32, id placement.ShardID) bool {
	fork, ok := p.foreignAbove[group]
	return ok && uint64(id) > fork && uint64(id) <= p.issuedMax
}

func (p *plan) moment() placement.Moment {
	return placement.Moment{Revision: p.revision, TimeMs: time.Now().UnixMilli()}
}

func isPurged(n *atollpb.Namespace) bool {
	return n.State == atollpb.NamespaceState_NAMESPACE_STATE_DELETED
}

func retainUntilMs() int64 { return time.Now().Add(retainDays * 24 * time.Hour).UnixMilli() }

func shardsByID(view *atollpb.ViewFrame) map[placement.ShardID]placement.Shard {
	index := map[placement.ShardID]placement.Shard{}
	for _, n := range view.Namespaces {
		for _, shard := range placement.AllShards(n) {
			index[shard.ID] = shard
		}
	}
	return index
}

// cancelMoves comes first, because the copy in the target of an open move can't be listed as stale.
func (p *plan) cancelMoves(n *atollpb.Namespace) {
	const reason = "the metadata was recovered from another node"
	if placement.Resharding(n) {
		placement.EndReshard(n, placement.Cancelled, reason, p.moment())
	}
	for _, shard := range placement.ActiveShards(n) {
		if placement.Moving(shard.Placement) {
			placement.SetPlacement(n, shard.ID, placement.End(shard.Placement, placement.Cancelled, reason, p.moment()))
		}
	}
}

// keepUnsealedCopies extends the grace period of the copies in groups whose data has not seen the move that made them stale. Such a
// copy may have taken writes since, and is the only one if the move's target has an older disk too.
func (p *plan) keepUnsealedCopies(n *atollpb.Namespace) {
	for _, shard := range placement.AllShards(n) {
		for _, stale := range shard.Placement.GetStale() {
			left, ok := placement.LeftBehind(shard.Placement, "")[stale.Group]
			if !ok || p.isForeign(stale.Group, shard.ID) || left.SealedBy <= p.dataRevision[stale.Group] {
				continue
			}
			stale.DropAtMs = max(stale.DropAtMs, retainUntilMs())
			p.lossf("group %d has not seen namespace %s move away or split: its copy, with any later writes, is set aside for %d days", stale.Group, n.Name, retainDays)
		}
	}
}

// renumberShards handles the shards whose ids are foreign in their own group, which has none of their rows.
func (p *plan) renumberShards() {
	renumbered := map[uint64]uint64{}
	for _, n := range p.view.Namespaces {
		for _, shard := range placement.ActiveShards(n) {
			if !p.isForeign(shard.Owner(), shard.ID) || p.returnToPastOwner(n, shard) {
				continue
			}
			p.lastID++
			renumbered[uint64(shard.ID)] = p.lastID
			p.lossf("no node of group %d that answers has keys of namespace %s, whose id %d there becomes %d", shard.Owner(), n.Name, shard.ID, p.lastID)
		}
		n.Id = cmp.Or(renumbered[n.Id], n.Id)
		for _, shard := range n.Shards {
			shard.Id = cmp.Or(renumbered[shard.Id], shard.Id)
			shard.Parent = cmp.Or(renumbered[shard.Parent], shard.Parent)
		}
		slices.SortFunc(n.Shards, func(a, b *atollpb.Shard) int { return cmp.Compare(a.Id, b.Id) })
	}
	for _, token := range p.view.Tokens {
		token.NamespaceId = cmp.Or(renumbered[token.NamespaceId], token.NamespaceId)
	}
	p.view.Cluster.DefaultNamespaceId = cmp.Or(renumbered[p.view.Cluster.DefaultNamespaceId], p.view.Cluster.DefaultNamespaceId)
}

// returnToPastOwner assigns a shard to the last group that still has a copy from before a move, if there is one.
func (p *plan) returnToPastOwner(n *atollpb.Namespace, shard placement.Shard) (returned bool) {
	if isPurged(n) {
		return false
	}
	for _, past := range slices.Backward(shard.Placement.GetPast()) {
		if placement.StaleIn(shard.Placement, past.Group) == nil || p.isForeign(past.Group, shard.ID) {
			continue
		}
		placement.SetPlacement(n, shard.ID, placement.Assign(shard.Placement, past.Group, false, p.moment()))
		p.lossf("namespace %s (id %d) returns to group %d, without the writes since it left", n.Name, shard.ID, past.Group)
		return true
	}
	return false
}

// settleChildren handles the shards that a losing branch's splits have made. Their copies name their namespace by its id.
func (p *plan) settleChildren(loser *holding) error {
	fork := p.forkWith(loser)
	namespaces := branchdiff.ByID(p.view.Namespaces, (*atollpb.Namespace).GetId)
	shards := shardsByID(p.view)
	for _, theirs := range loser.view.Namespaces {
		ours := namespaces[theirs.Id]
		if ours == nil || isPurged(ours) {
			continue
		}
		for _, child := range placement.AllShards(theirs) {
			_, taken := shards[child.ID]
			if theirs.Id > fork && child.Parent != 0 && !taken {
				p.discardChild(ours, child)
			}
			inUse := child.IsActive() && p.isForeign(child.Owner(), child.ID)
			if theirs.Id > fork || !inUse || !taken {
				continue
			}
			if !p.acceptLoss {
				return fmt.Errorf("group %d has keys of namespace %s in shard %d, whose id both branches use: give --from-node %s to keep them, or --accept-loss",
					child.Owner(), ours.Name, child.ID, p.nameOf(loser))
			}
			p.lossf("group %d drops the keys that namespace %s has in shard %d", child.Owner(), ours.Name, child.ID)
		}
	}
	return nil
}

// discardChild lists the copies of another namespace's child as stale. They would otherwise be taken for orphans of n.
func (p *plan) discardChild(n *atollpb.Namespace, child placement.Shard) {
	var copies []placement.Location
	for _, group := range slices.Sorted(maps.Keys(p.foreignAbove)) {
		if p.isForeign(group, child.ID) {
			copies = append(copies, placement.Location{Shard: child.ID, Slots: child.Slots, Group: group})
		}
	}
	placement.AssignOrphans(n, placement.RootShard(n.Id, n.Placement), nil, copies, false, 0, p.moment())
}

// takenIDs returns the ids of the view's shards, and the former ids under which a move may have left the winner's rows in any group.
func (p *plan) takenIDs() map[placement.ShardID]bool {
	taken := map[placement.ShardID]bool{}
	for id, shard := range shardsByID(p.winner.view) {
		taken[id] = shard.Placement.GetRequest() != nil || shard.Placement.GetPlacedBy() != 0
	}
	for id := range shardsByID(p.view) {
		taken[id] = true
	}
	return taken
}

// retainDeleted keeps a namespace that only a loser has as a deleted one, if its keys are still there and its id is free.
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
	deleted.PurgeAtMs = retainUntilMs()
	p.view.Namespaces = append(p.view.Namespaces, deleted)
	return true
}
