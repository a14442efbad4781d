package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/background/duequeue"
	"github.com/atolldb/atoll/datanode/store/internal/background/failures"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

const (
	sweepEvery      = 100 * time.Millisecond
	sweepKeys       = 256       // The most expired keys that one transaction deletes.
	sweepSubRows    = 8192      // A deleted collection with more rows than this is removed with a range deletion.
	sweepSubBytes   = 256 << 10 // A range deletion is also used if the rows' values total more bytes than this.
	sweepNameBytes  = 2 << 20   // The same holds for their names, which contain the members of a set.
	sweepStepRows   = 16384     // After this many rows of deleted collections, the other keyspaces get their turns.
	sweepRetryDelay = 10 * time.Second
	// sweepNotifyBudget is the target duration of one call of Options.Swept, which announces deleted keys. No other
	// expired keys are deleted during that call.
	sweepNotifyBudget = 50 * time.Millisecond
)

// sweeper schedules the deletion of expired keys and of unreferenced rows.
type sweeper struct {
	wake  signal
	mu    sync.Mutex                // Serializes passes.
	queue duequeue.Queue[*keyspace] // By the time at which they have something to delete, in Unix milliseconds.
	txs   sync.Pool                 // Of *Tx, for writers that delete expired keys.

	unsurveyed []*keyspace // Loaded by Open, in key order, and not yet scheduled. Guarded by mu.

	failures failures.List // Also those of eviction and of the search indexes.
}

func (w *sweeper) trigger() { w.wake.notify() }

// sweepLoop periodically deletes expired keys and unreferenced rows. It works only on the primary. Replicas receive the
// deletions through the log.
func (s *Store) sweepLoop(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	tx := new(Tx)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-s.sweeper.wake:
		}
		if s.Role() == Primary {
			s.Sweep(ctx, tx)
			continue
		}
		s.sweeper.mu.Lock()
		s.surveyLoadedKeyspaces() // A replica is then ready to become the primary.
		s.sweeper.mu.Unlock()
	}
}

// Sweep makes one pass of background deletion over the keyspaces that are due. It deletes expired keys, the leftover rows of
// deleted or replaced collections, and the data that FLUSHDB has removed. It returns the number of keys, collections
// and databases that it deleted.
func (s *Store) Sweep(ctx context.Context, tx *Tx) int {
	s.sweeper.mu.Lock()
	defer s.sweeper.mu.Unlock()
	s.surveyLoadedKeyspaces()
	now := s.opts.Now().UnixMilli()
	total := 0
	due := s.sweeper.queue.TakeDue(now)
	for i, ks := range due {
		done, err := s.sweepDue(tx, ks, now)
		total += done
		if err != nil || ctx.Err() != nil {
			for _, left := range due[i:] {
				left.scheduleSweep(now)
			}
			break
		}
	}
	return total
}

// sweepDue deletes a batch of a keyspace's expired keys and garbage, and schedules the keyspace's next
// visit. It returns an error only if the store accepts no writes at present.
func (s *Store) sweepDue(tx *Tx, ks *keyspace, now int64) (done int, err error) {
	if ks.isRemoved() {
		return 0, nil
	}
	if ks.ns.CopyState().CheckWritable() != nil { // observeCopyState schedules a visit when that changes.
		return 0, nil
	}
	if !ks.ns.exclusiveLockFree() { // Waiting for an exclusive transaction would delay the sweep of all other namespaces.
		ks.scheduleSweep(now)
		return 0, nil
	}
	endStep, admitted := ks.beginSweepStep()
	if !admitted {
		ks.scheduleSweep(min(ks.sweptAtMS, now)) // The namespace's keyspace that has waited longest gets the next turn.
		return 0, nil
	}
	defer endStep()
	ks.sweptAtMS = now
	done, next, err := s.sweepKeyspace(tx, ks, now)
	switch {
	case isCopyRefusal(err):
		return done, nil
	case isStoreRefusal(err):
		return done, err
	case errors.Is(err, errScript):
		next = now + sweepRetryDelay.Milliseconds()
	case err != nil:
		ks.ns.reportFailure(taskSweep, err)
		next = now + sweepRetryDelay.Milliseconds()
	case next <= now:
		s.sweeper.trigger()
	}
	ks.scheduleSweep(next)
	return done, nil
}

// beginSweepStep asks for the namespace's turn. Flushed data needs none, because one short step frees all of it.
func (ks *keyspace) beginSweepStep() (end func(), admitted bool) {
	if ks.dropped.Load() || ks.detached.Load() != nil {
		return func() {}, true
	}
	return ks.ns.beginStep(work.Sweep)
}

// isCopyRefusal reports whether a commit has failed because this group's copy of the namespace takes no writes.
func isCopyRefusal(err error) bool {
	return errors.Is(err, ErrPurged) || errors.Is(err, placement.ErrSealed) || errors.Is(err, placement.ErrNotArrived)
}

