package store

import (
	"bytes"
	"runtime/debug"
	"sync"

	"github.com/cespare/xxhash/v2"
)

// Preloading.
//
// The simple way to serve a row that isn't cached is to read it when the command asks for it. But the command runs in a
// transaction. While it waits for the disk, it holds its locks, and usually an event loop with the commands of many other
// connections. And the next row is only requested once this one has arrived, so the disk gets one read at a time.
//
// So the rows that a batch of commands names are read before its transaction begins, without locks, by a pool of loader
// goroutines (preload_pool.go). The results go into a small table, where the transaction finds them instead of reading
// Pebble. They don't go into the row cache, which would let one tenant's scan evict the hot rows of all others.
//
// What must hold:
//
//   - Preloading is only a hint. A row that wasn't preloaded, or whose read has failed, is read by the transaction, which
//     also reports the error.
//   - A preloaded row is never stale. It replaces only the read of Pebble, which comes after the write buffers. Pebble's
//     rows change only when a write buffer is flushed, and that buffer stays in the list until then. So if the oldest
//     buffer is still the one from before the row was loaded, every later write is found in the buffers.
//   - Memory is bounded: the table by tableBytesMax, a request by requestKeyBytesMax, and the blocks that are being read
//     by loadersMax.

const (
	// preloadKeyMax is the length, in bytes, of the longest row key that is preloaded.
	preloadKeyMax = 1 << 10
	// preloadValueMax is the size of the largest value that the table holds. A larger one is only read into the block cache.
	preloadValueMax = 16 << 10
	// preloadMemberMax is the average size of a collection's members above which they aren't preloaded. Pebble reads a
	// whole value at once, outside the memory budget, and a member has no size limit.
	preloadMemberMax = 256 << 10
	// requestKeyBytesMax limits the memory of the keys in one Preload. The memory budget doesn't count this little.
	requestKeyBytesMax = 64 << 10
	// requestValueBytesMax is the size of the values after which the rest of a Preload is skipped. They would otherwise
	// push its first rows out of the table.
	requestValueBytesMax = tableBytesMax / 8
	// tableBytesMax limits the table of preloaded rows. A row only has to stay until its command has run.
	tableBytesMax = 8 << 20
	// The approximate memory of a key in a Preload and of a row in the table, without the bytes of the key and the value.
	requestKeyOverhead, tableRowOverhead = 32, 96
)

// Preload collects the rows that a transaction will need and that aren't in memory, and reads them in parallel. Call
// Reset, then AddKey and AddMember, then Start or ReadAndWait. It is not safe for concurrent use.
//
// The caller must be between Store.Enter and Leave, but may leave as soon as Start has returned.
type Preload struct {
	ns      *Namespace
	key     []byte   // Scratch space.
	missing [][]byte // The keys of the rows to read.
	bytes   int      // The memory of missing.
	checked int64    // Number of rows that were looked up.
	sweeper bool     // The rows wait in a separate queue from those of the namespace's clients.
}

// Reset empties the Preload, and binds it to a namespace, which may be nil.
func (p *Preload) Reset(ns *Namespace) {
	if p.checked > 0 {
		p.ns.preloadWaste.add(p.checked * wastePerCheck)
	}
	p.ns = ns
	p.missing = nil
	p.bytes = 0
	p.checked = 0
}

// SetShard makes the keys that are added next those of another shard of the same tenant. All reads count for the last shard that is set.
func (p *Preload) SetShard(ns *Namespace) { p.ns = ns }

// RowCount returns the number of rows that have to be read.
func (p *Preload) RowCount() int { return len(p.missing) }

// AddKey adds the main row of a Redis key in database db, unless it is in memory. metaOnly means that the command replaces or
// deletes the key without reading its value.
func (p *Preload) AddKey(db int, key []byte, metaOnly bool) {
	if len(key) <= preloadKeyMax {
		p.key = appendKeyRow(p.key[:0], p.ns.database(db).prefix, key)
		p.add(p.key, false, metaOnly)
	}
}

// AddMember is like AddKey for the row of a collection's member. version must come from CollectionVersion.
func (p *Preload) AddMember(db int, key []byte, version uint64, name []byte, metaOnly bool) {
	if len(key)+len(name) <= preloadKeyMax {
		p.key = append(appendSubPrefix(p.key[:0], p.ns.database(db).prefix, kindMember, key, version), name...)
		p.add(p.key, true, metaOnly)
	}
}

func (p *Preload) add(row []byte, member, metaOnly bool) {
	s, hash := p.ns.store, xxhash.Sum64(row)
	p.checked++
	if p.bytes >= requestKeyBytesMax || s.rowCache.Has(p.ns.cacheID(hash, row), metaOnly) || s.filter.definitelyAbsent(hash, member) {
		return
	}
	if !s.peekBuffered(row, func([]byte) {}) {
		p.missing = append(p.missing, bytes.Clone(row))
		p.bytes += len(row) + requestKeyOverhead
	}
}

// CollectionVersion returns the version number in the row keys of a large collection's members. It returns false if the key holds
// no such collection, if its main row isn't in memory, or if its members are too large to preload.
func (p *Preload) CollectionVersion(db int, key []byte) (version uint64, ok bool) {
	if len(key) > preloadKeyMax {
		return 0, false
	}
	decode := func(value []byte) {
		var r Row
		err := r.decode(value)
		version, ok = r.Version, err == nil && r.Spread && r.Bytes <= r.Count*preloadMemberMax
	}
	p.key = appendKeyRow(p.key[:0], p.ns.database(db).prefix, key)
	p.ns.store.rowCache.PeekCollectionMainRow(p.ns.cacheID(xxhash.Sum64(p.key), p.key), decode)
	if !ok {
		p.ns.store.peekBuffered(p.key, decode)
	}
	return version, ok
}

