package store

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// SetCopyState changes the state of this group's rows of a namespace, in one log entry. It returns ErrCopyChanged if the
// present state isn't from. revision is the revision of the cluster metadata that a replica needs before it applies the
// entry. The caller must not be between Enter and Leave.
//
// A change to the phase Incoming or Dropped deletes all of the namespace's rows. A change that completes a copy returns
// once every in-sync member has fsynced it. Any other returns after a local fsync, under the primary's lease, but
// the commit index passes a drop only once every in-sync member has fsynced it. All changes are accepted on a nearly
// full disk. After ErrMaybe the entry is applied, but may not be durable.
func (s *Store) SetCopyState(namespace, revision uint64, from, to placement.Copy) error {
	return s.withMoveTx(namespace, TxOptions{Exclusive: true, Revision: revision, Frees: true}, func(tx *Tx) error {
		if tx.ns.CopyState() != from {
			return ErrCopyChanged
		}
		tx.MarkImport(false)
		tx.durability = Local
		if to.Phase != placement.Complete {
			tx.deleteNamespace(sysMapping, sysCounters, sysDropped, sysImport)
		} else if from.Phase != placement.Complete || from.Move != to.Move {
			tx.durability = Durable
		}
		tx.write(systemRow(sysCopy, namespace), encodeCopy(to))
		awaited := tx.durability
		if to.Phase == placement.Dropped {
			tx.durability = Durable
		}
		return tx.Commit(awaited)
	})
}

// withMoveTx calls f with a transaction that may write whatever the state of the namespace's copy. Its log entry
// names the namespace as its subject, which tells it from a client's write.
func (s *Store) withMoveTx(namespace uint64, opts TxOptions, f func(*Tx) error) error {
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	tx := new(Tx)
	opts.Patient = true
	opts.anyCopy = true
	s.Namespace(namespace).Begin(tx, opts)
	defer tx.End()
	if tx.purged {
		return ErrPurged
	}
	tx.entry.subject = namespace
	return f(tx)
}

// WriteMoveBatch writes a batch of an Export to the copy that the given move or split is filling. It returns
// ErrCopyChanged if the store has no such copy. The caller must not be between Enter and Leave.
func (s *Store) WriteMoveBatch(namespace, move uint64, batch []byte) error {
	var e replog.Entry
	if err := e.Decode(batch); err != nil {
		return fmt.Errorf("decode a batch: %w", err)
	}
	count, err := checkBatch(&e, namespace)
	if err != nil {
		return err
	}
	// This group must never give out a version, or a keyspace number, that the namespace already uses.
	storeMax(&s.versions, e.Versions)
	return s.commitToIncomingCopy(namespace, move, Async, string(e.Note), txEntry{kind: replog.KindData, records: e.Payload[batchHeader:], count: count, deltas: e.Deltas})
}

// SyncMoveBatches returns once every in-sync member has fsynced the batches that WriteMoveBatch has written for a move.
func (s *Store) SyncMoveBatches(namespace, move uint64) error {
	return s.commitToIncomingCopy(namespace, move, Durable, "", txEntry{kind: replog.KindData})
}

func (s *Store) commitToIncomingCopy(namespace, move uint64, d Durability, splitNote string, entry txEntry) error {
	return s.withMoveTx(namespace, TxOptions{Exclusive: true, Revision: move}, func(tx *Tx) error {
		if c := tx.ns.CopyState(); c.Phase != placement.Incoming || c.Move != move {
			return ErrCopyChanged
		}
		entry.subject = namespace
		tx.entry = entry
		tx.durability = d
		if splitNote != "" {
			if err := countChildBatch(tx, splitNote == noteNewRows); err != nil {
				return err
			}
		}
		if err := s.commit(tx); err != nil {
			return err
		}
		return tx.WaitDurable(d)
	})
}

// checkBatch makes sure that a batch changes nothing outside the namespace, and returns the number of its records.
func checkBatch(e *replog.Entry, namespace uint64) (count uint32, err error) {
	if len(e.Payload) < batchHeader {
		return 0, fmt.Errorf("decode a batch: %w", replog.ErrCorrupt)
	}
	for _, d := range e.Deltas {
		if d.Namespace != namespace {
			return 0, fmt.Errorf("a batch of namespace %d changes the counters of namespace %d", namespace, d.Namespace)
		}
	}
	for r := batchrepr.Read(e.Payload); len(r) > 0; count++ {
		kind, key, value, _, err := r.Next()
		if err != nil {
			return 0, fmt.Errorf("decode a batch: %w", err)
		}
		if !exportable(kind, key, value, namespace) {
			return 0, fmt.Errorf("a batch of namespace %d changes row %x, which is outside the namespace", namespace, key[:min(len(key), 32)])
		}
	}
	return count, nil
}

// forgetDeletedCopy clears the in-memory state of a namespace when an entry that deletes its copy is applied. Unlike a purged
// namespace, this one may come back with some of the same keys, and range deletions don't update the caches.
//
// The key filter and the tombstone spans stay correct, because they only say which rows don't exist. The row cache
// can't find one namespace's rows, so the namespace gets new IDs there, and its old rows are evicted like any unused rows.
func (s *Store) forgetDeletedCopy(n *Namespace) {
	n.cacheGeneration.Add(1)
	n.forgetData()
	n.watches.bumpAll()
	s.ranks.evictPrefix(namespacePrefix(n.id))
	s.ranges.EvictPrefix(string(namespacePrefix(n.id)))
}

// resetBeforeCopyStateChange is called before the new value of a namespace's sysCopy row takes effect.
func (s *Store) resetBeforeCopyStateChange(k rowKey, value []byte) {
	id, _, _ := decodeNumber(k.rest)
	n := s.Namespace(id)
	if c, err := decodeCopy(value); err == nil && (c.Phase != placement.Complete || n.CopyState().Phase == placement.Dropped) {
		s.forgetDeletedCopy(n)
	}
}

// DiskLow reports whether free disk space is close to the reserve, so that data which is only retained should go.
func (s *Store) DiskLow() bool { return s.disk.low.Load() || s.disk.full.Load() }
