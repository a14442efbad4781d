package store

import (
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/replog"
)

// CommitWaiter tells a primary's store when its replication group has committed a log entry.
//
// At the durability levels Replicated and Durable, an acknowledged write must survive the loss of the primary. The
// simple way would be to apply an entry only once the replicas have it. But the next transaction couldn't see the write
// until then, which would limit each key to one write per network round trip. So a transaction's writes become visible
// at once, and only replies wait: the reply to the write, and the replies to all reads that saw it. For this purpose
// each lock stripe records the last such entry that changed one of its keys.
type CommitWaiter interface {
	// Kept reports whether the entry is already committed at durability level d and the primary may reply, so that Keep
	// wouldn't block.
	Kept(index uint64, d Durability) bool
	// Takes reports whether a write that needs replication can be committed. The result now is true if enough replicas
	// are reachable. The result soon is true if the primary is new and still expects enough replicas to connect.
	Takes() (now, soon bool)
	// Appending is called just before an entry with a Durable write is appended to the log.
	Appending(index uint64)
	// Keep blocks until the group has committed the entry at durability level d, and the primary is allowed to
	// reply. With index 0 it waits only for the lease. The only error is ErrMaybe.
	Keep(index uint64, d Durability) error
}

// commitWaiters holds the CommitWaiter of the replication group.
type commitWaiters struct {
	// current decides when replies may be sent. It is nil if replies don't wait for a group. Package replication
	// replaces it when the node begins or ceases to lead, and transactions load it without a lock.
	current atomic.Pointer[CommitWaiter]
	next    atomic.Pointer[CommitWaiter] // Replaces current when the store becomes a primary.

	// inherited is the last entry that was applied from the log although it wasn't known to be committed, or 0. That
	// happens when a node is about to lead, when Open replays the log, and during a full sync.
	//
	// The lock stripes don't record which keys those entries changed. Every read at the level Replicated or above
	// therefore depends on this index, whatever its keys are (see readDependency). applyNext raises it before it
	// applies such an entry, and installNextCommitWaiter sets it when the term begins. It isn't cleared when the group
	// commits the entry, because depending on a committed entry causes no wait.
	inherited atomic.Uint64

	appended atomic.Pointer[AppendListener]
}

// AppendListener is told of each entry that a primary has appended to its log, in order. guaranteed says that the entry has a write
// of a namespace at Replicated or above. The listener must not block, because all commits wait for it. It must not keep body.
type AppendListener func(body []byte, guaranteed bool)

// SetAppendListener sets the store's only AppendListener.
func (s *Store) SetAppendListener(listener AppendListener) { s.waiter.appended.Store(&listener) }

// appendAsPrimary appends a record to the log, and tells the AppendListener.
func (s *Store) appendAsPrimary(rec []byte, guaranteed bool) error {
	if err := s.log.Append(rec); err != nil {
		return err
	}
	if listener := s.waiter.appended.Load(); listener != nil {
		(*listener)(rec[replog.RecordHeader:], guaranteed)
	}
	return nil
}

// SetCommitWaiter sets the CommitWaiter that replies wait for, with immediate effect.
func (s *Store) SetCommitWaiter(k CommitWaiter) { s.waiter.current.Store(&k) }

// SetNextCommitWaiter sets the CommitWaiter that takes effect when the store next becomes a primary, in BeginEpoch or ResumeAsPrimary.
// Installing the waiter earlier could deadlock. Both methods wait for the running transactions, and the new waiter
// would make these transactions wait for the node to become primary.
func (s *Store) SetNextCommitWaiter(k CommitWaiter) { s.waiter.next.Store(&k) }

// installNextCommitWaiter installs the CommitWaiter of a new primary. inherited is the index of the last entry that the log had
// before the role change. The store doesn't know which keys the earlier entries changed, so every read at the level
// Replicated or above waits until the group has committed all of them. No transaction may be running.
func (s *Store) installNextCommitWaiter(inherited uint64) {
	if waiter := s.waiter.next.Swap(nil); waiter != nil {
		s.waiter.current.Store(waiter)
	}
	if s.log.Committed() >= inherited {
		inherited = 0
	}
	s.waiter.inherited.Store(inherited)
}

// IsDurable reports whether the log entry at index has reached durability level d and the node may reply, so that
// WaitDurable wouldn't block.
func (s *Store) IsDurable(index uint64, d Durability) bool {
	level := d &^ Seen
	needsFsync := level == Local || level == Durable
	if index != 0 && needsFsync && s.log.State().SyncedIndex < index {
		return false
	}
	waiter := s.waiter.current.Load()
	if waiter == nil {
		return true
	}
	if level < Replicated {
		index = 0 // The reply needs only the lease.
	}
	return (*waiter).Kept(index, d)
}

