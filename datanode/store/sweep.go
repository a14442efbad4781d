package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"time"
)

const (
	sweepEvery        = 100 * time.Millisecond
	sweepKeys         = 256       // expired keys deleted in one run
	sweepSubRows      = 8192      // sub rows of a dead collection deleted one by one; larger ones by a range
	sweepSubBytes     = 256 << 10 // of their values, which a walk reads
	sweepRetryDelay   = 10 * time.Second
	sweepNotifyBudget = 50 * time.Millisecond // about as long one keyspace's run may take to tell of them: others wait
)

// sweeper schedules the deletion of expired keys and of unreferenced rows.
type sweeper struct {
	wake signal
	mu   sync.Mutex // Serializes passes.
	due  dueTime    // The earliest due time of all namespaces.
}

func (w *sweeper) trigger() { w.wake.notify() }

// sweepLoop deletes what has run out and what nothing refers to any more, on the primary; replicas get
// the effect.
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
		}
	}
}

// Sweep makes one pass over what is due in all namespaces: expired keys, dead collections, emptied
// databases. It returns how many rows or ranges it deleted.
func (s *Store) Sweep(ctx context.Context, tx *Tx) int {
	s.sweeper.mu.Lock()
	defer s.sweeper.mu.Unlock()
	now := s.opts.Now().UnixMilli()
	if s.sweeper.due.Load() > now {
		return 0
	}
	s.sweeper.due.Store(math.MaxInt64) // lowered again by what is found, and by writes meanwhile
	total := 0
	s.namespaces.Range(func(_, v any) bool {
		n := v.(*Namespace)
		if due := n.due.Load(); due > now {
			s.sweeper.due.lower(due)
			return true
		}
		n.due.Store(math.MaxInt64)
		for _, ks := range n.keyspaces() {
			done, err := s.sweepDue(tx, ks, now)
			total += done
			if err != nil || ctx.Err() != nil {
				ks.scheduleSweep(now)
				return false
			}
		}
		return true
	})
	return total
}

// sweepDue sweeps a keyspace if it is due, and sets its alarm for the next time. It returns an error
// if nothing can be written at present.
func (s *Store) sweepDue(tx *Tx, ks *keyspace, now int64) (done int, err error) {
	next := ks.due.Load()
	if next > now {
		ks.scheduleSweep(next) // the outer alarms were cleared
		return 0, nil
	}
	if !ks.ns.gateFree() { // all others' rows would wait too
		ks.scheduleSweep(now)
		return 0, nil
	}
	ks.due.Store(math.MaxInt64)
	done, next, err = s.sweepKeyspace(tx, ks, now)
	switch {
	case errors.Is(err, ErrPurged):
		return done, nil
	case errors.Is(err, ErrNotPrimary), errors.Is(err, ErrQuiesced), errors.Is(err, ErrClosed), errors.Is(err, ErrDiskFull),
		errors.Is(err, ErrReadOnly), errors.Is(err, ErrLost), errors.Is(err, ErrPrimaryUnconfirmed):
		return done, err
	case errors.Is(err, errScript):
		next = now + sweepRetryDelay.Milliseconds()
	case err != nil:
		s.opts.Logger.Error("sweep", "namespace_id", ks.ns.id, "keyspace", ks.number, "err", err)
		next = now + sweepRetryDelay.Milliseconds()
	case next <= now:
		s.sweeper.trigger()
	}
	ks.scheduleSweep(next)
	return done, nil
}

func (n *Namespace) keyspaces() []*keyspace {
	n.mu.Lock()
	defer n.mu.Unlock()
	list := make([]*keyspace, 0, len(n.spaces))
	for _, ks := range n.spaces {
		list = append(list, ks)
	}
	return list
}

