package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// A keyspace that no database has is *dropped*, and its row says until when its rows stay: the value of an empty row is "not at all", which is all that the
// first release knows. Until then it is *aside*, and keeps its counters: they count for no database, and so for no limit. There are two ways into that state.
//
//   - FLUSHDB and FLUSHALL set aside what a database had, for Options.FlushGrace. Adopt brings it back.
//   - A Stage takes rows that come from elsewhere, a restore's for example, in as many entries as it likes. Nobody sees them before Adopt, whose one entry
//     gives databases their new keyspaces. What is abandoned, since the process or the primary is gone, the sweeper deletes when its time is over.
//
// So a restore in the place of what is there and the end of a flush's grace need neither room for a large entry nor work that a crash could cut in two.
type detachment struct {
	flushID uint64 // see newFlushID: what one command has emptied has the same; 0: staged
	db      int    // that had it
	since   int64  // Unix milliseconds
}

const (
	// detachedMax keyspaces of a namespace are kept after flushes; then the oldest goes. Tests empty databases thousands of times.
	detachedMax = 64
	// stageGrace is how long a stage that nobody writes to stays. Who writes renews it at half of that.
	stageGrace = time.Hour
)

// ErrNotDetached says that there is nothing to adopt: it was never there, its grace is over, or somebody has adopted it.
var ErrNotDetached = errors.New("this data isn't kept any more")

func (a *detachment) encode(until int64) []byte {
	b := binary.AppendVarint(nil, until)
	b = binary.AppendUvarint(b, a.flushID)
	b = binary.AppendUvarint(b, uint64(a.db))
	return binary.AppendVarint(b, a.since)
}

// decodeDetachment reads the row of a dropped keyspace. The zero time is that of an empty row.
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
	if a.flushID, n = binary.Uvarint(b); n <= 0 {
		return nil, 0, false
	}
	b = b[n:]
	db, n := binary.Uvarint(b)
	if n <= 0 || db >= Databases {
		return nil, 0, false
	}
	a.db, b = int(db), b[n:]
	a.since, n = binary.Varint(b)
	return a, until, n > 0 && n == len(b)
}

// observeDropped is told of a keyspace's row as dropped, or that the row is gone: then the rows are too, or a database has them again.
func (n *Namespace) observeDropped(number uint64, value []byte, set bool) {
	if !set {
		n.mu.Lock()
		defer n.mu.Unlock()
		if ks := n.spaces[number]; ks != nil && n.isMapped(ks) {
			ks.detached.Store(nil)
			ks.scheduleSweep(0) // keys may have run out meanwhile
			return
		}
		delete(n.spaces, number)
		return
	}
	ks := n.keyspace(number)
	a, until, ok := decodeDetachment(value)
	if a == nil || !ok { // the audit says it
		ks.detached.Store(nil)
		ks.dropped.Store(true)
		ks.scheduleSweep(0)
		n.store.sweeper.trigger()
		return
	}
	storeMax(&n.lastFlushID, a.flushID)
	ks.detachedUntilMS.Store(until)
	ks.detached.Store(a)
	ks.scheduleSweep(until)
}

// isMapped reports whether a database has the keyspace.
func (n *Namespace) isMapped(ks *keyspace) bool {
	for i := range n.dbs {
		if n.dbs[i].Load() == ks {
			return true
		}
	}
	return false
}

// DetachedFlush is what one flush has left of a namespace's databases, and can be adopted again.
type DetachedFlush struct {
	Flush     uint64 // stands for the flush
	SinceMS   int64  // Unix milliseconds
	UntilMS   int64  // when it is deleted, unless the disk needs the room before
	Databases []DetachedDatabase
}

// DetachedDatabase is what a database had.
type DetachedDatabase struct {
	DB int
	Counters
	ks *keyspace
}

// Aside lists what is kept after flushes, the newest first.
func (n *Namespace) Aside() []DetachedFlush {
	var list []DetachedFlush
	for _, ks := range n.keyspaces() {
		a := ks.detached.Load()
		if a == nil || a.flushID == 0 {
			continue
		}
		i := slices.IndexFunc(list, func(l DetachedFlush) bool { return l.Flush == a.flushID })
		if i < 0 {
			i = len(list)
			list = append(list, DetachedFlush{Flush: a.flushID, SinceMS: a.since, UntilMS: ks.detachedUntilMS.Load()})
		}
		list[i].Databases = append(list[i].Databases, DetachedDatabase{a.db, ks.counters(), ks})
	}
	for i := range list {
		slices.SortFunc(list[i].Databases, func(a, b DetachedDatabase) int { return a.DB - b.DB })
	}
	slices.SortFunc(list, func(a, b DetachedFlush) int { return cmp.Compare(b.Flush, a.Flush) })
	return list
}

// Aside is Namespace.Aside of the run's namespace.
func (tx *Tx) Aside() []DetachedFlush { return tx.ns.Aside() }

// detach keeps a keyspace that a database loses, and reports false where it is to be dropped at once.
func (tx *Tx) detach(db DB) bool {
	grace := time.Duration(0)
	if tx.store.opts.FlushGrace != nil {
		grace = tx.store.opts.FlushGrace()
	}
	if grace <= 0 || tx.Still() || db.ks.keys.Load() == 0 { // an import has what it empties from its source
		return false
	}
	if tx.flushID == 0 {
		tx.flushID = tx.newFlushID()
	}
	a := detachment{flushID: tx.flushID, db: db.i, since: tx.now}
	tx.write(systemRow(sysDropped, tx.ns.id, db.ks.number), a.encode(tx.now+grace.Milliseconds()))
	tx.ns.expireOldestDetached(detachedMax)
	return true
}

