package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Expired keys count towards a namespace's quota, and take disk space, until they are deleted. One background goroutine
// does that for all namespaces, and writers can add keys faster than it deletes them. So writers delete expired keys too,
// with the same code: when they are at the limit (DeleteExpired), and while the sweeper is behind (ThrottleForExpiry).

const (
	// expiryLagMax is how long a namespace's oldest expired key may stay before its writers help to delete keys.
	expiryLagMax = time.Second
	// expiriesPerBatch is the number of new expiry times for which writers then delete one batch of keys. A batch is twice
	// as large, so the backlog shrinks.
	expiriesPerBatch = sweepKeys / 2
)

// expiryCounts are running totals of a namespace.
type expiryCounts struct {
	added   atomic.Int64 // The expiry times that commits have set.
	batches atomic.Int64 // The transactions that have deleted expired keys or fields.
}

// txExpiry is a transaction's part in expiry.
type txExpiry struct {
	keys, fields   int   // Expired keys and hash fields that the transaction removes or replaces.
	added          int   // Expiry times that it sets.
	batchesAtBegin int64 // expiryCounts.batches when it began.
	// The namespace and the number of batches for ThrottleForExpiry. They outlast End.
	paceNamespace *Namespace
	paceBatches   int64
}

// earliestExpiry returns the database's keyspace with the earliest expiry, and a lower bound for that time in Unix
// milliseconds. The time is math.MaxInt64 if nothing expires.
func (n *Namespace) earliestExpiry() (oldest *keyspace, ms int64) {
	ms = math.MaxInt64
	for i := range Databases {
		if c := n.DBCounters(i); c.Expires > 0 || c.Timed > 0 {
			ks := n.database(i)
			if first := ks.expiryCursor.first.Load(); first < ms {
				oldest, ms = ks, first
			}
		}
	}
	return oldest, ms
}

// CountersMayIncludeExpired reports whether the counters may have included expired keys or hash fields at any time since the
// transaction began. Here and in DeleteExpired, the rows of a dropped search index count as expired.
func (tx *Tx) CountersMayIncludeExpired() bool {
	_, ms := tx.ns.earliestExpiry()
	return ms <= tx.now || tx.ns.keyspaceWithDroppedIndex() != nil || tx.ns.expiry.batches.Load() != tx.expired.batchesAtBegin
}

// DeleteExpired deletes one batch of expired keys and hash fields, and returns by how much the counters have fallen. more
// reports whether another call may delete more. It does nothing while an import, a pause or a full disk suspends expiry.
// waits is as in TxOptions. The caller must have called Store.Enter, and must hold no locks. The error is ErrLocked or one of Commit.
func (n *Namespace) DeleteExpired(waits func()) (freed Counters, more bool, err error) {
	s := n.store
	if ks := n.keyspaceWithDroppedIndex(); ks != nil {
		if waits != nil {
			waits()
		}
		return Counters{Bytes: ks.deleteDroppedIndexRows()}, true, nil
	}
	ks, ms := n.earliestExpiry()
	now := s.opts.Now().UnixMilli()
	if ms > now || n.IsImporting() || s.opts.Paused != nil && s.opts.Paused(n.id) || s.disk.pausesSweep(ks) {
		return freed, false, nil
	}
	if err := n.CopyState().CheckWritable(); err != nil {
		return freed, false, err
	}
	tx, _ := s.sweeper.txs.Get().(*Tx)
	if tx == nil {
		tx = new(Tx)
	}
	defer s.sweeper.txs.Put(tx)
	defer s.recoverAsError(&err)
	b := expiryBatch{ks: ks, opts: TxOptions{Waits: waits}}
	if !ks.expiryScan.TryLock() {
		b.opts.beforeWait()
		ks.expiryScan.Lock()
	}
	defer ks.expiryScan.Unlock()
	defer n.startTimer(tx, work.Evict)() // The evictor is the only job that calls this.
	err = b.run(tx, now)
	_, ms = n.earliestExpiry()
	return b.freed, ms <= now, err
}

