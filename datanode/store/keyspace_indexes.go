package store

import "slices"

// indexBatchBytes is the size at which a transaction that deletes expired or evicted keys takes no further keys. A single
// document may have many thousands of index rows.
const indexBatchBytes = 1 << 20

func isIndexKind(kind byte) bool { return kind == kindSchema || kind == kindIndex }

// IsIndexRow reports whether a row from EachRow belongs to a search index, and so to no Redis key.
func IsIndexRow(row []byte) bool { return isIndexKind(row[0]) }

// IsIndexDefinition reports whether a row from EachRow is the definition of a search index.
func IsIndexDefinition(row []byte) bool { return row[0] == kindSchema }

// HasIndexes reports whether one of the namespace's databases has a search index. It panics like any read.
func (n *Namespace) HasIndexes() bool {
	return slices.ContainsFunc(n.keyspaces(), func(ks *keyspace) bool { return n.isMapped(ks) && ks.hasIndexes() })
}

// CheckSplit returns ErrSplitWithIndexes if the namespace has a search index, or could get one back by undoing a flush. It returns
// ErrCrossSlotRule if the same is true of a compaction rule across slots. The caller must not be between Enter and Leave.
func (n *Namespace) CheckSplit() (err error) {
	in := n.store.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	defer n.store.recoverAsError(&err)
	if slices.ContainsFunc(n.keyspaces(), (*keyspace).hasIndexes) {
		return ErrSplitWithIndexes
	}
	for _, ks := range n.keyspaces() {
		if err := ks.checkDivisible(); err != nil {
			return err
		}
	}
	return nil
}

func (ks *keyspace) hasIndexes() bool {
	if ks.isEmpty() { // That includes a dropped keyspace whose rows still exist.
		return false
	}
	prefix := append(slices.Clone(ks.prefix), kindSchema)
	for range ks.ns.store.scanRows(prefix, prefixEnd(prefix)) {
		return true
	}
	return false
}

// isEmpty reports whether the keyspace has neither keys nor search indexes.
func (ks *keyspace) isEmpty() bool { return ks.keys.Load() == 0 && ks.bytes.Load() == 0 }

// fillsBatch reports whether a background transaction has written so many index rows that it should end. Most of the memory
// that the node allows must remain for the next key.
func (x *txIndexes) fillsBatch(tx *Tx) bool {
	most := tx.store.opts.RunsBytes
	return x.wrote && (tx.SizeExceeds(indexBatchBytes) || most > 0 && tx.Size()+rowOverhead*len(tx.others.rows) > most/8)
}

// keyspaceWithDroppedIndex returns a database's keyspace that may still have rows of a dropped index, or nil.
func (n *Namespace) keyspaceWithDroppedIndex() *keyspace {
	for i := range n.dbs {
		if ks := n.dbs[i].Load(); ks != nil && ks.indexes.dropped.Load() > 0 {
			return ks
		}
	}
	return nil
}

// deleteDroppedIndexRows does one step of the indexes' background work for a writer that needs room, and returns the bytes that
// were freed meanwhile. Like expired keys, the rows of a dropped index or a deleted key must not cause a refusal or an eviction.
func (ks *keyspace) deleteDroppedIndexRows() int64 {
	dropped, before := ks.indexes.dropped.Load(), ks.bytes.Load()
	ks.indexes.job.Lock()
	defer ks.indexes.job.Unlock()
	ks.ns.store.indexing.step(new(Tx), ks)
	ks.ns.expiry.batches.Add(1) // For CountersMayIncludeExpired.
	freed := max(before-ks.bytes.Load(), 0)
	if freed == 0 {
		ks.indexes.dropped.CompareAndSwap(dropped, 0)
	}
	return freed
}