// newFlushID returns the number of a new flush, which is above those of the namespace's earlier ones. Tenants see it, so it is the time in Unix
// milliseconds: a version would tell how many collections other namespaces have made. Versions are used only while a node that numbers flushes by them
// may become the primary, since its later flushes would be listed as the older ones.
func (tx *Tx) newFlushID() uint64 {
	if byTime := tx.store.opts.FlushesByTime; byTime == nil || !byTime() {
		return tx.NewVersion()
	}
	storeMax(&tx.ns.lastFlushID, uint64(max(tx.now-1, 0)))
	return tx.ns.lastFlushID.Add(1)
}

// detachedByFlush returns what flushes have left of the namespace, and nobody has given up yet.
func (n *Namespace) detachedByFlush() []*keyspace {
	return slices.DeleteFunc(n.keyspaces(), func(ks *keyspace) bool {
		a := ks.detached.Load()
		return a == nil || a.flushID == 0 || ks.detachedUntilMS.Load() == 0
	})
}

func byAge(a, b *keyspace) int { return cmp.Compare(a.detachedAt(), b.detachedAt()) }

// detachedAt is when a keyspace was set aside.
func (ks *keyspace) detachedAt() int64 {
	if a := ks.detached.Load(); a != nil {
		return a.since
	}
	return 0
}

// expireOldestDetached ends the grace of all but so many keyspaces that flushes have left.
func (n *Namespace) expireOldestDetached(most int) {
	list := n.detachedByFlush()
	if len(list) <= most {
		return
	}
	slices.SortFunc(list, byAge)
	for _, ks := range list[:len(list)-most] {
		ks.endGrace()
	}
}

// detachedBytes is what flushes have left of all namespaces.
func (s *Store) detachedBytes() (bytes int64) {
	s.namespaces.Range(func(_, v any) bool {
		n := v.(*Namespace)
		n.mu.Lock()
		defer n.mu.Unlock()
		for _, ks := range n.spaces {
			if ks.detached.Load() != nil {
				bytes += ks.bytes.Load()
			}
		}
		return true
	})
	return bytes
}

// endGrace has the sweeper delete a keyspace now. Only a primary's does, and the next primary decides anew.
func (ks *keyspace) endGrace() {
	ks.detachedUntilMS.Store(0)
	ks.scheduleSweep(0)
	ks.ns.store.sweeper.trigger()
}

// earlyExpiry is flushed data whose grace was ended for want of room, and which takes some yet.
type earlyExpiry struct {
	bytes atomic.Int64
	at    atomic.Int64 // Unix milliseconds
}

// expireDetachedForSpace ends the graces of flushed data, oldest first, until that gives back what the disk lacks. Pebble needs a while for that.
func (s *Store) expireDetachedForSpace(lacking int64) {
	now := s.opts.Now().UnixMilli()
	if now-s.disk.earlyExpiry.at.Load() > sweepRetryDelay.Milliseconds() {
		s.disk.earlyExpiry.bytes.Store(0)
	}
	var list []*keyspace
	s.namespaces.Range(func(_, v any) bool {
		list = append(list, v.(*Namespace).detachedByFlush()...)
		return true
	})
	slices.SortFunc(list, byAge)
	for _, ks := range list {
		if s.disk.earlyExpiry.bytes.Load() >= lacking {
			return
		}
		size, a := ks.bytes.Load(), ks.detached.Load()
		if a == nil { // adopted or dropped since it was listed
			continue
		}
		s.disk.earlyExpiry.bytes.Add(size)
		s.disk.earlyExpiry.at.Store(now)
		ks.endGrace()
		s.opts.Logger.Warn("the disk is short of room: what was flushed is deleted before its grace is over", "namespace_id", ks.ns.id,
			"database", a.db, "flushed_at", time.UnixMilli(a.since).UTC(), "bytes", size)
	}
}

// Adopt gives databases what a flush has left of them, or a stage holds, in an exclusive run. What they have now is set aside in its place, so that the
// same can be done backwards. It returns ErrNotDetached if any of it is gone.
func (tx *Tx) Adopt(list []DetachedDatabase) error {
	if !tx.opts.Exclusive {
		panic("store: Adopt outside an exclusive run")
	}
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
		tx.releaseKeyspace(old)
		tx.setKeyspace(d.DB, d.ks)
		tx.remove(systemRow(sysDropped, tx.ns.id, d.ks.number))
	}
	return nil
}

// dropNow has the sweeper delete the rows of a keyspace, which count for nothing from this entry on.
func (tx *Tx) dropNow(ks *keyspace) {
	d := tx.delta(ks)
	d.Keys, d.Bytes, d.Expires, d.Garbage, d.Timed = -ks.keys.Load(), -ks.bytes.Load(), -ks.expires.Load(), -ks.garbage.Load(), -ks.timed.Load()
	tx.write(systemRow(sysDropped, tx.ns.id, ks.number), nil)
}

// sweepDetached ends the time of a keyspace, in an entry of its own: its rows go in several, and nobody may adopt a part of them.
func (s *Store) sweepDetached(tx *Tx, ks *keyspace, now int64) (done int, next int64, err error) {
	if until := ks.detachedUntilMS.Load(); until > now {
		return 0, until, nil
	}
	return 1, now, s.sweepTx(tx, ks, nil, func() {
		if ks.detached.Load() != nil && ks.detachedUntilMS.Load() <= now { // else it was adopted meanwhile
			tx.dropNow(ks)
		}
	}, nil)
}