// updateExpiryThrottle is called after a commit. It decides how many batches ThrottleForExpiry deletes.
func (tx *Tx) updateExpiryThrottle() {
	e := &tx.expired
	if e.keys+e.fields > 0 && tx.store.opts.Expired != nil {
		tx.store.opts.Expired(tx.ns.id, e.keys, e.fields)
	}
	if e.added > 0 {
		total := tx.ns.expiry.added.Add(int64(e.added))
		e.paceBatches = total/expiriesPerBatch - (total-int64(e.added))/expiriesPerBatch
		if e.paceBatches > 0 {
			e.paceNamespace = tx.ns
		}
	}
}

// ThrottleForExpiry slows down a writer whose namespace is behind with expiry. It deletes about two expired keys for each
// expiry time that the transaction has set. Call it after End and before Leave. waits is as in TxOptions.
func (tx *Tx) ThrottleForExpiry(waits func()) {
	n := tx.expired.paceNamespace
	if n == nil {
		return
	}
	tx.expired.paceNamespace = nil
	for range tx.expired.paceBatches {
		if _, ms := n.earliestExpiry(); ms > tx.clock-expiryLagMax.Milliseconds() || n.store.RoleChangeOrClosePending() {
			return
		}
		if _, more, err := n.DeleteExpired(waits); !more || err != nil { // The sweeper reports errors that last.
			return
		}
	}
}

// FindKeyExpiringLater returns a key that has an expiry in the future, or nil if it finds none. Its work doesn't depend on the
// number of expired keys.
func (tx *Tx) FindKeyExpiringLater(db DB) []byte {
	const triesMax = 16 // The transaction may have deleted or changed some keys.
	index, tries := append(bytes.Clone(db.ks.prefix), kindExpiry), 0
	from := binary.BigEndian.AppendUint64(bytes.Clone(index), uint64(tx.now+1))
	for row := range tx.scan(ownWrites{}, from, prefixEnd(index), false) {
		key := row[len(from):]
		for k, r := range tx.Keys(db, KeyBounds{From: key, Prefix: key, Expired: true}) {
			if !r.expired(tx.now) {
				return append([]byte{}, k...)
			}
			break
		}
		tries++
		if tries == triesMax {
			break
		}
	}
	return nil
}

// sweepExpired is the sweeper's call of expiryBatch.run. It returns the number of keys, and when the next expiry is due.
func (s *Store) sweepExpired(tx *Tx, ks *keyspace, now int64) (done int, next int64, err error) {
	in := s.Enter() // Before expiryScan, for which writers wait after their Enter.
	if in == nil {
		return 0, now, ErrClosed
	}
	defer in.Leave()
	if !ks.expiryScan.TryLock() { // Waiting for this namespace's writers would delay the sweep of all others.
		return 0, now + 1, nil
	}
	defer ks.expiryScan.Unlock()
	b := expiryBatch{ks: ks, opts: TxOptions{background: true}}
	err = b.run(tx, now)
	if errors.Is(err, ErrLocked) {
		return 0, now + 1, nil
	}
	return len(b.swept.Keys), b.next, err
}

// expiryBatch deletes one batch of a keyspace's expired keys and hash fields.
type expiryBatch struct {
	ks    *keyspace
	opts  TxOptions
	next  int64  // When the next expiry is due, in Unix milliseconds.
	rest  []byte // The position in the expiry index at which the next batch starts.
	swept Swept
	freed Counters
}

