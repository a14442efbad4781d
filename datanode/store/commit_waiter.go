package store

import "sync/atomic"

// CommitWaiter tells a primary's store when its replication group has committed a log entry.
//
// At the durability levels Replicated and Durable, an acknowledged write must survive the loss of the primary. The
// simple way would be to apply an entry only once the replicas have it. But the next transaction couldn't see the write
// until then, which would limit each key to one write per network round trip. So a transaction's writes become visible
// at once, and only replies wait: the reply to the write, and the replies to all reads that saw it. For this purpose
// each lock stripe records the last such entry that changed one of its keys.
type CommitWaiter interface {
	// Kept reports whether Keep would return without blocking.
	Kept(index uint64, d Durability) bool
	// Takes reports whether a write that needs replication can be committed. now means that enough members of the group
	// are reachable. soon means that the primary is new and still expects to hear from them.
	Takes() (now, soon bool)
	// Appending is called just before an entry with a Durable write is appended to the log.
	Appending(index uint64)
	// Keep blocks until the group has committed the entry at durability level d, and the primary is allowed to
	// reply. With index 0 it waits only for the lease. The only error is ErrMaybe.
	Keep(index uint64, d Durability) error
}

// commitWaiters holds the CommitWaiter of the replication group.
type commitWaiters struct {
	current atomic.Pointer[CommitWaiter] // Nil if replies don't wait for a group.
	next    atomic.Pointer[CommitWaiter] // Replaces current when the store becomes a primary.
	// inherited is the index of the last log entry at the time the store became a primary, or 0 if that entry was
	// already committed.
	inherited atomic.Uint64
}

// KeptBy sets the CommitWaiter that replies wait for, with immediate effect.
func (s *Store) KeptBy(k CommitWaiter) { s.waiter.current.Store(&k) }

// KeptNextBy sets the CommitWaiter that takes effect at the next BeginEpoch or Resume. Setting it earlier could
// deadlock: those methods wait for the transactions that began while the store was a replica, and these transactions
// would in turn wait for the node to become primary.
func (s *Store) KeptNextBy(k CommitWaiter) { s.waiter.next.Store(&k) }

// beginLeading installs the CommitWaiter of a new primary whose log ends at the index inherited. No transaction may be
// running. The lock stripes don't record which keys the inherited entries changed, so all reads in namespaces with
// replicated durability wait until the group has committed these entries.
func (s *Store) beginLeading(inherited uint64) {
	if k := s.waiter.next.Swap(nil); k != nil {
		s.waiter.current.Store(k)
	}
	if s.log.Committed() >= inherited {
		inherited = 0
	}
	s.waiter.inherited.Store(inherited)
}

// IsSettled reports whether Settled would return without blocking.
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

// Takes reports whether enough replicas for a write at durability level d are reachable, or are expected to be soon. It
// is always true for levels that need no replicas.
func (s *Store) Takes(d Durability) bool {
	now, soon := s.waiter.quorumReachable(d)
	return now || soon
}

// Gathers reports whether a new primary is still waiting to hear from the replicas that a write at durability level d
// needs. During that time Commit returns ErrPrimaryUnconfirmed.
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

// Promise sets the namespace's durability level. revision is the revision of the cluster metadata that d comes from,
// and calls with an older revision are ignored.
//
// Writes below the level Replicated aren't tracked per key. So when the level rises to Replicated or above, all later
// reads depend on the last entry applied at that time. A concurrent write is covered either way: it is already applied,
// or recordReplicatedWrite sees the new level.
func (n *Namespace) Promise(d Durability, revision uint64) {
	if Durability(n.durabilityPublished.Load()) == d {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if revision < n.durabilityRevision { // The calling session hasn't seen the newer metadata yet.
		return
	}
	n.durabilityRevision = revision
	if had := Durability(n.durability.Swap(uint32(d))); had < Replicated && d >= Replicated {
		storeMax(&n.durabilityRaisedAt, n.store.applied.Load().Index)
	}
	n.durabilityPublished.Store(uint32(d))
}

// recordReplicatedWrite records the transaction's log entry as the last write to the keys that it has locked, so that
// later reads of these keys wait for the entry's replication. It does nothing below the level Replicated.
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

// readDependency returns the index of the last entry that must be replicated before the transaction's reads may be
// reported to the client, or 0. The transaction must still hold its locks.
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

// Await waits until a transaction that was committed as Async has reached durability level d. Work that needs the
// transaction's locks must be done between Commit and Await, because Await releases the locks and the memory before it
// blocks. Otherwise a hot key would be limited to one write per fsync, and the memory of large values would keep other
// transactions waiting.
//
// Other transactions may read and overwrite the data before it is durable. That is safe because there is only one log:
// if this entry is lost, all later entries are lost too.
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

// RestsOn returns the index of the log entry that must be durable (see Settled) before the result of a committed
// transaction is sent to the client, or 0 if there is none.
//
// If the transaction wrote an entry, the result is that entry. Otherwise, at the level Replicated or above, it is the
// last write that the transaction may have read. At lower levels, a write transaction that changed nothing depends on
// the last applied entry, which may have produced the state that it found.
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
