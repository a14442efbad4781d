package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"weak"

	"github.com/atolldb/atoll/datanode/store/internal/cache/rangecache"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

// Limits and timeouts, exported for tests.
const (
	UnsyncedBytes    = unsyncedBytes
	QueueBytesMax    = queueBytesMax
	AdmissionWaitMax = admissionWaitMax
	CloseFlush       = closeFlush
	SublevelsMax     = sublevelsMax

	SpillThresholdBytes = spillThresholdBytes
)

// L0Full exports l0Full.
func L0Full(m *pebble.Metrics) bool { return l0Full(m) }

// CompactL0Chain calls compactL0Chain as if the disk had the given number of free bytes.
func (s *Store) CompactL0Chain(ctx context.Context, free uint64) error {
	s.disk.free.Store(free)
	return s.compactL0Chain(ctx)
}

// EndWorkers stops the store's background goroutines, which don't run during a log replay either.
func (s *Store) EndWorkers() {
	s.life.cancel()
	s.life.workers.Wait()
}

// GateFree exports exclusiveLockFree.
func (n *Namespace) GateFree() bool { return n.exclusiveLockFree() }

// HeavyTxMax exports heavyTxMax.
func HeavyTxMax() int { return heavyTxMax() }

// HasStripes reports whether the namespace has allocated its key locks.
func (n *Namespace) HasStripes() bool { return n.stripes.Load() != nil }

// Rows returns every replicated row. That excludes the flushed position and the stored counters, which each node writes on
// its own schedule.
func (s *Store) Rows() ([]string, error) {
	var list []string
	err := s.walk(func(k rowKey, key, value []byte) error {
		if k.ns != 0 || k.kind != sysPosition && k.kind != sysCounters {
			list = append(list, fmt.Sprintf("%x = %x", key, value))
		}
		return nil
	})
	return list, err
}

func (s *Store) walk(f func(k rowKey, key, value []byte) error) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case Damage:
			err = r
		default:
			panic(r)
		}
	}()
	for key, value := range s.scanRows(nil, nil) {
		k, ok := parseRowKey(key)
		if !ok {
			return fmt.Errorf("row %x can't be parsed", key)
		}
		if err := f(k, key, value); err != nil {
			return err
		}
	}
	return nil
}

type space struct{ ns, ks uint64 }

// audit is what Verify finds in one keyspace.
type audit struct {
	keys, bytes, expires, timed, garbage int64
	expiry                               map[string]int64  // Expiry times according to the key rows.
	indexed                              map[string]int64  // Expiry times according to the expiry index.
	versions                             map[uint64]string // User key of each version that a key row or garbage marker names.
	subs                                 map[uint64]string // User key of each version that has sub rows.
	subBytes, ownBytes                   map[uint64]uint64
}

// Verify scans all rows and checks the counters and indexes against them. No transaction may be running.
func (s *Store) Verify() error {
	found := make(map[space]*audit)
	err := s.walk(func(k rowKey, key, value []byte) error {
		if k.ns == 0 {
			return nil
		}
		if s.WasPurged(k.ns) {
			return fmt.Errorf("row %x of a purged namespace", key)
		}
		at := space{k.ns, k.ks}
		if found[at] == nil {
			found[at] = &audit{
				expiry: map[string]int64{}, indexed: map[string]int64{}, versions: map[uint64]string{},
				subs: map[uint64]string{}, subBytes: map[uint64]uint64{}, ownBytes: map[uint64]uint64{},
			}
		}
		return found[at].add(k, value)
	})
	if err != nil {
		return err
	}
	s.namespaces.byID.Range(func(_, v any) bool {
		for _, ks := range v.(*Namespace).keyspaces() {
			a := found[space{ks.ns.id, ks.number}]
			delete(found, space{ks.ns.id, ks.number})
			if ks.dropped.Load() || a == nil {
				a = new(audit) // The remaining rows of a dropped keyspace aren't counted.
			}
			err = errors.Join(err, a.check(ks))
		}
		return true
	})
	for at := range found {
		err = errors.Join(err, fmt.Errorf("keyspace %v has rows, and nothing is known about it", at))
	}
	return err
}