// HasWriteQuorum reports whether enough replicas for a write at durability level d are reachable, or are expected to be soon. It
// is always true for levels that need no replicas.
func (s *Store) HasWriteQuorum(d Durability) bool {
	now, soon := s.waiter.quorumReachable(d)
	return now || soon
}

// AwaitingReplicas reports whether a new primary is still waiting to hear from the replicas that a write at durability level d
// needs. During that time Commit returns ErrPrimaryUnconfirmed.
func (s *Store) AwaitingReplicas(d Durability) bool {
	now, soon := s.waiter.quorumReachable(d)
	return soon && !now
}

func (w *commitWaiters) quorumReachable(d Durability) (now, soon bool) {
	if d < Replicated {
		return true, true
	}
	waiter := w.current.Load()
	if waiter == nil {
		return false, false
	}
	return (*waiter).Takes()
}

// SetDurability sets the durability level of the namespace's writes to d. revision is the revision of the cluster metadata
// that d comes from. A call with an older revision than before is ignored.
//
// At levels below Replicated, the store doesn't track which entry last wrote each key. So when the level rises to
// Replicated or above, all later reads wait for the replication of the last entry applied at that time. A concurrent
// write isn't missed: either it is already applied, or recordReplicatedWrite sees the new level.
// Every namespace of a reopened store begins at Async, so this also covers the writes of the previous process.
func (n *Namespace) SetDurability(d Durability, revision uint64) {
	if Durability(n.durabilityPublished.Load()) == d {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if revision < n.durabilityRevision { // The calling session hasn't seen the newer metadata yet.
		return
	}
	n.durabilityRevision = revision
	previous := Durability(n.durability.Swap(uint32(d)))
	if previous < Replicated && d >= Replicated {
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
	storeMax(&n.lastWrite, tx.index)
	if tx.opts.Exclusive {
		n.lastExclusiveWrite = tx.index
		return
	}
	stripes := n.useStripes()
	for _, h := range tx.opts.Hashes {
		stripes[h].lastWrite = tx.index
	}
}

// readDependency returns the index of the last entry that must be replicated before the transaction's reads may be
// reported to the client, or 0. The transaction must still hold its locks.
func (tx *Tx) readDependency() uint64 {
	if tx.durability < Replicated {
		return 0
	}
	n := tx.ns
	seen := max(n.durabilityRaisedAt.Load(), n.lastExclusiveWrite, n.store.waiter.inherited.Load(), tx.indexes.dependsOn)
	if tx.opts.Exclusive || tx.opts.Walks {
		return max(seen, n.lastWrite.Load())
	}
	stripes := n.useStripes()
	for _, h := range tx.opts.Hashes {
		seen = max(seen, stripes[h].lastWrite)
	}
	return seen
}

// dependsOnNextPrimary reports whether the transaction may have read an uncommitted entry on a node that isn't the primary. It
// must not wait inside the store then: this node may be the next primary, and its role change waits for the transaction.
func (tx *Tx) dependsOnNextPrimary() bool {
	if tx.dependsOn == 0 || tx.store.Role() == Primary {
		return false
	}
	waiter := tx.store.waiter.current.Load()
	return waiter != nil && !(*waiter).Kept(tx.dependsOn, tx.durability|Seen)
}

// storeMax atomically raises v to the given value, unless v is already as high.
func storeMax(v *atomic.Uint64, to uint64) {
	for {
		had := v.Load()
		if had >= to || v.CompareAndSwap(had, to) {
			return
		}
	}
}

// WaitDurable waits until a transaction that was committed as Async has reached durability level d. Work that needs the
// transaction's locks must be done between Commit and WaitDurable, because WaitDurable releases the locks and the memory before it
// blocks. Otherwise a hot key would be limited to one write per fsync, and the memory of large values would keep other
// transactions waiting.
//
// Other transactions may read and overwrite the data before it is durable. That is safe because there is only one log:
// if this entry is lost, all later entries are lost too.
func (tx *Tx) WaitDurable(d Durability) error {
	if d == Later {
		return nil
	}
	index := uint64(0)
	if d != Async {
		index = tx.DependencyIndex()
	}
	if tx.index == 0 {
		d |= Seen
	}
	if tx.store.IsDurable(index, d) {
		return nil
	}
	tx.release()
	return tx.store.WaitDurable(index, d)
}

// DependencyIndex returns the index of the log entry that must be durable before the client gets the result of this committed
// transaction, or 0 if there is no such entry. It is:
//
//   - the entry that the transaction wrote, if any;
//   - otherwise, at the level Replicated or above, the last write that the transaction may have read;
//   - otherwise, for a write transaction that changed nothing, the last applied entry.
func (tx *Tx) DependencyIndex() uint64 {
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