// sweepKeyspace returns also when the keyspace is due again.
func (s *Store) sweepKeyspace(tx *Tx, ks *keyspace, now int64) (done int, next int64, err error) {
	defer func() {
		if r := recover(); r != nil {
			if refused, ok := r.(Refusal); ok {
				err = refused.Err
				return
			}
			d, ok := r.(Damage)
			if !ok {
				panic(r)
			}
			err = d.Err
			s.NoteDamage(err)
		}
	}()
	next = math.MaxInt64
	if ks.dropped.Load() {
		return 1, next, s.sweepDropped(tx, ks)
	}
	if ks.detached.Load() != nil {
		return s.sweepDetached(tx, ks, now)
	}
	if ks.garbage.Load() > 0 {
		if done, err = s.sweepGarbage(tx, ks); err != nil {
			return done, next, err
		}
		if ks.garbage.Load() > 0 {
			next = now
		}
		if done == 0 { // all of it is being written
			next = now + sweepEvery.Milliseconds()
		}
	}
	if ks.expires.Load() > 0 || ks.timed.Load() > 0 {
		if ks.ns.Held() { // its end will ring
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

// Swept are keys whose time had run out, or that of fields of theirs, and which the sweeper has deleted.
type Swept struct {
	Namespace uint64
	Database  int
	Keys      []SweptKey
	Index     uint64 // of the entry
	Store     *Store // that this has happened in
}

// SweptKey is a key that the sweeper was at.
type SweptKey struct {
	Key    []byte
	Fields bool // of a hash have run out, and not the key
	Gone   bool // the key is deleted
}

// errScript says that a script has the locks: others' rows are swept first.
var errScript = errors.New("a script runs there")

// sweepTx runs f and commits, as a run that a change of role waits for: what f has read still holds. done, unless nil, is
// called once that is committed, under the run's locks.
func (s *Store) sweepTx(tx *Tx, ks *keyspace, hashes []uint64, f, done func()) error {
	in := s.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	if !ks.ns.Begin(tx, TxOptions{Write: true, Hashes: hashes, Frees: true}) {
		return errScript
	}
	defer tx.End()
	tx.isImport = true // what it removes nobody sees, or sweepKeyspace has looked whether the namespace is held
	f()
	err := tx.deleteRangesInSteps()
	if err == nil {
		err = tx.Commit(Async)
	}
	if err == nil && done != nil {
		done()
	}
	return err
}

// sweepDropped deletes the rows of a keyspace that FLUSHDB has left behind.
func (s *Store) sweepDropped(tx *Tx, ks *keyspace) error {
	return s.sweepTx(tx, ks, nil, func() {
		tx.ranges = append(tx.ranges, span{ks.prefix, prefixEnd(ks.prefix)})
		tx.remove(systemRow(sysDropped, ks.ns.id, ks.number))
	}, nil)
}

// sweepGarbage deletes the sub rows of collections that were deleted or replaced, and of what a run has left unfinished.
func (s *Store) sweepGarbage(tx *Tx, ks *keyspace) (int, error) {
	type dead struct{ row, key []byte }
	var list []dead
	lower := append(append([]byte(nil), ks.prefix...), kindGarbage)
	n := len(lower)
	from := ks.garbageCursor.take()
	rest := []byte(rowsEnd) // where what stays begins
	defer func() { ks.garbageCursor.lower(from) }()
	for k, v := range s.scanRows(append(lower[:n:n], from...), prefixEnd(lower)) {
		_, w := binary.Uvarint(v)
		if w <= 0 || len(k) != n+8 {
			panicOnReadError("garbage row", ErrDamage)
		}
		if len(list) == sweepKeys {
			rest = append([]byte(nil), k[n:]...)
			break
		}
		list = append(list, dead{append([]byte(nil), k...), append([]byte(nil), v[w:]...)})
	}
	done := 0
	for _, d := range list {
		version := binary.BigEndian.Uint64(d.row[len(d.row)-8:])
		if _, spilling := s.spilling.Load(version); spilling { // a run commits it ahead; if it has ended, the row is gone or stays
			if name := d.row[n:]; bytes.Compare(name, rest) < 0 {
				rest = name
			}
			continue
		}
		if err := s.sweepTx(tx, ks, nil, func() { s.sweepCollection(tx, ks, d.row, d.key) }, nil); err != nil {
			return done, err
		}
		done++
	}
	from = rest
	return done, nil
}

func (s *Store) sweepCollection(tx *Tx, ks *keyspace, row, key []byte) {
	if ks.dropped.Load() || ks.detached.Load() != nil {
		return // emptied meanwhile: its counters are settled
	}
	if _, exists := tx.fetch(&tx.others, row); !exists {
		return
	}
	version := binary.BigEndian.Uint64(row[len(row)-8:])
	work := yieldBudget{yield: s.opts.Yield}
	for _, kind := range [...]byte{kindMember, kindScore, kindEntry, kindGroup, kindTime} {
		prefix := appendSubPrefix(nil, ks.prefix, kind, key, version)
		n, bytes := 0, 0
		for k, v := range s.scanRows(prefix, prefixEnd(prefix)) {
			if n, bytes = n+1, bytes+len(v); n > sweepSubRows || bytes > sweepSubBytes {
				break
			}
			tx.remove(k)
			work.add(len(k) + len(v))
		}
		if n > sweepSubRows || bytes > sweepSubBytes {
			tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})
		}
	}
	tx.remove(row)
	tx.delta(ks).Garbage--
}

// sweepExpired deletes keys whose time has come, and fields of hashes, and returns when the next one's does. It reads the
// index without locks, and each row again under its stripe.
func (s *Store) sweepExpired(tx *Tx, ks *keyspace, now int64) (done int, next int64, err error) {
	from := ks.expiryCursor.take()
	defer func() { ks.expiryCursor.lower(from) }() // also after a failure
	list, next, rest := s.dueRows(ks, from, now)
	db, ok := ks.database()
	if len(list) == 0 {
		from = rest
		return 0, next, nil
	}
	if !ok { // between the two steps of a swap, or emptied
		return 0, now, nil
	}
	hashes := make([]uint64, len(list))
	for i, r := range list {
		hashes[i] = HashKey(db.i, r.key)
	}
	swept := Swept{Namespace: ks.ns.id, Database: db.i, Store: s}
	err = s.sweepTx(tx, ks, hashes, func() {
		if tx.DB(db.i).ks != ks {
			next, rest = now, from // emptied meanwhile, or swapped
			return
		}
		stays := func(r *dueRow) { // to be found again
			if name := r.name(); bytes.Compare(name, rest) < 0 {
				rest = name
			}
		}
		for _, r := range list {
			if r.ms > tx.now { // the clock was set back
				next = min(next, r.ms)
				stays(&r)
				continue
			}
			p := tx.peek(db, r.key) // the values of so many strings may be more than the node has memory for
			if !p.exists || earliest(p.old.ExpireMS, p.old.NextMS) != r.ms {
				continue
			}
			fields := p.old.ExpireMS == 0 || p.old.ExpireMS > tx.now
			if !fields || p.loaded && p.expired(tx.now) {
				tx.Delete(db, r.key)
			} else if !s.opts.DropFields(tx, db, r.key) {
				next = now
				stays(&r)
			}
			p = tx.peek(db, r.key)
			p.quiet = true // who watches it knows
			swept.Keys = append(swept.Keys, SweptKey{r.key, fields, !p.exists})
		}
	}, func() { s.notifySwept(tx, ks, &swept) })
	if err == nil {
		from = rest
	}
	return len(swept.Keys), next, err
}

// notifySwept tells of the keys that a run has deleted, and has the next one take fewer if that took long.
func (s *Store) notifySwept(tx *Tx, ks *keyspace, swept *Swept) {
	if s.opts.Swept == nil || len(swept.Keys) == 0 {
		return
	}
	began := time.Now()
	swept.Index = tx.index
	s.opts.Swept(*swept)
	if took := time.Since(began); took > sweepNotifyBudget {
		ks.sweepBatch = max(1, int(int64(len(swept.Keys))*int64(sweepNotifyBudget)/int64(took)))
	} else if ks.sweepBatch *= 2; ks.sweepBatch >= sweepKeys {
		ks.sweepBatch = 0
	}
}

// database finds the database that the keyspace belongs to now.
func (ks *keyspace) database() (DB, bool) {
	for i := range Databases {
		if ks.ns.database(i) == ks {
			return DB{ks, i}, true
		}
	}
	return DB{}, false
}

// scanRows yields Pebble's rows in [lower, upper); the slices are valid for one step.
func (s *Store) scanRows(lower, upper []byte) func(yield func(k, v []byte) bool) {
	return func(yield func(k, v []byte) bool) {
		tx := &Tx{store: s}
		defer tx.release()
		tx.scan(new(writeCursor), lower, upper, false)(yield)
	}
}
