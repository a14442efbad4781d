package consensus

import (
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/hashicorp/raft"
)

// Where the log meets the snapshots.
//
// A follower that lags behind the leader's log gets a snapshot, and then the entries behind that. What it had in its log
// ends somewhere below. Raft leaves those entries where they are, unless the log store calls itself monotonic, so the
// directories of c6888c0 have a hole between the two. Raft never reads below the snapshot: nothing may take such a hole
// for damage. An entry that is missing above the newest snapshot is damage, since Raft has to apply it.
//
// A monotonic store would lose acknowledged entries: Raft then drops the whole log at every snapshot that it is sent, also
// what the log holds beyond the snapshot, and goes on as if it had that. So gapless drops a log that ends below the
// snapshot itself, before Raft goes on behind it. Those entries have to go at once: some may have never been committed,
// and a node that comes to lead would send them to one that lacks them, as committed ones, while its own first entry is on
// its way to the disk. A crash before that leaves an old log that ends below the snapshot, which the next start drops.
//
// A snapshot may also end at an entry that the log holds in another version, from a time when this node led and nobody
// followed. Nothing behind that one was ever committed. Raft remembers the end of its log, and would refuse all that
// follows on the snapshot, so the log is dropped and the node has to start anew (diverged).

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
				if index == s.last { // which may be the highest number that there is
					break
				}
			}
		}
	}
}

// follows refuses a log that lacks an entry between a snapshot and its own end.
func (r indexRanges) follows(snapshot uint64) error {
	next := snapshot + 1
	for _, s := range r {
		switch {
		case s.last < next:
			continue
		case s.first > next:
			return fmt.Errorf("%w: the raft log lacks entries %d to %d, and the newest snapshot that can be read ends at %d", ErrDamage, next, s.first-1, snapshot)
		}
		next = s.last + 1
	}
	return nil
}

// gapless is a log whose entries follow on each other.
type gapless struct{ raft.LogStore }

// heal brings a log that follows on its newest snapshot into the form that gapless keeps.
func (g gapless) heal(r indexRanges, newest restorable) error {
	_, err := g.follow(newest.index, newest.term)
	if err == nil && len(r) > 1 {
		err = g.DeleteRange(0, r[len(r)-2].last) // all holes are below the snapshot
	}
	return err
}

// follow drops the whole log if it ends below a snapshot, or holds another entry where the snapshot ends, and reports whether it was the latter.
func (g gapless) follow(index, term uint64) (diverged bool, err error) {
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
		return false, fmt.Errorf("drop the raft log that doesn't reach the snapshot at %d, or differs from it: %w", index, err)
	}
	return diverged, nil
}

// StoreLog implements raft.LogStore.
func (g gapless) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore. The entries become the end of the log: what it holds there is left of an append that has failed, which
// the file may show all the same. Raft doesn't know of it, and the next start would take its last term for the log's.
func (g gapless) StoreLogs(logs []*raft.Log) error {
	last, err := g.LastIndex()
	if err == nil && len(logs) > 0 && logs[0].Index <= last {
		err = g.DeleteRange(logs[0].Index, last)
	}
	if err != nil {
		return fmt.Errorf("drop what a failed append has left in the raft log: %w", err)
	}
	return g.LogStore.StoreLogs(logs)
}

// errDiverged ends a node that is whole again at its next start.
var errDiverged = errors.New("the raft log held changes that were never committed where the leader's snapshot ends: they are dropped, and the node has to be started again")

// namedSnapshots is a snapshot store whose readers know which snapshot they read: Raft doesn't tell the state machine.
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

// restored is called with the snapshot that has taken the state's place, before Raft goes on behind it.
func (n *Node) restored(r io.ReadCloser) error {
	if w, ok := r.(raft.ReadCloserWrapper); ok {
		r = w.WrappedReadCloser()
	}
	s, ok := r.(namedSnapshot)
	if !ok {
		return fmt.Errorf("restore a snapshot: its reader is a %T", r)
	}
	diverged, err := n.logs.follow(s.meta.Index, s.meta.Term)
	if diverged {
		n.fail(errDiverged)
	}
	return err
}
