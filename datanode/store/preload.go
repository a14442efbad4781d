package store

import (
	"bytes"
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
//   - Memory is bounded: the table by preloadedBytesMax, and a request by the number and length of its keys.

const (
	// preloadRowsMax limits the rows of one Preload. The transaction reads any further rows itself.
	preloadRowsMax = 2048
	// preloadKeyMax is the length, in bytes, of the longest row key that is preloaded.
	preloadKeyMax = 1 << 10
	// preloadedBytesMax limits the table of preloaded rows. A row only has to stay until its command has run.
	preloadedBytesMax = 8 << 20
	// preloadBytesMax is the size of the results after which the rest of a Preload is skipped. They would otherwise push
	// its first rows out of the table.
	preloadBytesMax = preloadedBytesMax / 4
	// preloadedRowBytes is the approximate memory of a row in the table, without its key and value.
	preloadedRowBytes = 96
)

// DiskActive reports whether a read of rows has had to wait for the disk in the last second. If not, a Preload isn't worth
// its lookups.
func (s *Store) DiskActive() bool { return s.reads.files.Active() }

// Preload collects the rows that a transaction will need and that aren't in memory, and reads them in parallel. Call
// Reset, then Key and Member, then Start or Wait. It is not safe for concurrent use.
//
// The caller must be between Store.Enter and Leave, but may leave as soon as Start has returned.
type Preload struct {
	ns      *Namespace
	key     []byte   // Scratch space.
	missing [][]byte // The keys of the rows to read.
}

// Reset empties the Preload, and binds it to a namespace, which may be nil.
func (p *Preload) Reset(ns *Namespace) { p.ns, p.missing = ns, nil }

// Rows returns the number of rows that have to be read.
func (p *Preload) Rows() int { return len(p.missing) }

// Key adds the main row of a Redis key in database db, unless it is in memory. metaOnly means that the command replaces or
// deletes the key without reading its value.
func (p *Preload) Key(db int, key []byte, metaOnly bool) {
	if len(key) <= preloadKeyMax {
		p.key = appendKeyRow(p.key[:0], p.ns.database(db).prefix, key)
		p.add(p.key, false, metaOnly)
	}
}

// Member is like Key for the row of a collection's member. version must come from Version.
func (p *Preload) Member(db int, key []byte, version uint64, name []byte, metaOnly bool) {
	if len(key)+len(name) <= preloadKeyMax {
		p.key = append(appendSubPrefix(p.key[:0], p.ns.database(db).prefix, kindMember, key, version), name...)
		p.add(p.key, true, metaOnly)
	}
}

func (p *Preload) add(row []byte, member, metaOnly bool) {
	s, hash := p.ns.store, xxhash.Sum64(row)
	if len(p.missing) == preloadRowsMax || s.rowCache.Has(p.ns.cacheID(hash, row), metaOnly) || s.filter.absent(hash, member) {
		return
	}
	if !s.peekUncached(row, func([]byte) {}) {
		p.missing = append(p.missing, bytes.Clone(row))
	}
}

// Version returns the version number in the row keys of a large collection's members. It returns false if the key holds
// no such collection, or if its main row isn't in memory.
func (p *Preload) Version(db int, key []byte) (version uint64, ok bool) {
	if len(key) > preloadKeyMax {
		return 0, false
	}
	decode := func(value []byte) {
		var r Row
		err := r.decode(value)
		version, ok = r.Version, err == nil && r.Spread
	}
	p.key = appendKeyRow(p.key[:0], p.ns.database(db).prefix, key)
	if p.ns.store.rowCache.PeekWholeKeyRow(p.ns.cacheID(xxhash.Sum64(p.key), p.key), decode); !ok {
		p.ns.store.peekUncached(p.key, decode)
	}
	return version, ok
}

// Start reads the rows in the background, and then calls done, which must not block. There must be at least one row. The
// Preload can be reset at once.
func (p *Preload) Start(done func()) {
	p.ns.store.reads.pool.submit(&preloadRequest{ns: p.ns, rows: p.missing, left: len(p.missing), done: done})
}

// Wait reads the rows, and returns when they are in memory.
func (p *Preload) Wait() {
	switch len(p.missing) {
	case 0:
	case 1:
		p.ns.store.preloadRow(p.missing[0])
	default:
		done := make(chan struct{})
		p.Start(func() { close(done) })
		<-done
	}
}

// peekUncached reports whether the write buffers or the preloaded rows know a row, and calls f with its value if it exists.
func (s *Store) peekUncached(key []byte, f func(value []byte)) bool {
	buffers := *s.buffers.pinAll()
	defer buffers.unpin()
	value, exists, known := s.readMemory(buffers, key)
	if exists {
		f(value)
	}
	return known
}

// readMemory looks a row up in the given write buffers, which must be pinned, and then among the preloaded rows. If known is
// false, the caller must read Pebble.
func (s *Store) readMemory(buffers writeBuffers, key []byte) (value []byte, exists, known bool) {
	if value, exists, known = buffers.get(key); known {
		return value, exists, true
	}
	return s.reads.preloaded.get(key, buffers.flushes())
}

// preloadRow reads a row from Pebble into the table of preloaded rows, and returns the size of its value.
func (s *Store) preloadRow(key []byte) (size int) {
	defer func() { _ = recover() }() // The transaction repeats a read that has failed, and reports the failure.
	row := preloadedRow{flushes: s.buffers.load().flushes()}
	s.readPebble(key, func(value []byte) {
		if size, row.exists = len(value), true; size <= preloadBytesMax {
			row.value = bytes.Clone(value)
		}
	})
	if size <= preloadBytesMax {
		s.reads.preloaded.put(key, row)
	}
	return size
}

// preloadedRow is what Pebble had for a key. It is valid until the next write buffer has been flushed.
type preloadedRow struct {
	value   []byte
	exists  bool
	flushes uint64 // The result of writeBuffers.flushes before the read.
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
	if t.newer == nil || t.newerBytes >= preloadedBytesMax/2 {
		t.newer, t.older, t.newerBytes = make(map[string]preloadedRow, len(t.newer)), t.newer, 0
	}
	t.newer[string(key)] = row
	t.newerBytes += len(key) + len(row.value) + preloadedRowBytes
}

// get returns a row if it was preloaded after the given number of flushes. The value must not be modified.
func (t *preloadedRows) get(key []byte, flushes uint64) (value []byte, exists, known bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	row, ok := t.newer[string(key)]
	if !ok {
		row, ok = t.older[string(key)]
	}
	if !ok || row.flushes != flushes {
		return nil, false, false
	}
	return row.value, row.exists, true
}
