// Package position describes where a write is in a group's log, and decides from the group's table of epochs whether a
// failover has lost it. An index alone doesn't tell, because the new primary reuses the indexes of the entries that it lacks.
package position

import (
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Entry is the position of a write in the log.
type Entry struct {
	Index uint64 // 0 means that there is no write.
	Epoch uint64 // The epoch of the primary that replied.
	// History identifies the log itself: a forced failover, for example, begins a new history. Indexes of different
	// histories can't be compared.
	History string
}

// In returns the position of the entry at index in a primary's store. The caller must hold a store handle, so
// that the epoch can't change.
func In(data *store.Store, index uint64) Entry {
	at := data.Applied()
	return Entry{index, at.Epoch, at.History}
}

// Applied returns the last entry that a store has applied. On a former primary that may be an entry which the group has
// lost, until the node's full sync ends.
func Applied(data *store.Store) Entry {
	at := data.Applied()
	return Entry{at.Index, at.Epoch, at.History}
}

// FromProto is the inverse of Entry.Proto. p may be nil.
func FromProto(p *atollpb.Position) Entry { return Entry{p.GetIndex(), p.GetEpoch(), p.GetHistoryId()} }

// Proto returns the form in which the position is sent to another node.
func (w Entry) Proto() *atollpb.Position {
	return &atollpb.Position{HistoryId: w.History, Epoch: w.Epoch, Index: w.Index}
}

// SurvivingIndex returns w.Index if the write is still in the group's log. If a failover has truncated the write, it
// returns the last earlier index that has survived.
func (w Entry) SurvivingIndex(g *atollpb.Group) uint64 {
	epochs := g.GetEpochs()
	for i, e := range epochs {
		switch {
		case e.GetEpoch() <= w.Epoch:
		case i > 0 && epochs[i-1].GetEpoch() != w.Epoch: // No entry of the write's epoch has survived.
			return 0
		default:
			return min(w.Index, e.GetStartIndex()-1)
		}
	}
	return w.Index
}

// IsLost reports whether a failover has truncated the write from the log.
func (w Entry) IsLost(g *atollpb.Group) bool { return w.SurvivingIndex(g) < w.Index }

// Merge returns a position that covers both w and the next write. The next write's index may be lower, because a write
// that changes nothing reports the entry that it depends on.
func (w Entry) Merge(next Entry) Entry {
	if w.Epoch == next.Epoch {
		next.Index = max(next.Index, w.Index)
	}
	return next
}

// MergeUnordered is like Merge, for writes in any order. If their epochs differ, the result also covers what has survived of the
// earlier write, provided that g knows the later epoch.
func (w Entry) MergeUnordered(other Entry, g *atollpb.Group) Entry {
	if other.Epoch < w.Epoch {
		w, other = other, w
	}
	if w.History == other.History && w.Epoch < other.Epoch && other.Epoch <= g.GetEpoch() {
		other.Index = max(other.Index, w.SurvivingIndex(g))
	}
	return w.Merge(other)
}

// InCurrentOrPreviousEpoch reports whether the entry belongs to the group's current or previous epoch. If it is older, another node may
// have been the primary in between, and the batch may have read data that was already overwritten.
func (w Entry) InCurrentOrPreviousEpoch(g *atollpb.Group) bool {
	return g.GetEpoch() == w.Epoch || IsPreviousEpoch(g, w.Epoch)
}

// IsPreviousEpoch reports whether epoch directly precedes the group's current one.
func IsPreviousEpoch(g *atollpb.Group, epoch uint64) bool {
	epochs := g.GetEpochs()
	return len(epochs) > 1 && epochs[len(epochs)-2].GetEpoch() == epoch
}