func (a *audit) add(k rowKey, value []byte) error {
	switch k.kind {
	case kindKey:
		r, err := decodeRow(value)
		if err != nil {
			return err
		}
		a.keys++
		a.bytes += rowBytes(len(k.rest), value, &r)
		if r.ExpireMS != 0 {
			a.expires++
		}
		if r.NextMS != 0 {
			a.timed++
		}
		if ms := r.nextExpiry(); ms != 0 {
			a.expiry[string(k.rest)] = ms
		}
		if r.Spread {
			a.versions[r.Version] = string(k.rest)
			a.ownBytes[r.Version] = r.Bytes
		}
	case kindExpiry:
		if _, twice := a.indexed[string(k.rest[8:])]; twice {
			return fmt.Errorf("the key %q has two rows in the expiry index", k.rest[8:])
		}
		a.indexed[string(k.rest[8:])] = int64(binary.BigEndian.Uint64(k.rest))
	case kindGarbage:
		_, w := binary.Uvarint(value)
		a.garbage++
		a.versions[binary.BigEndian.Uint64(k.rest)] = string(value[w:])
	case kindMember, kindScore, kindEntry, kindGroup, kindTime:
		n, w := binary.Uvarint(k.rest)
		key, rest := k.rest[w:w+int(n)], k.rest[w+int(n):]
		version := binary.BigEndian.Uint64(rest)
		a.subs[version] = string(key)
		a.subBytes[version] += SubSize(rest[8:], value)
	default:
		return fmt.Errorf("row of kind %d", k.kind)
	}
	return nil
}

func (a *audit) check(ks *keyspace) (err error) {
	say := func(format string, args ...any) {
		err = errors.Join(err, fmt.Errorf("namespace %d, keyspace %d: "+format, append([]any{ks.ns.id, ks.number}, args...)...))
	}
	have := [...]int64{ks.keys.Load(), ks.bytes.Load(), ks.expires.Load(), ks.timed.Load(), ks.garbage.Load()}
	if want := [...]int64{a.keys, a.bytes, a.expires, a.timed, a.garbage}; have != want {
		say("keys, bytes, expires, timed, garbage are %v, want %v", have, want)
	}
	for key, ms := range a.expiry {
		if a.indexed[key] != ms {
			say("%q expires at %d, its index row says %d", key, ms, a.indexed[key])
		}
	}
	for key := range a.indexed {
		if a.expiry[key] == 0 {
			say("%q is in the expiry index and doesn't expire", key)
		}
	}
	for version, key := range a.subs {
		if owner, ok := a.versions[version]; !ok || owner != key {
			say("sub rows of %q, version %d, have no owner", key, version)
		}
	}
	for version, n := range a.ownBytes {
		if a.subBytes[version] != n {
			say("version %d has %d bytes of sub rows, its row says %d", version, a.subBytes[version], n)
		}
	}
	return err
}

// Codec lets the fuzz target reach the key codec.
type Codec struct{}

// DecodeRow parses a key row's value.
func (Codec) DecodeRow(v []byte) (Row, error) { return decodeRow(v) }

// AppendRow appends a key row's value.
func (Codec) AppendRow(b []byte, r *Row) []byte { return appendRow(b, r) }

func (Codec) Key(ns, ks uint64, key []byte) []byte {
	return appendKeyRow(nil, keyspacePrefix(ns, ks), key)
}

func (Codec) Sub(ns, ks uint64, key []byte, version uint64, score bool, name []byte) []byte {
	kind := byte(kindMember)
	if score {
		kind = kindScore
	}
	return append(appendSubPrefix(nil, keyspacePrefix(ns, ks), kind, key, version), name...)
}

// Row returns the key of a sub row of any kind.
func (Codec) Row(ns, ks uint64, s Sub, key []byte, version uint64, name []byte) []byte {
	return append(appendSubPrefix(nil, keyspacePrefix(ns, ks), s.kind(), key, version), name...)
}

func (Codec) Comparer() *pebble.Comparer { return comparer() }