// isStoreRefusal reports whether a commit has failed because the whole store takes no writes at present.
func isStoreRefusal(err error) bool {
	return errors.Is(err, ErrNotPrimary) || errors.Is(err, ErrQuiesced) || errors.Is(err, ErrClosed) || errors.Is(err, ErrDiskFull) ||
		errors.Is(err, ErrReadOnly) || errors.Is(err, ErrLost) || errors.Is(err, ErrPrimaryUnconfirmed)
}

func (n *Namespace) keyspaces() []*keyspace {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.spaces)
}

// sweepKeyspace deletes one batch of a keyspace's expired keys and garbage. It returns the number of items deleted, and
// the time at which there will be more to delete, in Unix milliseconds.
func (s *Store) sweepKeyspace(tx *Tx, ks *keyspace, now int64) (done int, next int64, err error) {
	defer ks.ns.startTimer(tx, work.Sweep)()
	defer s.recoverAsError(&err)
	next = math.MaxInt64
	if ks.dropped.Load() {
		return 1, next, s.sweepDroppedKeyspace(tx, ks)
	}
	if ks.detached.Load() != nil {
		return s.sweepDetached(tx, ks, now)
	}
	if s.disk.pausesSweep(ks) {
		return 0, now + spaceCheckTime.Milliseconds(), nil
	}
	ks.retrySkippedRows(&ks.garbageCursor, now)
	ks.retrySkippedRows(&ks.expiryCursor, now)
	if ks.garbage.Load() > 0 {
		done, err = s.sweepGarbage(tx, ks)
		if err != nil {
			return done, next, err
		}
		if ks.garbage.Load() > 0 {
			next = now
		}
		if done == 0 { // The only rows marked as garbage were skipped, or belong to large values that are still being written.
			next = now + sweepEvery.Milliseconds()
		}
	}
	if ks.expires.Load() > 0 || ks.timed.Load() > 0 {
		if ks.ns.IsImporting() { // Keys don't expire during an import from another server. The import's end schedules a new pass.
			return done, next, nil
		}
		if s.opts.Paused != nil && s.opts.Paused(ks.ns.id) {
			return done, min(next, now+sweepEvery.Milliseconds()), nil
		}
		n, due, err := s.sweepExpired(tx, ks, now)
		return done + n, min(next, due), err
	}
	return done, next, nil
}

// recoverAsError is deferred around background work, and turns the store's deliberate panics into an error.
func (s *Store) recoverAsError(err *error) {
	switch r := recover().(type) {
	case nil:
	case Refusal:
		*err = r.Err
	case Damage:
		*err = r.Err
		s.SetReadOnlyIfCorrupt(r.Err)
	default:
		panic(r)
	}
}

// Swept describes the expired or evicted keys, and the hashes with expired fields, that one background transaction has
// cleaned up.
type Swept struct {
	Namespace uint64
	Database  int
	Keys      []SweptKey
	Index     uint64 // The index of the log entry with the deletions.
	Store     *Store // The store in which the keys were deleted.
}

// SweptKey is a key that was deleted in the background because it expired or was evicted, or a hash whose expired
// fields were deleted.
type SweptKey struct {
	Key     []byte
	Fields  bool // Fields of the hash have expired, rather than the key itself.
	Gone    bool // The key no longer exists.
	Evicted bool // The key had not expired, but was deleted to make room.
}

// errScript means that background work couldn't start a transaction because a script holds the locks. The work is
// retried later.
var errScript = errors.New("a script holds the locks")

// withSweepTx runs f in a write transaction and commits it. Role changes wait for the transaction, so the rows that f has
// read are still current at the commit.
func (s *Store) withSweepTx(tx *Tx, ks *keyspace, f func()) error {
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	return ks.ns.runSweepTx(tx, TxOptions{}, f, nil)
}

// runSweepTx is withSweepTx for a caller that has called Store.Enter. done, if not nil, is called after a successful commit,
// while the locks are still held.
func (n *Namespace) runSweepTx(tx *Tx, o TxOptions, f, done func()) (err error) {
	o.Write = true
	o.Frees = true
	o.unpaced = true
	if !n.Begin(tx, o) {
		return errScript
	}
	defer n.store.recoverAsError(&err)
	defer tx.End()
	// Write even if an import from another server forbids other writes. That is safe: either no key refers to the
	// deleted rows, or the caller has checked that no import is running.
	tx.isImport = true
	f()
	err = tx.deleteRangesInSteps()
	if err == nil {
		err = tx.Commit(Async)
	}
	if err == nil && done != nil {
		done()
	}
	return err
}

// sweepDroppedKeyspace deletes the rows of a keyspace that FLUSHDB has left behind.
func (s *Store) sweepDroppedKeyspace(tx *Tx, ks *keyspace) error {
	return s.withSweepTx(tx, ks, func() {
		tx.ranges = append(tx.ranges, span{ks.prefix, prefixEnd(ks.prefix)})
		tx.remove(systemRow(sysDropped, ks.ns.id, ks.number))
	})
}