// run reads the expiry index without locks, and then checks each key again under its lock. The caller has called
// Store.Enter, and holds expiryScan. The error is ErrLocked or one of Commit.
func (b *expiryBatch) run(tx *Tx, now int64) error {
	ks, n, s := b.ks, b.ks.ns, b.ks.ns.store
	if stillLocked(&ks.expiryLockFreed) {
		return ErrLocked
	}
	from := ks.expiryCursor.beginPass()
	defer func() { ks.expiryCursor.endPass(from) }() // The cursor must be restored after a failure too.
	var list []dueRow
	list, b.next, b.rest = s.readExpiredRows(ks, from, now)
	if len(list) == 0 {
		from = b.rest
		return nil
	}
	db, ok := ks.database()
	if !ok { // No database maps to the keyspace: a SWAPDB is half applied, or FLUSHDB has emptied the database.
		b.next = now
		return nil
	}
	b.opts.Hashes = make([]uint64, len(list))
	for i, r := range list {
		b.opts.Hashes[i] = HashKey(db.i, r.key)
	}
	if n.WantsPreload() {
		b.opts.beforeWait()
		preloadDue(db, list)
	}
	b.swept = Swept{Namespace: n.id, Database: db.i, Store: s}
	var grown Counters
	err := n.runSweepTx(tx, b.opts, func() {
		if tx.DB(db.i).ks != ks {
			// FLUSHDB or SWAPDB has remapped the database in the meantime.
			b.next = now
			b.rest = from
			return
		}
		for i := range list {
			if tx.indexes.fillsBatch(tx) {
				b.scheduleRevisit(&list[i], now)
				break
			}
			b.expire(tx, db, &list[i], now)
			UpdateIndexes(tx)
		}
		grown = tx.CounterGrowth()
	}, func() { s.notifySwept(tx, ks, &b.swept) })
	switch {
	case errors.Is(err, errScript):
		ks.expiryLockFreed = tx.LockReleased()
		return ErrLocked
	case isKeyFailure(err):
		b.isolateFailure(list, err, now)
		return nil
	case err == nil:
		n.expiry.batches.Add(1) // Before the cursor moves, for CountersMayIncludeExpired.
		from = b.rest
		b.freed = Counters{Keys: -grown.Keys, Bytes: -grown.Bytes}
	}
	return err
}

// isolateFailure makes the next batch begin with a single key. If the failed batch had only one, that key is skipped.
func (b *expiryBatch) isolateFailure(list []dueRow, err error, now int64) {
	b.ks.sweepBatch = 1
	b.swept.Keys = nil
	b.next = now
	if len(list) == 1 {
		b.ks.ns.reportFailure(taskExpiry, err)
		b.ks.skipRow(&b.ks.expiryCursor, list[0].indexPosition())
	}
}

// expire deletes one key, or its expired fields, unless the key has changed since the index was read.
func (b *expiryBatch) expire(tx *Tx, db DB, r *dueRow, now int64) {
	if r.ms > tx.now { // The clock was set back.
		b.scheduleRevisit(r, r.ms)
		return
	}
	p := tx.peekKeyRow(db, r.key) // Read only the metadata, because a whole batch of values might not fit into memory.
	if !p.exists || earliest(p.old.ExpireMS, p.old.NextMS) != r.ms {
		return
	}
	fields := p.old.ExpireMS == 0 || p.old.ExpireMS > tx.now
	if !fields || p.loaded && p.expired(tx.now) {
		tx.Delete(db, r.key)
	} else if !tx.store.opts.DropFields(tx, db, r.key) {
		b.scheduleRevisit(r, now)
	}
	p = tx.peekKeyRow(db, r.key)
	p.quiet = true // WATCH detects an expiry by itself, so this write must not count as a change.
	b.swept.Keys = append(b.swept.Keys, SweptKey{Key: r.key, Fields: fields, Gone: !p.exists})
}

// scheduleRevisit makes a batch at the time ms start early enough to find r again.
func (b *expiryBatch) scheduleRevisit(r *dueRow, ms int64) {
	b.next = min(b.next, ms)
	if name := r.indexPosition(); bytes.Compare(name, b.rest) < 0 {
		b.rest = name
	}
}

// preloadDue reads the keys that are about to be deleted, so that their locks aren't held during one disk read after another.
func preloadDue(db DB, list []dueRow) {
	p := Preload{ns: db.ks.ns, sweeper: true}
	for i := range list {
		p.AddKey(db.i, list[i].key, true)
	}
	p.ReadAndWait()
}

// notifySwept passes the deleted keys to Options.Swept. If the call is slow, it shrinks the keyspace's next batch, and
// otherwise it lets the batch size grow back.
func (s *Store) notifySwept(tx *Tx, ks *keyspace, swept *Swept) {
	if len(swept.Keys) == 0 {
		return
	}
	began := time.Now()
	swept.Index = tx.index
	if s.opts.Swept != nil {
		s.opts.Swept(*swept)
	}
	if took := time.Since(began); took > sweepNotifyBudget {
		ks.sweepBatch = max(1, int(int64(len(swept.Keys))*int64(sweepNotifyBudget)/int64(took)))
		return
	}
	ks.sweepBatch *= 2
	if ks.sweepBatch >= sweepKeys {
		ks.sweepBatch = 0
	}
}
