package consensus

import (
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/hashicorp/raft"
)

// This file keeps the Raft log consistent with the snapshots.
//
// A follower that has fallen too far behind receives a snapshot and then the entries after it. Its old log ends
// somewhere below the snapshot. hashicorp/raft leaves those old entries in place unless the log store declares itself
// monotonic, so directories written by release 0.1.0 can have a gap between the old and the new
// entries. Raft never reads below the snapshot, so such a gap is not damage. A missing entry above the newest snapshot
// is damage, because Raft has to apply it.
//
// Declaring the store monotonic would lose acknowledged entries: Raft then deletes the whole log whenever it installs a
// snapshot, including entries beyond the snapshot, but continues as if it still had them. Instead, gapless itself
// deletes a log that ends below the snapshot, before Raft appends again. The deletion can't be delayed. Some of the old
// entries may never have been committed, and if this node became leader it could send them to a follower as committed
// while its own first entry was still being written. If the process crashes before the deletion, the next start deletes
// the old log.
//
// The log may also hold an entry with another term at the snapshot's last index, left from a time when this node led
// without followers. No entry from there on was ever committed. Raft caches the end of its log and would reject every
// entry that follows the snapshot, so the log is deleted and the node has to be restarted (errDiverged).

// indexRanges lists the indexes that a log contains, as contiguous ranges in ascending order.
type indexRanges []indexRange

// indexRange is a contiguous range of log indexes. Both ends are inclusive.
type indexRange struct{ first, last uint64 }

// add adds the next entry, whose index is above all others.
func (r *indexRanges) add(index uint64) {
	if n := len(*r); n > 0 && (*r)[n-1].last+1 == index {
		(*r)[n-1].last = index
		return
	}
	*r = append(*r, indexRange{index, index})
}

// entries yields the index of each entry.
func (r indexRanges) entries() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, s := range r {
			for index := s.first; ; index++ {
				if !yield(index) {
					return
				}
				if index == s.last { // tested before the increment, which could overflow
					break
				}
			}
		}
	}
}

// checkContiguous returns ErrDamage if any entry between the snapshot's index and the end of the log is missing.
func (r indexRanges) checkContiguous(snapshot uint64) error {
	next := snapshot + 1
	for _, s := range r {
		switch {
		case s.last < next:
			continue
		case s.first > next:
			return fmt.Errorf("%w: the raft log lacks entries %d to %d, and the newest readable snapshot ends at index %d", ErrDamage, next, s.first-1, snapshot)
		}
		next = s.last + 1
	}
	return nil
}

// gapless wraps a log store and keeps its entries contiguous.
type gapless struct{ raft.LogStore }

// dropObsolete removes obsolete entries at startup, so that the log is contiguous. The caller must have checked that no
// entry after the newest snapshot is missing.
func (g gapless) dropObsolete(r indexRanges, newest restorable) error {
	_, err := g.alignWithSnapshot(newest.index, newest.term)
	if err == nil && len(r) > 1 {
		err = g.DeleteRange(0, r[len(r)-2].last) // all holes are below the snapshot
	}
	return err
}

// alignWithSnapshot deletes the whole log if it ends below the snapshot at index, or if its entry at index has another term than
// the snapshot. diverged reports the second case.
func (g gapless) alignWithSnapshot(index, term uint64) (diverged bool, err error) {
	last, err := g.LastIndex()
	if err == nil && last >= index {
		var entry raft.Log
		err = g.GetLog(index, &entry)
		if errors.Is(err, raft.ErrLogNotFound) || err == nil && entry.Term == term {
			return false, nil
		}
		diverged = true
	}
	if err == nil && last > 0 {
		err = g.DeleteRange(0, last)
	}
	if err != nil {
		return false, fmt.Errorf("discard the raft log, which ends before the snapshot at index %d or conflicts with it: %w", index, err)
	}
	return diverged, nil
}

// StoreLog implements raft.LogStore.
func (g gapless) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. It first deletes any entries at or after the first new index. A failed append can
// leave such entries in the file without Raft knowing, and the next start would take their last term for the log's.
func (g gapless) StoreLogs(logs []*raft.Log) error {
	last, err := g.LastIndex()
	if err == nil && len(logs) > 0 && logs[0].Index <= last {
		err = g.DeleteRange(logs[0].Index, last)
	}
	if err != nil {
		return fmt.Errorf("remove the entries that a failed append left in the raft log: %w", err)
	}
	return g.LogStore.StoreLogs(logs)
}

// errDiverged stops the node. A restart is enough to recover.
var errDiverged = errors.New("the raft log had uncommitted entries that conflict with the leader's snapshot, and they were discarded: restart this node")

// namedSnapshots is a snapshot store whose readers carry the snapshot's metadata, which Raft doesn't pass to the state
// machine.
type namedSnapshots struct{ raft.SnapshotStore }

type namedSnapshot struct {
	io.ReadCloser
	meta *raft.SnapshotMeta
}

// Open implements raft.SnapshotStore.
func (s namedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	return meta, namedSnapshot{r, meta}, nil
}

// asNamedSnapshot unwraps a reader that Raft has passed to the state machine.
func asNamedSnapshot(r io.ReadCloser) (namedSnapshot, bool) {
	if w, ok := r.(raft.ReadCloserWrapper); ok {
		r = w.WrappedReadCloser()
	}
	s, ok := r.(namedSnapshot)
	return s, ok
}

// onSnapshotRestored is called after a snapshot has replaced the state, and before Raft appends the entries that follow the
// snapshot.
func (n *Node) onSnapshotRestored(r io.ReadCloser) error {
	s, ok := asNamedSnapshot(r)
	if !ok {
		return fmt.Errorf("restore a snapshot: its reader is a %T", r)
	}
	diverged, err := n.logs.alignWithSnapshot(s.meta.Index, s.meta.Term)
	if diverged {
		n.fail(errDiverged)
	}
	return err
}
