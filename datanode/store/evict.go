package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/cespare/xxhash/v2"
)

// Evictor deletes the keys that a namespace's tracker chooses. It finds candidates without locks, and then checks each
// victim again under its lock. The log sees plain deletions, so replicas and recovery know nothing of eviction.
//
// Only LikelyNeedsNoDisk and CandidateCount are safe for concurrent use.
type Evictor struct {
	tracker *evict.Tracker
	cursor  keyCursor
	epoch   uint64 // The epoch of the last eviction.
	// lockFreed is Tx.LockReleased of the last Begin that failed. Until it is closed, Evict skips locked victims.
	lockFreed <-chan struct{}
	// missScore rises by missWeight for each victim that the row cache lacks, and falls by one for each victim.
	missScore atomic.Int64
	failed    failedVictims
}

// NewEvictor returns an Evictor for the tracker that was passed to SetEvictionTracker.
func (n *Namespace) NewEvictor(t *evict.Tracker) *Evictor {
	return &Evictor{tracker: t, failed: failedVictims{}, cursor: keyCursor{ns: n, tracker: t, policy: t.Policy()}}
}

// LikelyNeedsNoDisk reports whether Evict is likely to need no disk: the tracker has the names of the keys, and the row cache had
// nearly all of the recent victims, which were in no search index.
func (e *Evictor) LikelyNeedsNoDisk() bool {
	return e.missScore.Load() <= missScoreMax && e.tracker.SelectsInMemory()
}

// CandidateCount returns the number of keys that the policy may evict, given the namespace's counters.
func (e *Evictor) CandidateCount(now Counters) int64 {
	if e.cursor.policy.Volatile {
		return now.Expires
	}
	return now.Keys
}

// EvictScratch holds the options and the working memory of Evict. It can be reused.
type EvictScratch struct {
	Revision uint64 // The revision of the metadata that has the policy.
	Waits    func() // As in TxOptions. It is also called before a scan of the store.

	tx      Tx
	victims evict.Victims
	last    *evict.Victim // The last victim that the transaction has reached, or nil.
	hashes  []uint64
	deleted [Databases][]SweptKey
}

// Errors of Evict.
var (
	ErrNoVictim = errors.New("no key in the namespace is eligible for eviction under its eviction policy")
	ErrLocked   = errors.New("a long-running transaction holds the required locks")
)

// evictKeysMax is the most keys that one transaction evicts.
const evictKeysMax = 512

// One transaction evicts at most 1/evictShare of many candidates. The goal may include spare room, and it may turn out
// that the candidates are too small to give that.
const evictShare = 16

// While LikelyNeedsNoDisk is true, one in missWeight victims may miss the row cache, and a few more in a burst. Even a row cache
// with free room loses a row now and then.
const (
	missWeight   = 64
	missScoreMax = 4 * missWeight
)

// evictKeysExtra is how many more victims Evict selects while a script holds locks, to replace the locked ones.
const evictKeysExtra = 32

// Evict deletes keys in one transaction, until they amount to both goal.Keys and goal.Bytes, and returns their amount.
// Its work is bounded, so it may free less, or nothing. The caller must have called Store.Enter.
// Evict returns ErrNoVictim, ErrLocked, or an error of Commit.
func (e *Evictor) Evict(sc *EvictScratch, goal Counters) (freed Counters, err error) {
	n := e.cursor.ns
	now := n.Counters()
	keys := e.CandidateCount(now)
	if err := n.CopyState().CheckWritable(); err != nil {
		return freed, err
	}
	if len(e.failed) > 0 {
		e.failed.removeDue(n.store.opts.Now().UnixMilli())
	}
	switch {
	case n.IsImporting():
		return freed, ErrImporting
	case keys <= 0:
		return freed, ErrNoVictim
	case !n.exclusiveLockFree():
		return freed, ErrLocked
	}
	defer n.startTimer(&sc.tx, work.Evict)()
	if epoch := n.store.Applied().Epoch; epoch != e.epoch { // Another primary may have written keys in the meantime.
		e.epoch = epoch
		e.tracker.InvalidateCandidateQueue()
	}
	mean := max(now.Bytes/max(now.Keys, 1), 1)
	want := min(max(goal.Keys, (goal.Bytes+mean-1)/mean, 1), evictKeysMax)
	if keys > evict.ExactKeys {
		want = min(want, keys/evictShare)
	}
	want = min(want+int64(len(e.failed)), evictKeysMax)
	skipLocked := stillLocked(&e.lockFreed)
	if skipLocked {
		want = min(want+evictKeysExtra, evictKeysMax)
	}
	e.cursor.waits = sc.Waits
	sc.last = nil
	defer func() {
		e.cursor.waits = nil
		e.tracker.EndSelection(&sc.victims, keys, err == nil)
		if isKeyFailure(err) && e.skipFailedVictim(sc.last, err) {
			err = nil
		}
	}()
	defer n.store.recoverAsError(&err)
	e.tracker.SelectVictims(&sc.victims, &e.cursor, int(want), keys)
	if len(sc.victims.List) == 0 {
		return freed, nil
	}
	victims := sc.victims.List
	if len(e.failed) > 0 {
		victims = e.failed.partition(victims)
		if len(victims) == 0 && int64(len(e.failed)) >= keys {
			return freed, ErrNoVictim
		}
	}
	if skipLocked {
		victims = n.partitionUnlockedVictims(victims)
		if len(victims) == 0 {
			return freed, ErrLocked
		}
	}
	return e.deleteVictims(sc, victims, goal)
}

