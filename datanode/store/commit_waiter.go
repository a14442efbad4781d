package store

import "sync/atomic"

// CommitWaiter is a group's word on the entries of its primary.
//
// The simple way to keep a promise that an entry outlives its primary would be to show the entry once the other members have it. But then the primary's next
// run wouldn't see it, and each key would take one write for each round trip. So a run shows its rows at once, as ever, and it is the replies that wait: those
// of the run itself, and those of whoever has read the rows. For that each stripe knows the last such entry that has changed one of its keys.
type CommitWaiter interface {
	// Kept reports whether Keep would return now.
	Kept(index uint64, d Durability) bool
	// Takes reports whether a write that promises to outlive the primary is worth executing: enough members answer now, or a new primary has yet to hear of them.
	Takes() (now, soon bool)
	// Appending is told of a `durable` entry before the log has it.
	Appending(index uint64)
	// Keep returns once the group keeps an entry as d says, and the node may answer. Index 0 is of no entry. The error is ErrMaybe.
	Keep(index uint64, d Durability) error
}

// commitWaiters holds the CommitWaiter of the replication group.
type commitWaiters struct {
	current atomic.Pointer[CommitWaiter] // Nil if replies don't wait for a group.
	next    atomic.Pointer[CommitWaiter] // Replaces current when the store becomes a primary.
	// inherited is the last entry at the time the store became a primary, or 0 if that entry was already committed.
	inherited atomic.Uint64
}

// KeptBy gives a store its group's word.
func (s *Store) KeptBy(k CommitWaiter) { s.waiter.current.Store(&k) }

// KeptNextBy gives the group's word on what the store does as a primary: from the next BeginEpoch or Resume on. These wait for the runs that are under way,
// which were let in by a replica. If such runs waited for the word on a primary, each would wait for the other.
func (s *Store) KeptNextBy(k CommitWaiter) { s.waiter.next.Store(&k) }

// beginLeading begins the store's time as a primary, which has inherited the entries up to an index. No run is under way. Until the group has said that it keeps all of
// these, whoever reads in a namespace whose writes outlive the primary waits for that: nobody knows which rows the last entries have changed.
func (s *Store) beginLeading(inherited uint64) {
	if k := s.waiter.next.Swap(nil); k != nil {
		s.waiter.current.Store(k)
	}
	if s.log.Committed() >= inherited {
		inherited = 0
	}
	s.waiter.inherited.Store(inherited)
}

// IsSettled reports whether Settled would return at once.
func (s *Store) IsSettled(index uint64, d Durability) bool {
	level := d &^ Seen
	if index != 0 && (level == Local || level == Durable) && s.log.State().SyncedIndex < index {
		return false
	}
	k := s.waiter.current.Load()
	if k == nil {
		return true
	}
	if level < Replicated {
		index = 0
	}
	return (*k).Kept(index, d)
}

// Takes reports whether a write of a durability is worth executing on a primary, now or in a moment.
func (s *Store) Takes(d Durability) bool {
	now, soon := s.waiter.quorumReachable(d)
	return now || soon
}

// Gathers reports whether a primary has yet to hear of members that a write of a durability needs. Commit returns ErrPrimaryUnconfirmed then.
func (s *Store) Gathers(d Durability) bool {
	now, soon := s.waiter.quorumReachable(d)
	return soon && !now
}

func (w *commitWaiters) quorumReachable(d Durability) (now, soon bool) {
	if d < Replicated {
		return true, true
	}
	k := w.current.Load()
	if k == nil {
		return false, false
	}
	return (*k).Takes()
}

// Promise says what replies to the namespace's runs promise from now on, by the view of a revision. What was written before that rests on the end of the log
// as it is when entries begin to outlive the primary. A run that is under way then is either in the log by that moment, or vouches for its entry.
func (n *Namespace) Promise(d Durability, revision uint64) {
	if Durability(n.durabilityPublished.Load()) == d {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if revision < n.durabilityRevision { // a session that has yet to see the newer view
		return
	}
	n.durabilityRevision = revision
	if had := Durability(n.durability.Swap(uint32(d))); had < Replicated && d >= Replicated {
		storeMax(&n.durabilityRaisedAt, n.store.applied.Load().Index)
	}
	n.durabilityPublished.Store(uint32(d))
}

// recordReplicatedWrite notes the run's entry for the keys whose locks it has.
func (tx *Tx) recordReplicatedWrite() {
	n := tx.ns
	if tx.durability < Replicated && Durability(n.durability.Load()) < Replicated {
		return
	}
	if storeMax(&n.lastWrite, tx.index); tx.opts.Exclusive {
		n.lastExclusiveWrite = tx.index
		return
	}
	for _, h := range tx.opts.Hashes {
		n.stripes[h].lastWrite = tx.index
	}
}

// readDependency returns the last entry with a promise that has changed a key which the run may have read. The run has its locks.
func (tx *Tx) readDependency() uint64 {
	if tx.durability < Replicated {
		return 0
	}
	n := tx.ns
	seen := max(n.durabilityRaisedAt.Load(), n.lastExclusiveWrite, n.store.waiter.inherited.Load())
	if tx.opts.Exclusive || tx.opts.Walks {
		return max(seen, n.lastWrite.Load())
	}
	for _, h := range tx.opts.Hashes {
		seen = max(seen, n.stripes[h].lastWrite)
	}
	return seen
}

func storeMax(v *atomic.Uint64, to uint64) {
	for {
		had := v.Load()
		if had >= to || v.CompareAndSwap(had, to) {
			return
		}
	}
}

// Await makes a run that was committed as Async as durable as d says. It gives up the run's locks: what must happen under
// them comes between the two. Meanwhile others may read what isn't on the disk yet, and write over it: should it be lost,
// theirs is too, since the log is one. A hot key would otherwise take one write for each fsync, and what large values hold
// would make others wait for this one's.
func (tx *Tx) Await(d Durability) error {
	if d == Later {
		return nil
	}
	index := uint64(0)
	if d != Async {
		index = tx.RestsOn()
	}
	if tx.index == 0 {
		d |= Seen
	}
	if tx.store.IsSettled(index, d) {
		return nil
	}
	tx.release()
	return tx.store.Settled(index, d)
}

// RestsOn returns the entry that has to be Settled before anyone is told what a committed run has done or found; 0 if there is none. Where entries are
// promised to outlive the primary, a run also rests on what it has read of them. Else a writing run that has changed nothing rests on the last entry, which
// may have made what it has found.
func (tx *Tx) RestsOn() uint64 {
	switch {
	case tx.index != 0:
		return tx.index
	case tx.durability >= Replicated:
		return tx.dependsOn
	case tx.opts.Write:
		return tx.store.applied.Load().Index
	}
	return 0
}
