package store

// Commit appends the transaction's writes to the log, possibly in one entry with those of other transactions. It
// returns once they are applied and have reached durability d. With Local, a write transaction that changed nothing
// still waits until the data that it read is fsynced. After Commit, only End, LogIndex and DependencyIndex may be called,
// and the slices that the transaction has returned are invalid.
//
// After ErrMaybe the outcome is unknown. After ErrNotPrimary, ErrPrimaryUnconfirmed, ErrQuiesced, ErrDiskFull, ErrLost,
// ErrReadOnly, ErrTooLarge, ErrPurged, ErrImporting, ErrClosed, placement.ErrSealed, placement.ErrNotArrived or a
// *budget.Error, the writes have not taken effect. After ErrUncommitted, what was read must not be used.
func (tx *Tx) Commit(d Durability) error {
	switch {
	case tx.queue.inSet: // The result is already in tx.queue.err.
	case !tx.hasWrites():
		return tx.commitUnchanged(d)
	default:
		tx.queue.err = tx.prepareEntry()
		if tx.queue.err == nil {
			tx.queue.err = tx.store.commit(tx)
		}
	}
	if tx.queue.err != nil {
		return tx.queue.err
	}
	tx.ns.reportDiskUse(0, uint64(len(tx.entry.records)))
	tx.bumpWatches()
	tx.publishTombstoneSpans()
	tx.publishFunctionIndex()
	if t := tx.ns.tracker.Load(); t != nil {
		tx.reportToTracker(t)
	}
	tx.recordReplicatedWrite()
	tx.updateExpiryThrottle()
	return tx.WaitDurable(d)
}

func (tx *Tx) hasWrites() bool {
	return len(tx.ranges) > 0 || anyDirty(&tx.keys) || anyDirty(&tx.others)
}

func anyDirty(s *rowSet) bool {
	for i := range s.rows {
		if s.rows[i].dirty {
			return true
		}
	}
	return false
}

// commitUnchanged commits a transaction that has written nothing.
func (tx *Tx) commitUnchanged(d Durability) error {
	if tx.opts.Write {
		// If this node is no longer the primary, the reads may have been stale.
		if err := tx.store.committer.checkPrimary(); err != nil {
			return err
		}
	}
	if len(tx.changes.touched) > 0 {
		tx.bumpWatches()
	}
	tx.publishTombstoneSpans()
	tx.dependsOn = tx.readDependency()
	if tx.dependsOnNextPrimary() {
		return ErrUncommitted
	}
	return tx.WaitDurable(d)
}

// prepareEntry encodes the transaction's writes for the log.
func (tx *Tx) prepareEntry() error {
	if !tx.opts.Write && !tx.opts.Exclusive {
		panic("store: a read-only transaction has written")
	}
	if tx.ns.purged.Load() {
		return ErrPurged
	}
	if tx.ns.importing.Load() && !tx.isImport {
		return ErrImporting
	}
	if len(tx.indexes.changed) > 0 {
		if err := updateIndexesBeforeCommit(tx); err != nil {
			return err
		}
	}
	tx.indexes.closeSnapshot()
	tx.mem.committing = true
	if err := tx.spillBeforeCommit(); err != nil {
		return err
	}
	tx.removeGarbageMarkers()
	if err := tx.encode(); err != nil {
		return err
	}
	tx.reader.close() // Open iterators pin sstables, and the commit may wait for Pebble to free disk space.
	return nil
}

// SetTxBytesMax is the Size of the largest transaction that may join a CommitSet.
const SetTxBytesMax = 48 << 10

// CommitSet lets one goroutine commit small transactions of several namespaces with a single log append. Group commit can't do
// that, because it combines only the transactions of concurrent goroutines.
//
// The transactions stay independent. Each is accepted or refused by itself, and has its own durability. The zero value is ready
// for use, and so is a set after Append.
type CommitSet struct{ txs []*Tx }

// PrepareForSet encodes a transaction's writes, and reports whether it must now be added to a CommitSet. Otherwise its Size exceeds
// bytesMax, which must be at most SetTxBytesMax, or it has nothing to append, and the caller calls Commit at once.
func PrepareForSet(tx *Tx, bytesMax int) (mustAdd bool) {
	if tx.mem.heavy || tx.mem.large || tx.mem.huge {
		return false
	}
	if tx.opts.Exclusive || tx.SizeExceeds(bytesMax) {
		return false
	}
	if len(tx.indexes.changed) > 0 || !tx.hasWrites() {
		return false
	}
	if writeDelay(tx, bytesMax) > 0 { // It would delay the whole set.
		return false
	}
	tx.queue.err = tx.prepareEntry()
	tx.queue.inSet = true
	return tx.queue.err == nil
}

// Add adds a transaction for which PrepareForSet has returned true. All transactions must belong to one store. waits replaces
// the transaction's TxOptions.Waits, since another goroutine may have begun it.
func (set *CommitSet) Add(tx *Tx, waits func()) {
	tx.opts.Waits = waits
	tx.queue.err = tx.store.checkCommit(tx)
	if tx.queue.err == nil {
		set.txs = append(set.txs, tx)
	}
}

// Append writes the transactions to the log and applies them. The caller must then call Commit on each of them, which returns
// its result.
func (set *CommitSet) Append() {
	if len(set.txs) > 0 {
		set.txs[0].store.commitInOrder(set.txs)
	}
	clear(set.txs)
	set.txs = set.txs[:0]
}