// partitionUnlockedVictims moves the victims whose locks are free to the front, in their order, and returns that prefix.
func (n *Namespace) partitionUnlockedVictims(victims []evict.Victim) []evict.Victim {
	if !n.gate.TryRLock() {
		return nil
	}
	defer n.gate.RUnlock()
	stripes := n.useStripes()
	free := 0
	for i, v := range victims {
		if m := &stripes[HashKey(v.DB, v.Name)&uint64(len(stripes)-1)]; m.TryLock() {
			m.Unlock()
			victims[free], victims[i] = v, victims[free]
			free++
		}
	}
	return victims[:free]
}

// stillLocked reports whether the lock on which a Begin has given up is still held. freed points to that transaction's
// Tx.LockReleased, or to nil.
func stillLocked(freed *<-chan struct{}) bool {
	select {
	case <-*freed:
		*freed = nil
	default:
	}
	return *freed != nil
}

// deleteVictims deletes the victims that still qualify, in their order, until the goal is reached.
func (e *Evictor) deleteVictims(sc *EvictScratch, victims []evict.Victim, goal Counters) (freed Counters, err error) {
	n, tx := e.cursor.ns, &sc.tx
	sc.hashes = sc.hashes[:0]
	for i := range victims {
		sc.hashes = append(sc.hashes, HashKey(victims[i].DB, victims[i].Name))
	}
	if !n.Begin(tx, TxOptions{Write: true, Hashes: sc.hashes, Revision: sc.Revision, Frees: true, Gathered: true, Waits: sc.Waits, unpaced: true}) {
		e.lockFreed = tx.LockReleased()
		return freed, ErrLocked
	}
	defer tx.End()
	tx.access.evicts = true
	for i := range victims {
		tx.QueuePrefetch(tx.DB(victims[i].DB), victims[i].Name)
	}
	tx.prefetchMetadata()
	deleted := &sc.deleted
	for db := range deleted {
		deleted[db] = deleted[db][:0]
	}
	var misses int64
	for i := 0; i < len(victims) && (freed.Keys < goal.Keys || freed.Bytes < goal.Bytes); i++ {
		if tx.indexes.fillsBatch(tx) || tx.indexes.deferred { // The pending rows may be enough to reach the goal.
			break
		}
		v := &victims[i]
		sc.last = v
		db := tx.DB(v.DB)
		p, read := tx.peekOrReadKeyRow(db, v.Name)
		v.Gone = !p.exists || !e.tracker.Evictable(p.hasExpiry())
		if v.Gone || !e.tracker.UnusedSinceSelect(v) {
			continue
		}
		freed.add(p.old, 1)
		v.Evicted = true
		// Delete returns false for a key that has expired, which is then reported as that.
		deleted[v.DB] = append(deleted[v.DB], SweptKey{Key: v.Name, Gone: true, Evicted: tx.Delete(db, v.Name)})
		if read || len(tx.indexes.changed) > 0 { // The row cache has no index rows.
			misses++
		}
		before := tx.indexes.bytes
		UpdateIndexes(tx)
		freed.Bytes += before - tx.indexes.bytes
	}
	e.missScore.Store(min(max(e.missScore.Load()+misses*missWeight-freed.Keys, 0), 2*missScoreMax))
	if err := tx.Commit(Later); err != nil {
		return Counters{}, err
	}
	for db, keys := range deleted {
		if len(keys) > 0 && n.store.opts.Swept != nil {
			n.store.opts.Swept(Swept{Namespace: n.id, Database: db, Keys: keys, Index: tx.index, Store: n.store})
		}
	}
	return freed, nil
}

// keyCursor implements evict.Cursor. It goes through the main rows of a namespace's keys or, for a volatile policy,
// through the expiry index. It holds no locks, and nothing between calls but its position.
type keyCursor struct {
	ns      *Namespace
	tracker *evict.Tracker
	policy  evict.Policy
	db      int
	from    []byte // The next row of the database, without its prefix.
	row     []byte // Scratch space.
	waits   func() // May be nil.
}