func (Codec) Prefix(ns, ks uint64) []byte { return keyspacePrefix(ns, ks) }
func (Codec) PrefixEnd(p []byte) []byte   { return prefixEnd(p) }
func (Codec) Split(k []byte) int          { return splitKey(k) }

func (Codec) Parse(k []byte) (ns, ks uint64, kind byte, rest []byte, ok bool) {
	r, ok := parseRowKey(k)
	return r.ns, r.ks, r.kind, bytes.Clone(r.rest), ok
}

// Ranked returns the number of sorted sets in the rank cache, the cache's size in bytes, and its limit.
func (s *Store) Ranked() (sets, bytes, limit int) {
	s.ranks.mu.Lock()
	defer s.ranks.mu.Unlock()
	return len(s.ranks.sets), s.ranks.bytes, s.ranks.limit
}

// RankCached reports whether the rank cache has an index of a sorted set. It doesn't count as a use of the index.
func (tx *Tx) RankCached(db DB, key []byte, version uint64) bool {
	c := &tx.store.ranks
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sets[string(appendSubPrefix(nil, db.ks.prefix, SubScore.kind(), key, version))] != nil
}

// BuildFilter rebuilds the key filter.
func (s *Store) BuildFilter(ctx context.Context) error { return s.buildFilter(ctx) }

// BoundFilter limits the capacity of future key filters to the given number of rows.
func (s *Store) BoundFilter(rows int64) {
	s.filter.build.Lock()
	defer s.filter.build.Unlock()
	s.filter.rowsMin, s.filter.limit = rows, filterBytes(rows)
}

// GiveUpFilter simulates an unfinished filter from an earlier build, lowers the memory limit to zero, and builds again. It
// reports whether any filter remains.
func (s *Store) GiveUpFilter(ctx context.Context) (left bool, err error) {
	s.filter.build.Lock()
	s.filter.limit = 0
	s.filter.next.Store(newFilterBits(1, false))
	s.filter.build.Unlock()
	err = s.buildFilter(ctx)
	return s.filter.next.Load() != nil || s.filter.current.Load() != nil, err
}

// FilterDenies reports whether the key filter says that a key doesn't exist.
func (s *Store) FilterDenies(ns uint64, db int, key []byte) bool {
	prefix := s.Namespace(ns).database(db).prefix
	return s.filter.definitelyAbsent(xxhash.Sum64(appendKeyRow(nil, prefix, key)), false)
}

// FilterDeniesMember reports whether the key filter says that a member of a collection doesn't exist.
func (s *Store) FilterDeniesMember(ns uint64, db int, key []byte, version uint64, name []byte) bool {
	prefix := s.Namespace(ns).database(db).prefix
	return s.filter.definitelyAbsent(xxhash.Sum64(append(appendSubPrefix(nil, prefix, kindMember, key, version), name...)), true)
}

// TuneReads adapts the way of reading, which the store otherwise does every few seconds.
func (s *Store) TuneReads() { s.tuneReadMode() }

// ForgetReads empties the table of preloaded rows, and forgets that recent reads have found no row.
func (s *Store) ForgetReads() {
	s.reads.bottom.absentShare.Store(0)
	s.reads.preloaded.mu.Lock()
	defer s.reads.preloaded.mu.Unlock()
	clear(s.reads.preloaded.newer)
	clear(s.reads.preloaded.older)
}

// TakePreloads removes the next n rows from the loaders' queues, and returns the names of their queues. Their Preloads never end.
func (s *Store) TakePreloads(n int) (queues []string) {
	s.reads.pool.mu.Lock()
	defer s.reads.pool.mu.Unlock()
	for range n {
		r, _ := s.reads.pool.takeChunk()
		name := fmt.Sprint(r.queue.ns.id)
		if r.queue.sweeper {
			name += " sweeper"
		}
		queues = append(queues, name)
	}
	return queues
}

// LoadersClosed reports whether Close has told the loaders to end.
func (s *Store) LoadersClosed() bool {
	s.reads.pool.mu.Lock()
	defer s.reads.pool.mu.Unlock()
	return s.reads.pool.closed
}

