package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"
)

// detachment describes a detached keyspace: a keyspace that no database maps to, but whose rows are retained for a
// grace period.
//
// Every unmapped keyspace has a sysDropped row. If the row's value is empty, the keyspace is dropped, and the sweeper
// deletes its rows. The first release knows only this form. Otherwise the value holds a detachment and the end of the
// grace period. A detached keyspace keeps its counters, but they count towards no database and no quota. A keyspace
// becomes detached in two ways:
//
//   - FLUSHDB and FLUSHALL detach the database's old keyspace for Options.FlushGrace. AttachKeyspaces reattaches it.
//   - A Stage fills a new keyspace with rows from elsewhere, such as a restore, in any number of log entries. The rows
//     are invisible until AttachKeyspaces maps the databases to their new keyspaces in a single entry. If the stage is abandoned
//     because the process exits or the primary changes, the sweeper deletes it after the grace period.
//
// Restoring over existing data and undoing a FLUSHDB are therefore atomic even across a crash, and need no large log
// entry.
type detachment struct {
	flushID uint64 // Identifies the FLUSHDB or FLUSHALL that detached the keyspace. It is 0 for a restore.
	db      int    // The database that the keyspace belonged to, or is staged for.
	since   int64  // When the keyspace was detached, in Unix milliseconds.
	// The fields of a SharedFlush. They are stored only if slots is not 0.
	slots  uint16
	undoes uint64
}

const (
	// detachedMax limits how many emptied databases a namespace retains so that FLUSHDB or FLUSHALL can be undone.
	// Beyond the limit, the oldest data is deleted early. The limit is needed because test suites empty their databases
	// thousands of times.
	detachedMax = 64
	// stageGrace is how long the rows that an unfinished restore has loaded are retained while the restore is idle.
	// Stage.Flush renews the period once half of it has passed.
	stageGrace = time.Hour
	// graceRecheckDelay is the interval between checks of a grace period that only the wall clock says is over.
	graceRecheckDelay = time.Second
)

// ErrNotDetached means that data which was set aside by FLUSHDB, FLUSHALL or a restore can't be attached to a database.
// The data never existed, its grace period has ended, or it is already attached.
var ErrNotDetached = errors.New("the flushed data is no longer retained")

func (a *detachment) encode(until int64) []byte {
	b := binary.AppendVarint(nil, until)
	b = binary.AppendUvarint(b, a.flushID)
	b = binary.AppendUvarint(b, uint64(a.db))
	b = binary.AppendVarint(b, a.since)
	if a.slots != 0 {
		b = binary.AppendUvarint(binary.BigEndian.AppendUint16(b, a.slots), a.undoes)
	}
	return b
}

// decodeDetachment decodes the value of a sysDropped row, which marks a keyspace that no database uses. until is the
// time up to which the keyspace's rows are retained, in Unix milliseconds. An empty value means that the rows aren't
// retained, and gives a nil detachment.
func decodeDetachment(b []byte) (a *detachment, until int64, ok bool) {
	if len(b) == 0 {
		return nil, 0, true
	}
	a = new(detachment)
	until, n := binary.Varint(b)
	if n <= 0 {
		return nil, 0, false
	}
	b = b[n:]
	a.flushID, n = binary.Uvarint(b)
	if n <= 0 {
		return nil, 0, false
	}
	b = b[n:]
	db, n := binary.Uvarint(b)
	if n <= 0 || db >= Databases {
		return nil, 0, false
	}
	a.db = int(db)
	b = b[n:]
	a.since, n = binary.Varint(b)
	if n > 0 && len(b) > n+2 {
		a.slots = binary.BigEndian.Uint16(b[n:])
		b = b[n+2:]
		a.undoes, n = binary.Uvarint(b)
	}
	return a, until, n > 0 && n == len(b)
}

// observeDroppedKeyspace updates a keyspace's in-memory state after its sysDropped row was written or deleted. That row marks a
// keyspace that no database uses. It is deleted when a database uses the keyspace again, or when all rows of the
// keyspace are gone.
func (n *Namespace) observeDroppedKeyspace(number uint64, value []byte, set bool) {
	if !set {
		n.mu.Lock()
		defer n.mu.Unlock()
		switch ks := n.spaces.find(number); {
		case ks == nil:
		case n.isMapped(ks):
			ks.detached.Store(nil)
			ks.scheduleBackgroundWork() // Keys may have expired while no database used the keyspace.
		default:
			ks.cancelBackgroundWork()
			n.store.indexing.endKeyLog(ks)
			n.spaces.remove(number)
		}
		return
	}
	ks := n.keyspace(number)
	a, until, ok := decodeDetachment(value)
	if a == nil || !ok { // A malformed value is treated like an empty one. Verify reports it.
		ks.detached.Store(nil)
		ks.dropped.Store(true)
		ks.scheduleSweep(0)
		n.store.sweeper.trigger()
		return
	}
	storeMax(&n.lastFlushID, a.flushID)
	ks.detachedUntilMS.Store(until)
	ks.detached.Store(a)
	n.store.indexing.forgetCatalog(ks) // Parsed definitions may take megabytes, and are loaded again on demand.
	ks.scheduleSweep(until)
}