// Rewind implements evict.Cursor.
func (c *keyCursor) Rewind() {
	c.db = 0
	c.from = c.from[:0]
}

// Next implements evict.Cursor.
func (c *keyCursor) Next(yield func(evict.Key) bool) (end bool) {
	if c.waits != nil {
		c.waits()
	}
	if c.policy.Order == evict.TTL {
		c.nextToExpire(yield)
		return true
	}
	kind, skip := byte(kindKey), 0
	if c.policy.Volatile {
		kind, skip = kindExpiry, expiryBytes
	}
	for ; c.db < Databases; c.db, c.from = c.db+1, c.from[:0] {
		if now := c.ns.DBCounters(c.db); now.Keys == 0 || c.policy.Volatile && now.Expires == 0 {
			continue
		}
		db := DB{c.ns.database(c.db), c.db}
		for name := range c.rows(db.ks, kind, c.from) {
			if k, ok := c.evictionCandidate(db, name[skip:]); ok && !yield(k) {
				c.from = append(append(c.from[:0], name...), 0)
				return false
			}
		}
	}
	c.Rewind()
	return true
}

// expiryBytes is the length of the time with which the name of a row of the expiry index begins.
const expiryBytes = 8

// rows yields the names of a keyspace's rows of one kind, starting at from.
func (c *keyCursor) rows(ks *keyspace, kind byte, from []byte) func(yield func(name []byte) bool) {
	return func(yield func(name []byte) bool) {
		prefix := append(bytes.Clone(ks.prefix), kind)
		n := len(prefix)
		for k := range c.ns.store.scanRows(append(prefix[:n:n], from...), prefixEnd(prefix)) {
			if !yield(k[n:]) {
				return
			}
		}
	}
}

// evictionCandidate returns a candidate. ok is false for a hash that is in the expiry index only because of its fields.
func (c *keyCursor) evictionCandidate(db DB, name []byte) (k evict.Key, ok bool) {
	c.row = appendKeyRow(c.row[:0], db.ks.prefix, name)
	k = evict.Key{Hash: xxhash.Sum64(c.row), DB: db.i, Name: name}
	if !c.policy.Volatile || db.ks.timed.Load() == 0 {
		return k, true
	}
	s := c.ns.store
	if m, cached := s.rowCache.Meta(c.ns.cacheID(k.Hash, c.row)); cached {
		return k, m.ExpireMS != 0
	}
	for _, value := range s.scanRows(c.row, append(bytes.Clone(c.row), 0)) {
		ok = len(value) > 0 && value[0]&tagExpiry != 0
	}
	return k, ok
}

// nextToExpire yields the keys of the database whose next key expires first, as long as no other database has a key
// that expires before them.
func (c *keyCursor) nextToExpire(yield func(evict.Key) bool) {
	var first DB
	firstMS, secondMS, several := int64(math.MaxInt64), int64(math.MaxInt64), false
	for i := range Databases {
		if c.ns.DBCounters(i).Expires > 0 {
			several, first = first.ks != nil, DB{c.ns.database(i), i}
		}
	}
	for i := 0; several && i < Databases; i++ {
		if c.ns.DBCounters(i).Expires == 0 {
			continue
		}
		db := DB{c.ns.database(i), i}
		c.byExpiry(db, func(ms int64, _ evict.Key) bool {
			secondMS = min(secondMS, max(ms, firstMS))
			if ms <= firstMS {
				first, firstMS = db, ms
			}
			return false
		})
	}
	if first.ks != nil {
		c.byExpiry(first, func(ms int64, k evict.Key) bool { return ms <= secondMS && yield(k) })
	}
}

// byExpiry yields a database's keys in the order of their expiry, except those that the tracker spares. It shares the
// sweeper's cursor, so neither steps over the tombstones of earlier deletions again.
func (c *keyCursor) byExpiry(db DB, yield func(ms int64, k evict.Key) bool) {
	db.ks.expiryScan.Lock()
	defer db.ks.expiryScan.Unlock()
	from := db.ks.expiryCursor.beginPass()
	defer func() { db.ks.expiryCursor.endPass(from) }()
	empty := true
	for name := range c.rows(db.ks, kindExpiry, from) {
		if empty {
			from, empty = bytes.Clone(name), false
		}
		if k, ok := c.evictionCandidate(db, name[expiryBytes:]); ok && !c.tracker.SpareIfRecentlyUsed(k.Hash) && !yield(int64(binary.BigEndian.Uint64(name)), k) {
			return
		}
	}
}