// ForSweeper makes the Preload use the sweeper's queue.
func (p *Preload) ForSweeper() *Preload {
	p.sweeper = true
	return p
}

// BlockLookups returns the number of lookups in the block cache.
func (s *Store) BlockLookups() int64 {
	m := s.db.Metrics().BlockCache
	return m.Hits + m.Misses
}

// KeepTombstones keeps compactions from dropping the tombstones that are flushed later, until release is called.
func (s *Store) KeepTombstones() (release func()) {
	snapshot := s.db.NewSnapshot()
	return func() { _ = snapshot.Close() } // Never fails.
}

// LoadersMax is the number of rows that are preloaded at a time.
const LoadersMax = loadersMax

// Filtering reports whether the store has a key filter.
func (s *Store) Filtering() bool { return s.filter.current.Load() != nil }

// CheckSpace runs the free-space check, which the store otherwise runs every second.
func (s *Store) CheckSpace() { s.checkSpace() }

// Compact runs a manual compaction of all rows.
func (s *Store) Compact(ctx context.Context) error {
	return s.db.Compact(ctx, []byte{0}, []byte{0xff, 0xff}, false)
}

// WithoutSweeper runs f while the store's sweeper is paused.
func (s *Store) WithoutSweeper(f func() error) error {
	s.sweeper.mu.Lock()
	defer s.sweeper.mu.Unlock()
	return f()
}

// DiskBytes estimates the disk space that a namespace's rows occupy.
func (s *Store) DiskBytes(id uint64) uint64 {
	prefix := namespacePrefix(id)
	n, err := s.db.EstimateDiskUsage(prefix, prefixEnd(prefix))
	if err != nil {
		panic(err)
	}
	return n
}

// BlocksRead returns the number of block cache misses.
func (s *Store) BlocksRead() int64 { return s.db.Metrics().BlockCache.Misses }

// Written returns Pebble's current disk usage, and the total bytes written to sstables by flushes and compactions.
func (s *Store) Written() (disk, written uint64) {
	m := s.db.Metrics()
	for _, l := range m.Levels {
		written += l.TableBytesIngested + l.TableBytesCompacted
	}
	return m.DiskSpaceUsage(), written
}

// FlushBuffers flushes all applied entries to Pebble.
func (s *Store) FlushBuffers(ctx context.Context) error { return s.flushAll(ctx) }

// RetireLog deletes old log segments, which the store otherwise does every second.
func (s *Store) RetireLog() error { return s.applyLogRetention() }

// WorthFlush reports whether the rows that were deleted one by one justify a flush.
func (s *Store) WorthFlush() (bool, error) { return s.deletesJustifyFlush(nil) }

// UncompactedDeletions returns the bytes that were deleted from a database since compactEmptiedKeyspaces last started on it.
func (s *Store) UncompactedDeletions(ns uint64, db int) int64 {
	return s.Namespace(ns).database(db).removed.Load()
}

// BlockFlushes blocks flushes until release is called.
func (s *Store) BlockFlushes() (release func()) {
	s.flusher.sem <- struct{}{}
	return func() { <-s.flusher.sem }
}

// Newest returns a function that reports whether the currently active write buffer has not yet been garbage collected.
func (s *Store) Newest() (held func() bool) {
	p := weak.Make(s.buffers.load()[0].Buffer)
	return func() bool { return p.Value() != nil }
}

// NewestReleased returns a function that reports whether the currently active write buffer has been released by its last holder.
func (s *Store) NewestReleased() (released func() bool) {
	top := s.buffers.load()[0]
	return func() bool {
		held := top.Retain()
		if held {
			top.Release()
		}
		return !held
	}
}

// Seal seals the active write buffer and starts a new one.
func (s *Store) Seal() { s.sealWriteBuffer() }

// Durable returns the index up to which recovery no longer needs the log, as last recorded by the log's retention loop.
func (s *Store) Durable() uint64 { return s.retention.safeIndex.Load() }