// isMapped reports whether one of the namespace's databases maps to ks.
func (n *Namespace) isMapped(ks *keyspace) bool {
	for i := range n.dbs {
		if n.dbs[i].Load() == ks {
			return true
		}
	}
	return false
}

// DetachedFlush is the data that one FLUSHDB or FLUSHALL removed and that is still retained. Tx.AttachKeyspaces can bring it
// back.
type DetachedFlush struct {
	Flush     uint64 // Identifies the command. Later commands have higher numbers.
	SinceMS   int64  // When the command ran, in Unix milliseconds.
	UntilMS   int64  // When the data will be deleted, in Unix milliseconds. Low disk space may end the grace period sooner.
	Databases []DetachedDatabase
	// Slots and Undoes are those of a SharedFlush, and 0 for a flush of a namespace that had one shard.
	Slots  int
	Undoes uint64
}

// DetachedDatabase is the retained content of one database.
type DetachedDatabase struct {
	DB int
	Counters
	ks *keyspace
}

// UndoableFlushDBs lists the data that is retained after FLUSHDB and FLUSHALL commands in this namespace, newest first.
func (n *Namespace) UndoableFlushDBs() []DetachedFlush {
	var list []DetachedFlush
	for _, ks := range n.keyspaces() {
		a := ks.detached.Load()
		if a == nil || a.flushID == 0 {
			continue
		}
		i := slices.IndexFunc(list, func(l DetachedFlush) bool { return l.Flush == a.flushID })
		if i < 0 {
			i = len(list)
			list = append(list, DetachedFlush{Flush: a.flushID, SinceMS: a.since, UntilMS: ks.detachedUntilMS.Load(), Slots: int(a.slots), Undoes: a.undoes})
		}
		list[i].Databases = append(list[i].Databases, DetachedDatabase{a.db, ks.counters(), ks})
	}
	for i := range list {
		slices.SortFunc(list[i].Databases, func(a, b DetachedDatabase) int { return a.DB - b.DB })
	}
	slices.SortFunc(list, func(a, b DetachedFlush) int { return cmp.Compare(b.Flush, a.Flush) })
	return list
}

// UndoableFlushDBs lists the data that is retained after FLUSHDB and FLUSHALL commands in the transaction's namespace, newest
// first.
func (tx *Tx) UndoableFlushDBs() []DetachedFlush { return tx.ns.UndoableFlushDBs() }

// detachKeyspace retains the current contents of db for a grace period, so that the command that empties or replaces db can be
// undone. It returns false if the contents should be deleted at once instead.
func (tx *Tx) detachKeyspace(db DB) bool {
	grace := time.Duration(0)
	if tx.store.opts.FlushGrace != nil {
		grace = tx.store.opts.FlushGrace()
	}
	// tx.ExpirySuspended means that an import from another server is running. Data that an import discards came from that server,
	// and needs no grace period.
	if grace <= 0 || tx.ExpirySuspended() {
		return false
	}
	a := detachment{db: db.i, since: tx.now}
	switch {
	case tx.sharesFlush(db):
		a.flushID = tx.opts.Flush.Number
		a.slots = uint16(tx.opts.Flush.Slots)
		a.undoes = tx.opts.Flush.Undoes
		if len(tx.remap) == 0 { // Once for all databases.
			tx.ns.expireOldestFlushes(sharedFlushesMax - 1)
		}
	case db.ks.isEmpty():
		return false
	default:
		if tx.flushID == 0 {
			tx.flushID = tx.newFlushDBID()
		}
		a.flushID = tx.flushID
		tx.ns.expireOldestDetached(detachedMax)
	}
	tx.store.opts.Retention.Observe(time.UnixMilli(tx.now))
	tx.write(systemRow(sysDropped, tx.ns.id, db.ks.number), a.encode(tx.now+grace.Milliseconds()))
	return true
}

// newFlushDBID returns the id of a new FLUSHDB or FLUSHALL, which is higher than all earlier ids in the namespace.
//
// Older releases take the id from the store-wide counter behind NewCollectionVersion. Tenants can see the id, so that counter
// reveals how many collections other tenants have created. The id is therefore based on the time in Unix milliseconds.
// But the counter is still used while a node of an older release may become primary, because that node's ids would sort
// before the time-based ids.
func (tx *Tx) newFlushDBID() uint64 {
	if byTime := tx.store.opts.FlushesByTime; byTime == nil || !byTime() {
		return tx.NewCollectionVersion()
	}
	storeMax(&tx.ns.lastFlushID, uint64(max(tx.now-1, 0)))
	return tx.ns.lastFlushID.Add(1)
}

