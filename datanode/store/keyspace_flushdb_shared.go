package store

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// SharedFlush identifies a flush of several shards, or a restore or an undo that replaces their databases. Each shard
// retains every database that it covers, even an empty one, so a missing record always means that data may be missing.
// It needs feature.Shards, and must be committed at most once in each shard.
type SharedFlush struct {
	Number uint64
	Slots  int    // The number of slots of all shards that it covers.
	Undoes uint64 // The flush whose data replaces the databases, or 0. An interrupted undo is recognized by it.
}

// sharedFlushesMax takes the place of detachedMax for shared flushes. It counts flushes instead of databases, so that
// all shards give up the same ones.
const sharedFlushesMax = 32

// NewSharedFlush numbers a flush of shards that have the given number of slots in total. n is the first of these shards,
// and group is this node's group.
func (n *Namespace) NewSharedFlush(group uint32, slots int) *SharedFlush {
	for {
		last := n.lastFlushID.Load()
		if number := placement.FlushNumber(n.store.opts.Now().UnixMilli(), last, group); n.lastFlushID.CompareAndSwap(last, number) {
			return &SharedFlush{Number: number, Slots: slots}
		}
	}
}

// sharesFlush reports whether emptying db is part of a shared flush. Only the transaction's first flush of db is.
func (tx *Tx) sharesFlush(db DB) bool {
	return tx.opts.Flush != nil && !slices.ContainsFunc(tx.remap, func(r remap) bool { return r.db == db.i })
}

// expireOldestFlushes ends the grace period of all but the given number of flushes.
func (n *Namespace) expireOldestFlushes(most int) {
	list := n.UndoableFlushDBs()
	for _, flush := range list[min(most, len(list)):] {
		for _, d := range flush.Databases {
			d.ks.endRetention()
		}
	}
}
