package placement

import (
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// The errors of the requests that a promotion ends.
const (
	reasonCancelled = "a standby region was promoted"
	reasonUndone    = "it was undone by the promotion of a standby region that had not received it"
)

// settlement applies the rules of promotion.go to one namespace.
type settlement struct {
	inventory
	lineageID string
	at        Moment
	namespace *atollpb.Namespace
	rollbacks []Rollback
	unserved  []Shard // The active shards that have no copy, or whose owner waits for its data.
}

func (s *settlement) run() {
	moving := s.cancelMoves()
	for _, shard := range s.childrenOf(0) {
		s.settle(shard)
	}
	for _, shard := range AllShards(s.namespace) {
		s.listOtherCopies(shard)
		if shard.IsActive() && moving[shard.ID] {
			s.report(shard, MoveCancelled, 0)
		}
	}
	s.listForgottenChildren()
}

func (s *settlement) report(shard Shard, kind RollbackKind, switchedMs int64) {
	rollback := Rollback{Namespace: s.namespace.Name, Kind: kind, Group: shard.Owner(), SwitchedMs: switchedMs}
	if !shard.IsRoot() {
		rollback.Shard = shard.ID
	}
	s.rollbacks = append(s.rollbacks, rollback)
}

func (s *settlement) cancelMoves() (cancelled map[ShardID]bool) {
	cancelled = map[ShardID]bool{}
	for _, shard := range ActiveShards(s.namespace) {
		awaitsSplit := NextSplit(s.namespace.Reshard, shard.Slots) != nil
		cancelled[shard.ID] = Moving(shard.Placement) || awaitsSplit
		SetPlacement(s.namespace, shard.ID, End(shard.Placement, Cancelled, reasonCancelled, s.at))
	}
	if Resharding(s.namespace) {
		EndReshard(s.namespace, Cancelled, reasonCancelled, s.at)
	}
	return cancelled
}

// childrenOf returns the shards that have replaced a parent. For 0, it returns those with which the namespace was created.
func (s *settlement) childrenOf(parent ShardID) []Shard {
	return slices.DeleteFunc(AllShards(s.namespace), func(shard Shard) bool {
		return shard.Parent != parent || shard.Placement.GetState() == Unused
	})
}

// needsParent reports whether the logs end before some of a child's slots have arrived. A child whose copy has arrived and was dropped
// early doesn't count, because its siblings would lose writes that are older than the end of every log.
func (s *settlement) needsParent(child Shard) bool {
	if s.hasEverArrived(child) {
		return false
	}
	if child.IsActive() {
		return !s.keepsOwner(child)
	}
	return slices.ContainsFunc(s.childrenOf(child.ID), s.needsParent)
}

// settle decides which copies serve the slots of an active or retired shard.
func (s *settlement) settle(shard Shard) {
	last := s.lastOwnerWithCopy(shard)
	switch {
	case !shard.IsActive():
		s.settleSplit(shard, last)
	case s.waits(shard.Owner()):
		s.unserved = append(s.unserved, shard)
	case s.keepsOwner(shard):
	case last >= 0:
		s.returnToOwner(shard, last, MoveUndone)
	default:
		s.unserved = append(s.unserved, shard)
		s.report(shard, NoCopy, 0)
	}
}

func (s *settlement) settleSplit(parent Shard, lastOwner int) {
	children := s.childrenOf(parent.ID)
	// A child of a restored cluster may have been missing for long, while its siblings took writes.
	canUndo := lastOwner >= 0 && parent.Placement.Restored == nil
	if !canUndo || !slices.ContainsFunc(children, s.needsParent) {
		for _, child := range children {
			s.settle(child)
		}
		return
	}
	s.abandon(children, parent.Placement.RetiredBy)
	s.returnToOwner(parent, lastOwner, SplitUndone)
	if s.namespace.Reshard != nil {
		EndReshard(s.namespace, Cancelled, reasonUndone, s.at)
	}
}

// abandon makes shards and their descendants unused. Their records name the undone split, for UndoneSplit.
func (s *settlement) abandon(shards []Shard, split uint64) {
	for _, shard := range shards {
		s.abandon(s.childrenOf(shard.ID), split)
		groups := []uint32{shard.Owner()}
		for _, stale := range shard.Placement.Stale {
			groups = append(groups, stale.Group)
		}
		unused := &atollpb.Placement{Owner: shard.Owner(), State: Unused, PlacedBy: split}
		SetPlacement(s.namespace, shard.ID, Discard(unused, groups, 0, s.at))
	}
}

// returnToOwner makes a shard active in the group with the given index in owners, as if it had never left.
func (s *settlement) returnToOwner(shard Shard, index int, kind RollbackKind) {
	owner := owners(shard.Placement)[index]
	next := clone(shard.Placement)
	next.State = Active
	next.RetiredBy = 0
	next.RetiredMs = 0
	next.Owner = owner.Group
	next.PlacedBy = owner.PlacedBy
	next.Past = next.Past[:index]
	next.Assignment = nil
	unlist(next, owner.Group)
	if next.Request != nil {
		next.Request.Error = reasonUndone
		setState(next, Cancelled, s.at)
	}
	SetPlacement(s.namespace, shard.ID, next)
	shard.Placement = next
	s.report(shard, kind, owner.UntilMs)
}

// listOtherCopies lists the outdated copies of a shard that no listing covers. It holds those that an operator may still need.
func (s *settlement) listOtherCopies(shard Shard) {
	next := shard.Placement
	for _, group := range s.groups {
		c := s.copies[group][shard.ID]
		if serves(next, group) || !s.isOutdated(shard, group, c) {
			continue
		}
		listed := StaleIn(next, group)
		dropAtMs := listed.GetDropAtMs()
		mayBeNeeded := c.Phase == Complete && overlapsAny(shard, s.unserved)
		if mayBeNeeded { // An assignment refuses a discarded copy that has no grace period.
			dropAtMs = s.at.TimeMs + unservedGrace.Milliseconds()
		}
		if !Covers(listed, s.lineageID, c) {
			next = Discard(next, []uint32{group}, dropAtMs, s.at)
		}
		if mayBeNeeded || listed.GetAwaitsStandby() {
			next = Hold(next, group)
		}
	}
	SetPlacement(s.namespace, shard.ID, next)
}

// isOutdated reports whether a group that doesn't serve a shard may have rows of it, and the metadata knows that they aren't the newest.
// It doesn't know that for the copies that an earlier restore has left to the operator.
func (s *settlement) isOutdated(shard Shard, group uint32, c Copy) bool {
	switch {
	case c.Phase == Dropped:
		return false
	case c.Phase == Incoming, c.History == s.lineageID:
		return true
	case c == Copy{} && len(shard.Placement.GetPast()) == PastMax: // The record may have forgotten where the shard was created.
		return true
	}
	return slices.ContainsFunc(owners(shard.Placement), func(owner *atollpb.PastOwner) bool {
		return shard.Placement.GetState() != Unused && owner.Group == group && owner.PlacedBy == c.Move
	})
}

// listForgottenChildren lists the children of abandoned splits whose records were removed after a drop that the log lacks.
func (s *settlement) listForgottenChildren() {
	var forgotten []Location
	for _, child := range s.children[s.namespace.Id] {
		_, known := FindShard(s.namespace, child.Shard)
		if !known && child.History == s.lineageID {
			forgotten = append(forgotten, child.Location)
		}
	}
	AssignOrphans(s.namespace, RootShard(s.namespace.Id, s.namespace.Placement), nil, forgotten, false, 0, s.at)
}