// WritesScanned returns how many of the transaction's own pending writes its scans have examined.
func (tx *Tx) WritesScanned() int { return tx.reader.writesScanned }

// TombstoneSpanBytes returns the memory that is accounted for tombstone spans, and the memory that they actually use.
func (s *Store) TombstoneSpanBytes() (counted, held int64) {
	s.tombstones.mu.Lock()
	defer s.tombstones.mu.Unlock()
	for _, set := range s.tombstones.sets {
		held += set.size()
	}
	return s.tombstones.bytes, held
}

// BlockAdmission makes large transactions wait for admission until release is called.
func (s *Store) BlockAdmission() (release func()) {
	slot, _ := s.committer.admission.Request(0)
	return slot.Release
}

// Skipped returns roughly how many deleted rows the transaction's scans have stepped over.
func (tx *Tx) Skipped() int { return tx.reader.skipped }

// DeadCollections returns how many deleted collections of a database await the sweeper, and the position at which the
// sweeper will resume its search.
func (s *Store) DeadCollections(ns uint64, db int) (left int64, start string) {
	ks := s.Namespace(ns).database(db)
	ks.garbageCursor.mu.Lock()
	defer ks.garbageCursor.mu.Unlock()
	return ks.garbage.Load(), ks.garbageCursor.name
}

// Flush returns the id of the FLUSHDB or FLUSHALL that the transaction executes.
func (tx *Tx) Flush() uint64 { return tx.flushID }

// DetachedMax exports detachedMax.
const DetachedMax = detachedMax

// EncodeRow returns the stored encoding of a key row.
func EncodeRow(r Row) []byte { return appendRow(nil, &r) }

// TablesOver returns the number of sstables whose key range overlaps a namespace.
func (s *Store) TablesOver(id uint64) int {
	prefix := namespacePrefix(id)
	levels, err := s.db.SSTables(pebble.WithKeyRangeFilter(prefix, prefixEnd(prefix)))
	if err != nil {
		panic(err)
	}
	return len(slices.Concat(levels...))
}

// NamespaceState returns the rows of a namespace, without the state of its copy, and the counters of its keyspaces.
func (s *Store) NamespaceState(id uint64) (list []string, err error) {
	err = s.walk(func(k rowKey, key, value []byte) error {
		if belongsTo(key, id) && (k.ns != 0 || k.kind != sysCopy && k.kind != sysCounters) {
			list = append(list, fmt.Sprintf("%x = %x", key, value))
		}
		return nil
	})
	n := s.Namespace(id)
	for _, ks := range n.keyspaces() {
		if b := ks.encodeCounters(); b != nil {
			list = append(list, fmt.Sprintf("keyspace %d counts %x, detached %+v", ks.number, b, ks.detached.Load()))
		}
	}
	for db := range Databases {
		list = append(list, fmt.Sprintf("database %d is keyspace %d", db, n.database(db).number))
	}
	slices.Sort(list)
	return append(list, fmt.Sprint(n.Imports())), err
}

// CheckCrossSlotRow checks the index row of a value's TagCrossSlot, as a split does that has read the row earlier.
func CheckCrossSlotRow(db DB, key []byte, version uint64) error {
	return db.ks.checkRowDivisible(appendTagIndexRow(nil, nil, TagName(TagCrossSlot), key, version))
}

func (s *Store) RangeCache() *rangecache.Cache { return s.ranges }

// ForgetLiveIndexRows discards the liveIndexRows of a namespace's database 0, and returns their size.
func (s *Store) ForgetLiveIndexRows(namespace uint64) (bytes int) {
	ks := s.Namespace(namespace).database(0)
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	if live := s.indexing.liveRowsOf(ks); live != nil {
		bytes = live.rows.Bytes()
	}
	s.indexing.live.Remove(&ks.indexes.live)
	return bytes
}

// LoggedKeyspaces returns the number of keyspaces whose changed keys are logged.
func (n *Namespace) LoggedKeyspaces() int {
	n.store.applier.mu.Lock()
	defer n.store.applier.mu.Unlock()
	return len(n.loggedKeyspaces)
}