// Start reads the rows in the background, and then calls done, which must not block. There must be at least one row. The
// Preload can be reset at once.
func (p *Preload) Start(done func()) {
	p.ns.store.reads.pool.submit(&preloadRequest{queue: preloadQueue{p.ns, p.sweeper}, rows: p.missing, done: done})
}

// ReadAndWait reads the rows, and returns when they are in memory.
func (p *Preload) ReadAndWait() {
	if len(p.missing) > 0 {
		done := make(chan struct{})
		p.Start(func() { close(done) })
		<-done
	}
}

// peekBuffered calls f with a row's value if the write buffers or the preloaded rows have it. It returns false if the row
// still has to be preloaded.
func (s *Store) peekBuffered(key []byte, f func(value []byte)) bool {
	buffers := *s.buffers.pinAll()
	defer buffers.unpin()
	value, state := s.readMemory(buffers, key)
	if state == rowPresent {
		f(value)
	}
	return state != rowUnread
}

// rowState says what the write buffers or the preloaded rows know about a row.
type rowState uint8

const (
	rowUnread  rowState = iota // Only Pebble has the row.
	rowSkipped                 // A preload has failed, or has found the value too large. Another one wouldn't help.
	rowAbsent
	rowPresent
)

// readMemory looks a row up in the given write buffers, which must be pinned, and then among the preloaded rows.
func (s *Store) readMemory(buffers writeBuffers, key []byte) ([]byte, rowState) {
	switch value, exists, known := buffers.get(key); {
	case exists:
		return value, rowPresent
	case known:
		return nil, rowAbsent
	}
	return s.reads.preloaded.get(key, buffers.flushCount())
}

// read preloads a chunk of the request's rows. It skips them while a role change or Close waits for the request to end.
func (r *preloadRequest) read(chunk [][]byte) {
	s := r.queue.ns.store
	c := chunkReader{ns: r.queue.ns, flushes: s.buffers.load().flushCount(), shared: len(chunk) > 1}
	defer c.points.close()
	for _, key := range chunk {
		if r.bytes.Load() >= requestValueBytesMax || s.RoleChangeOrClosePending() {
			return
		}
		r.bytes.Add(int64(c.preloadRow(key)))
	}
}

// chunkWaitsMax is the number of disk reads after which a chunk's rows no longer share an iterator. Pebble would treat
// a third ascending read as a scan, and read ahead. It also counts cached blocks, so a partly cached chunk can still cause read-ahead.
const chunkWaitsMax = 2

// chunkReader reads the rows of one chunk.
type chunkReader struct {
	ns      *Namespace
	flushes uint64 // Counted before the iterator is opened, because the iterator doesn't see later flushes.
	points  pointReader
	shared  bool // The rows share an iterator.
	waits   int  // Number of rows that have waited for the disk.
}

// preloadRow reads a row from Pebble into the table of preloaded rows, and returns the size of its value.
func (c *chunkReader) preloadRow(key []byte) (size int) {
	s, began := c.ns.store, c.ns.store.reads.startTiming()
	row := preloadedRow{state: rowAbsent, flushes: c.flushes}
	defer func() {
		if failure := recover(); failure != nil {
			row.state = rowSkipped
			c.points.close()                    // The next row must not depend on the state of a failed iterator.
			if _, ok := failure.(Damage); !ok { // The transaction repeats the read, and reports a Damage.
				s.opts.Logger.Error("preloading a row panicked", "panic", failure, "stack", string(debug.Stack()))
			}
		}
		c.recordLookup(s.reads.waitedForDiskSince(began))
		s.reads.preloaded.put(key, row)
	}()
	found := func(value []byte) {
		size = len(value)
		row.state = rowSkipped
		if size <= preloadValueMax {
			row.value = bytes.Clone(value)
			row.state = rowPresent
		}
	}
	if c.shared || !c.ns.readMapped(key, c.flushes, found) {
		c.points.read(c.ns, key, c.shared, found)
	}
	return size
}

func (c *chunkReader) recordLookup(waited bool) {
	c.ns.preloadWaste.addLookup(waited)
	if !waited {
		return
	}
	c.waits++
	if c.waits == chunkWaitsMax {
		c.points.close()
		c.shared = false
	}
}

// preloadedRow is what Pebble had for a key. It is valid until the next write buffer has been flushed.
type preloadedRow struct {
	value   []byte
	state   rowState
	flushes uint64 // The result of writeBuffers.flushCount before the read.
}

// preloadedRows is the table of the most recently preloaded rows. When its newer half is full, the older half is dropped.
type preloadedRows struct {
	mu           sync.Mutex
	newer, older map[string]preloadedRow
	newerBytes   int
}

func (t *preloadedRows) put(key []byte, row preloadedRow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.newer == nil || t.newerBytes >= tableBytesMax/2 {
		t.older = t.newer
		t.newer = make(map[string]preloadedRow, len(t.older))
		t.newerBytes = 0
	}
	t.newer[string(key)] = row
	t.newerBytes += len(key) + len(row.value) + tableRowOverhead
}

// get returns a row if the number of flushes is still the same as when it was preloaded. The value must not be modified.
func (t *preloadedRows) get(key []byte, flushes uint64) ([]byte, rowState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	row, ok := t.newer[string(key)]
	if !ok {
		row, ok = t.older[string(key)]
	}
	if !ok || row.flushes != flushes {
		return nil, rowUnread
	}
	return row.value, row.state
}
