package placement

import (
	"errors"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// A standby region receives each group's log by itself. If it received the source's drop before the target's arrival, it would have no
// copy of the shard. So the source's copy is held until every region has the copies that replace it. The switch doesn't wait for that.

// errAwaitsStandby is the refusal of Open for a move that AwaitsStandby.
var errAwaitsStandby = errors.New("a standby region has not received its previous move yet")

// Hold makes a group's stale copy wait for Release.
func Hold(p *atollpb.Placement, group uint32) *atollpb.Placement {
	if StaleIn(p, group) == nil {
		return p
	}
	next := clone(p)
	StaleIn(next, group).AwaitsStandby = true
	return next
}

// HeldCopies returns the stale copies that wait for Release.
func HeldCopies(p *atollpb.Placement) (held []*atollpb.StaleCopy) {
	for _, stale := range p.GetStale() {
		if stale.AwaitsStandby {
			held = append(held, stale)
		}
	}
	return held
}

// AwaitsStandby reports whether a queued move must wait for Release, because it would replace a held copy, or push that copy's group out
// of the list of past owners. A forced move doesn't wait.
func AwaitsStandby(p *atollpb.Placement) bool {
	request := p.GetRequest()
	if request.GetForce() || IsSplit(request) {
		return false
	}
	return StaleIn(p, request.GetTarget()).GetAwaitsStandby() || len(HeldCopies(p)) >= PastMax
}

// overrideHold records that a group's copy is deleted, if that copy is held.
func overrideHold(p *atollpb.Placement, group uint32) {
	if stale := StaleIn(p, group); stale.GetAwaitsStandby() {
		stale.AwaitsStandby = false
		p.DroppedEarly = true
	}
}

func isUnconfirmed(p *atollpb.Placement) bool { return p.GetDroppedEarly() || len(HeldCopies(p)) > 0 }

// HasUnconfirmed reports whether any of a namespace's shards waits for Release.
func HasUnconfirmed(n *atollpb.Namespace) bool {
	return isUnconfirmed(n.Placement) || slices.ContainsFunc(n.Shards, func(s *atollpb.Shard) bool { return isUnconfirmed(s.Placement) })
}

// Unconfirmed returns the active shards for whose arrival Release waits.
func Unconfirmed(n *atollpb.Namespace) []Shard {
	waiting := slices.DeleteFunc(AllShards(n), func(s Shard) bool { return !isUnconfirmed(s.Placement) })
	return slices.DeleteFunc(ActiveShards(n), func(s Shard) bool { return !overlapsAny(s, waiting) })
}

func overlapsAny(s Shard, others []Shard) bool {
	return slices.ContainsFunc(others, func(other Shard) bool { return other.Slots.Overlaps(s.Slots) })
}

// HasArrived reports whether c is the complete copy that a move, or the assignment with that revision, has placed in its group.
func (c Copy) HasArrived(placedBy uint64) bool { return c.Phase == Complete && c.Move == placedBy }

// Release ends the holds on the copies of the shards in n whose slots have all arrived. arrived has the Placement.placed_by of the copy that
// every region has of a shard, so a confirmation that is older than the shard's latest move has no effect.
func Release(n *atollpb.Namespace, arrived map[ShardID]uint64) (changed bool) {
	missing := slices.DeleteFunc(ActiveShards(n), func(s Shard) bool {
		placedBy, ok := arrived[s.ID]
		return ok && placedBy == s.Placement.GetPlacedBy()
	})
	for _, s := range AllShards(n) {
		if !isUnconfirmed(s.Placement) || overlapsAny(s, missing) {
			continue
		}
		next := clone(s.Placement)
		next.DroppedEarly = false
		for _, stale := range next.Stale {
			stale.AwaitsStandby = false
		}
		SetPlacement(n, s.ID, next)
		changed = true
	}
	return changed
}