// sweepGarbage deletes the leftover rows of a batch of large values. Each such value is listed in a garbage marker, a
// row that is written when the value is deleted or replaced. A marker also remains if the transaction that was writing
// the value has failed.
func (s *Store) sweepGarbage(tx *Tx, ks *keyspace) (int, error) {
	type dead struct{ row, key []byte }
	var list []dead
	lower := append(append([]byte(nil), ks.prefix...), kindGarbage)
	n := len(lower)
	from := ks.garbageCursor.beginPass()
	rest := []byte(rowsEnd) // The name of the first marker that this pass leaves in place. The next pass starts there.
	defer func() { ks.garbageCursor.endPass(from) }()
	for k, v := range s.scanRows(append(lower[:n:n], from...), prefixEnd(lower)) {
		_, w := binary.Uvarint(v)
		if w <= 0 || len(k) != n+8 {
			panicOnReadError("garbage marker", ErrDamage)
		}
		if len(list) == sweepKeys {
			rest = append([]byte(nil), k[n:]...)
			break
		}
		list = append(list, dead{append([]byte(nil), k...), append([]byte(nil), v[w:]...)})
	}
	done, rows := 0, 0
	for _, d := range list {
		if rows >= sweepStepRows {
			if name := d.row[n:]; bytes.Compare(name, rest) < 0 {
				rest = name
			}
			break
		}
		version := binary.BigEndian.Uint64(d.row[len(d.row)-8:])
		// Skip a large value that a running transaction is still writing. If that transaction has just finished, the
		// value is safe too, because sweepCollection checks that it is still marked as garbage.
		if _, spilling := s.spilling.Load(version); spilling {
			if name := d.row[n:]; bytes.Compare(name, rest) < 0 {
				rest = name
			}
			continue
		}
		err := s.withSweepTx(tx, ks, func() { rows += s.sweepCollection(tx, ks, d.row, d.key) })
		switch {
		case isKeyFailure(err):
			ks.ns.reportFailure(taskSweep, err)
			ks.skipRow(&ks.garbageCursor, d.row[n:])
		case err != nil:
			return done, err
		default:
			done++
		}
	}
	from = rest
	return done, nil
}

// sweepCollection deletes the rows of one value and its garbage marker. It returns the number of rows that it has read.
func (s *Store) sweepCollection(tx *Tx, ks *keyspace, row, key []byte) (rows int) {
	if ks.dropped.Load() || ks.detached.Load() != nil {
		return 0 // FLUSHDB has emptied the database in the meantime, and has already accounted for the keyspace's counters.
	}
	if _, exists := tx.readUncached(&tx.others, row); !exists {
		return 0
	}
	version := binary.BigEndian.Uint64(row[len(row)-8:])
	budget := yieldBudget{yield: tx.yieldUntimed}
	for _, kind := range [...]byte{kindMember, kindScore, kindEntry, kindGroup, kindTime} {
		prefix := appendSubPrefix(nil, ks.prefix, kind, key, version)
		n, bytes, tooMany := 0, 0, false
		for k, v := range s.scanRows(prefix, prefixEnd(prefix)) {
			n++
			bytes += len(v)
			name := k[len(prefix):]
			isTag := kind == kindGroup && SubGroup.isTag(name)
			longNames := !isTag && tx.SizeExceeds(sweepNameBytes)
			tooMany = n > sweepSubRows || bytes > sweepSubBytes || longNames
			if tooMany {
				break
			}
			if isTag {
				tx.remove(appendTagIndexRow(nil, ks.prefix, name, key, version))
			}
			tx.remove(k)
			budget.countRowAndYield(len(k) + len(v))
		}
		rows += n
		if tooMany {
			r := span{prefix, prefixEnd(prefix)}
			if kind == kindGroup { // A range may be deleted ahead of the other rows, but tags must go together with their index rows.
				r.from = append(prefix, TagPrefix+1)
			}
			tx.ranges = append(tx.ranges, r)
		}
	}
	tx.remove(row)
	tx.counterDelta(ks).Garbage--
	return rows
}

// database returns the database that is currently mapped to the keyspace, or false if there is none.
func (ks *keyspace) database() (DB, bool) {
	for i := range Databases {
		if ks.ns.database(i) == ks {
			return DB{ks, i}, true
		}
	}
	return DB{}, false
}

// scanRows yields the store's rows in [lower, upper), without taking locks. The slices are valid only until the next
// row.
func (s *Store) scanRows(lower, upper []byte) func(yield func(k, v []byte) bool) {
	return func(yield func(k, v []byte) bool) {
		tx := &Tx{store: s}
		defer tx.release()
		tx.scan(ownWrites{}, lower, upper, false)(yield)
	}
}