// keyspacesDetachedByFlushDB returns the keyspaces that the namespace retains so that a FLUSHDB or FLUSHALL can be undone. It
// leaves out keyspaces whose grace period was ended early.
func (n *Namespace) keyspacesDetachedByFlushDB() []*keyspace {
	return slices.DeleteFunc(n.keyspaces(), func(ks *keyspace) bool { return !ks.isUndoData() })
}

// isUndoData reports whether the keyspace is retained so that a FLUSHDB or FLUSHALL can be undone.
func (ks *keyspace) isUndoData() bool {
	a := ks.detached.Load()
	return a != nil && a.flushID != 0 && ks.detachedUntilMS.Load() != 0
}

func byAge(a, b *keyspace) int { return cmp.Compare(a.detachedAt(), b.detachedAt()) }

// detachedAt returns the time, in Unix milliseconds, since which the keyspace has been retained without belonging to a
// database. It returns 0 for any other keyspace.
func (ks *keyspace) detachedAt() int64 {
	if a := ks.detached.Load(); a != nil {
		return a.since
	}
	return 0
}

// expireOldestDetached limits the number of keyspaces that the namespace retains for undoing FLUSHDB or FLUSHALL. It
// ends the grace period of the oldest keyspaces until at most the given number remain.
func (n *Namespace) expireOldestDetached(most int) {
	list := n.keyspacesDetachedByFlushDB()
	if len(list) <= most {
		return
	}
	slices.SortFunc(list, byAge)
	for _, ks := range list[:len(list)-most] {
		ks.endRetention()
	}
}

// detachedBytes returns the size of the namespace's detached keyspaces.
func (n *Namespace) detachedBytes() (bytes int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, ks := range n.spaces {
		if ks.detached.Load() != nil {
			bytes += ks.bytes.Load()
		}
	}
	return bytes
}

// endRetention stops retaining a keyspace that no database uses, so that it is deleted in the background now. The decision
// is kept only in memory, so after a failover the new primary decides for itself.
func (ks *keyspace) endRetention() {
	ks.detachedUntilMS.Store(0)
	ks.scheduleSweep(0)
	ks.ns.store.sweeper.trigger()
}

// AttachKeyspaces replaces the contents of databases with retained data: the data that a FLUSHDB or FLUSHALL removed, or that a
// restore has loaded. The replaced contents are retained in turn, so that AttachKeyspaces can be undone. The transaction must
// lock the whole namespace. If any data in list is no longer retained, AttachKeyspaces changes nothing and returns
// ErrNotDetached.
func (tx *Tx) AttachKeyspaces(list []DetachedDatabase) error {
	tx.mustBeExclusive("Adopt")
	for _, d := range list {
		taken := slices.ContainsFunc(tx.remap, func(r remap) bool { return r.ks == d.ks })
		if d.ks.detached.Load() == nil || d.ks.dropped.Load() || taken || tx.ns.findKeyspace(d.ks.number) != d.ks {
			return fmt.Errorf("%w: database %d", ErrNotDetached, d.DB)
		}
	}
	tx.flushID = 0
	tx.notify(DB{}, nil, Everything)
	for _, d := range list {
		old := tx.DB(d.DB)
		tx.touchWatched(old, DB{d.ks, d.DB})
		tx.detachOrDropKeyspace(old)
		tx.setKeyspace(d.DB, d.ks)
		tx.remove(systemRow(sysDropped, tx.ns.id, d.ks.number))
	}
	return nil
}

// dropKeyspace marks a keyspace for deletion and zeroes its counters, as part of this transaction. Its rows are deleted
// later, in the background.
func (tx *Tx) dropKeyspace(ks *keyspace) {
	ks.cancelCounters(tx.counterDelta(ks))
	tx.write(systemRow(sysDropped, tx.ns.id, ks.number), nil)
}

// graceIsOver reports whether a detached keyspace's grace period has ended by the trusted time.
func (ks *keyspace) graceIsOver(nowMS int64) bool {
	until := ks.detachedUntilMS.Load()
	grace := time.Duration(until-ks.detachedAt()) * time.Millisecond
	return until <= ks.ns.store.opts.Retention.Trusted(time.UnixMilli(nowMS), grace).UnixMilli()
}

// sweepDetached marks a retained keyspace, such as the data removed by a FLUSHDB, for deletion once its grace period
// has ended. The mark is committed before any rows are deleted, so that AttachKeyspaces can't bring back partly deleted data.
func (s *Store) sweepDetached(tx *Tx, ks *keyspace, now int64) (done int, next int64, err error) {
	if until := ks.detachedUntilMS.Load(); until > now {
		return 0, until, nil
	}
	if !ks.graceIsOver(now) {
		return 0, now + graceRecheckDelay.Milliseconds(), nil
	}
	return 1, now, s.withSweepTx(tx, ks, func() {
		// Check again under the lock, because AttachKeyspaces may have given the keyspace back to a database.
		if ks.detached.Load() != nil && ks.graceIsOver(now) {
			tx.dropKeyspace(ks)
		}
	})
}
