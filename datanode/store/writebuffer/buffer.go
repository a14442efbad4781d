// Package writebuffer holds the store's newest rows in memory, replacing Pebble's memtable. Rows are indexed by a hash
// table, and are sorted lazily, only in the key ranges that are scanned.
//
// Pebble's memtable is a skip list, in which every step of a write's search misses the CPU cache. Here a write costs
// two or three cache misses. In addition, only the last version of an overwritten row is flushed.
package writebuffer

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

const (
	// A log entry that doesn't fit into the current memory chunk gets its own allocation if it needs at least
	// 1/ownShare of a chunk. Starting a new chunk for it could leave much of the current chunk unused.
	ownShare = 4
	// rowBytes is the approximate memory that a row takes in the indexes (rows, slots and sorted), in addition to its
	// record.
	rowBytes = 64
	// rangeDeletesMax is the number of range deletions at which a buffer counts as full. Every row that is read from an
	// older buffer or from Pebble must be checked against them.
	rangeDeletesMax = 4096
	// addAtOnce is the number of rows that Add looks up together, so that their cache misses overlap.
	addAtOnce = 32
	// readersWait is the number of rows after which Add briefly releases the lock, so that a large batch doesn't block
	// readers for long.
	readersWait = 1024
)

// Buffer holds the rows of consecutive log entries. One goroutine may add rows while any number of goroutines read. The
// slices that a Buffer returns stay valid while the caller holds a reference to it (see Retain).
type Buffer struct {
	memory *Memory
	refs   atomic.Int32

	mu sync.RWMutex
	index
	chunks       [][]byte // The memory of the log entries, which contains the rows' records. Added bytes never change.
	pooledChunks [][]byte // The chunks that came from the Memory's pool, and go back to it.
	reserved     []byte   // A pooled chunk that Alloc has returned, but that holds no entry yet.
	open         int      // The index plus 1 of the chunk that new entries are appended to, or 0.
	used         int      // The number of bytes in use in that chunk.
	sorted       sortedIndex
	removed      spans
	rangesShared bool   // A View shares the slice b.removed, so the slice must be copied before a change.
	entries      uint32 // The number of entries that have been added completely.
	newestViewed uint32 // The number of the newest entry that a View may see.
	bytes        int
	overwrites   bool // Set by AllowOverwrites.

	next    [addAtOnce]record // Scratch space for the rows that putPendingRows adds next.
	touched uint64
}

// record is a row that is about to be added. Its field at locates the encoded row: the chunk index is in the upper 32
// bits, and the offset in the lower 32.
type record struct {
	key  []byte
	hash uint32
	set  bool
	at   uint64
}

// row is one version of a row.
type row struct {
	at    uint64 // The record's address: the chunk index in the upper 32 bits, and the offset in the lower 32.
	entry uint32 // The number of the entry that wrote this version, counting from 1.
	// The low 30 bits are the index plus 1 of the previous version in index.old, or 0. The top two bits are flags.
	older uint32
}

// The parts of row.older.
const (
	// droppedBit marks a deleted row that needs no tombstone in an sstable, because a range deletion covers it or because it
	// has only ever existed in this buffer.
	droppedBit = 1 << 31
	// insertedBit marks a row whose first record in this buffer set it, before any call of AllowOverwrites. If
	// Memory.NeverOverwritten holds for its key, the row didn't exist before.
	insertedBit = 1 << 30
	olderMask   = insertedBit - 1
)

// Alloc returns an empty slice with a capacity of at least n bytes. The caller can encode a log entry into the slice and
// then pass the slice to this buffer's Add, which avoids a copy.
func (b *Buffer) Alloc(n int) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open > 0 {
		if c := b.chunks[b.open-1]; len(c)-b.used >= n {
			return c[b.used:b.used:len(c)]
		}
	}
	if n >= b.memory.chunkBytes/ownShare {
		return make([]byte, 0, n)
	}
	if b.reserved == nil {
		b.reserved = b.memory.newChunk()
	}
	return b.reserved[:0]
}

// adoptEntry takes ownership of an entry's memory, and returns the entry's address in the format of row.at.
func (b *Buffer) adoptEntry(entry []byte) uint64 {
	switch {
	case b.open > 0 && b.used < len(b.chunks[b.open-1]) && &entry[0] == &b.chunks[b.open-1][b.used]:
		b.used += len(entry)
		return uint64(b.open-1)<<32 + uint64(b.used-len(entry))
	case b.reserved != nil && &entry[0] == &b.reserved[0]:
		b.chunks, b.pooledChunks, b.reserved = append(b.chunks, b.reserved), append(b.pooledChunks, b.reserved), nil
		b.open, b.used = len(b.chunks), len(entry)
	default:
		b.chunks = append(b.chunks, entry)
	}
	return uint64(len(b.chunks)-1) << 32
}

// Add adds the rows of a log entry. The parameter batch is the offset in entry at which the Pebble batch starts. The
// buffer takes ownership of entry, which must not have been allocated by another buffer's Alloc.
//
// A View sees either all rows of the batch or none. Range deletions are the exception and may become visible early, so
// they must cover only rows that no reader needs any more.
func (b *Buffer) Add(entry []byte, batch int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := b.adoptEntry(entry) + uint64(batch)
	b.bytes += len(entry)
	payload := entry[batch:]
	h, _ := batchrepr.ReadHeader(payload)
	long := h.Count > readersWait
	if long {
		// The lock is released during a long batch, so a View may be opened halfway. Keep the row versions that it
		// would need.
		b.newestViewed = b.entries
	}
	r := batchrepr.Read(payload)
	for n, all := 0, 0; ; all++ {
		if n == addAtOnce {
			b.putPendingRows(n)
			n = 0
		}
		if long && all%readersWait == readersWait-1 {
			b.mu.Unlock()
			b.mu.Lock()
		}
		offset := uint64(len(payload) - len(r))
		kind, key, value, ok, err := r.Next()
		switch {
		case err != nil:
			return fmt.Errorf("read a batch: %w", err)
		case !ok:
			b.putPendingRows(n)
			b.entries++
			return nil
		case kind == pebble.InternalKeyKindRangeDelete:
			b.putPendingRows(n)
			n = 0
			b.deleteRange(key, value)
		default:
			b.next[n] = record{key, b.Hash(key), kind == pebble.InternalKeyKindSet, at + offset}
			n++
		}
	}
}

// AllowOverwrites declares that later entries may set existing rows, even those for which Memory.NeverOverwritten holds. Only the
// goroutine that adds rows may call it.
func (b *Buffer) AllowOverwrites() { b.overwrites = true }

// putPendingRows adds the first n rows of b.next. The slots, rows and records that their lookups need are seldom in the CPU
// cache. So putPendingRows first loads them for all n rows, which lets the cache misses overlap.
func (b *Buffer) putPendingRows(n int) {
	var slots [addAtOnce]uint64
	mask := uint32(len(b.slots) - 1)
	for i := range b.next[:n] {
		slots[i] = b.slots[b.next[i].hash&mask]
	}
	var numbers [addAtOnce]uint32 // The index plus 1 of the row that each key probably overwrites, or 0.
	for i, v := range slots[:n] {
		hash := b.next[i].hash
		for slot := hash + 1; v != 0 && uint32(v>>32) != hash; slot++ { // In a full table, many keys aren't in their first slot.
			v = b.slots[slot&mask]
		}
		numbers[i] = uint32(v)
	}
	var addrs [addAtOnce]uint64
	for i, number := range numbers[:n] {
		if number != 0 {
			addrs[i] = b.rows[number-1].at
		}
	}
	for i, at := range addrs[:n] {
		if numbers[i] != 0 {
			b.touched += uint64(b.chunks[at>>32][uint32(at)])
		}
	}
	var keys [addAtOnce][]byte
	fresh, first := keys[:0], uint32(len(b.rows))
	for i := range b.next[:n] {
		if r := &b.next[i]; b.put(r) {
			fresh = append(fresh, r.key)
		}
	}
	b.sorted.addAll(fresh, first)
}

// put makes a record the newest version of its key, and reports whether the key is new. The caller must add a new key to the
// sorted index.
func (b *Buffer) put(r *record) (fresh bool) {
	slot, i := b.find(r.hash, r.key)
	next := row{at: r.at, entry: b.entries + 1}
	if i < 0 {
		if r.set && !b.overwrites {
			next.older = insertedBit
		}
		b.rows = append(b.rows, next)
		b.slots[slot] = uint64(r.hash)<<32 | uint64(len(b.rows))
		if 4*len(b.rows) > 3*len(b.slots) {
			b.grow()
		}
		return true
	}
	if never := b.memory.NeverOverwritten; !r.set && b.rows[i].older&insertedBit != 0 && never != nil && never(r.key) {
		next.older = droppedBit
	}
	b.replaceVersion(&b.rows[i], next)
	return false
}

// replaceVersion replaces a row's version with next. It saves the current version in b.old if a View may need it.
func (b *Buffer) replaceVersion(r *row, next row) {
	next.older |= r.older &^ droppedBit
	if r.entry != next.entry && r.entry <= b.newestViewed {
		b.old = append(b.old, *r)
		next.older = next.older&^olderMask | uint32(len(b.old))
	}
	*r = next
}

// deleteRange marks this buffer's rows in [from, to) as deleted, and records the range so that it also hides the rows
// in older buffers and in Pebble.
func (b *Buffer) deleteRange(from, to []byte) {
	if b.rangesShared {
		b.removed, b.rangesShared = slices.Clone(b.removed), false
	}
	b.removed.add(from, to)
	b.sorted.forEach(from, to, func(i uint32) {
		if r := &b.rows[i]; r.older&droppedBit == 0 {
			b.replaceVersion(r, row{at: r.at, entry: b.entries + 1, older: droppedBit})
		}
	})
}

// find returns a key's position in b.slots and its index in b.rows. For a missing key, it returns the free slot to
// insert at, and -1.
func (b *Buffer) find(h uint32, key []byte) (slot, number int) {
	mask := len(b.slots) - 1
	for slot = int(h) & mask; b.slots[slot] != 0; slot = (slot + 1) & mask {
		if v := b.slots[slot]; uint32(v>>32) == h && bytes.Equal(b.key(uint32(v)-1), key) {
			return slot, int(uint32(v) - 1)
		}
	}
	return slot, -1
}

func (b *Buffer) grow() {
	was := b.slots
	b.slots = make([]uint64, 2*len(was))
	mask := len(b.slots) - 1
	for _, v := range was {
		if v == 0 {
			continue
		}
		slot := int(v>>32) & mask
		for b.slots[slot] != 0 {
			slot = (slot + 1) & mask
		}
		b.slots[slot] = v
	}
}

// key returns the key of row i. The slice points into the row's record.
func (b *Buffer) key(i uint32) []byte {
	k, _, _ := read(b.chunks, b.rows[i].at)
	return k
}

// read decodes the batch record at address at. set is false for a deletion. read does no validation, because Add has
// already parsed the record.
func read(chunks [][]byte, at uint64) (key, value []byte, set bool) {
	r := chunks[at>>32][uint32(at):]
	set = r[0] == byte(pebble.InternalKeyKindSet)
	if n := 2 + int(r[1]); set && r[1] < 0x80 && r[n] < 0x80 { // Fast path: both lengths are one-byte varints.
		end := n + 1 + int(r[n])
		return r[2:n:n], r[n+1 : end : end], true
	}
	key, r = field(r[1:])
	if set {
		value, _ = field(r)
	}
	return key, value, set
}

// field decodes a byte string with a varint length prefix, and also returns the bytes after it.
func field(r []byte) (b, rest []byte) {
	if n := int(r[0]); n < 0x80 {
		return r[1 : 1+n : 1+n], r[1+n:]
	}
	n, w := binary.Uvarint(r)
	end := w + int(n)
	return r[w:end:end], r[end:]
}

// Hash returns the hash of key to pass to Get. The hash is the same for all write buffers of one store.
func (b *Buffer) Hash(key []byte) uint32 { return uint32(maphash.Bytes(b.memory.seed, key)) }

// Get returns the newest version of a row. If known is false, the buffer has neither the row nor a deletion of it, and
// the caller must look in older buffers and in Pebble.
func (b *Buffer) Get(hash uint32, key []byte) (value []byte, exists, known bool) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	_, i := b.find(hash, key)
	if i < 0 {
		return nil, false, b.removed.has(key)
	}
	if b.rows[i].older&droppedBit != 0 {
		return nil, false, true
	}
	_, value, exists = read(b.chunks, b.rows[i].at)
	return value, exists, true
}

// SplitKey returns a key that splits [from, to) so that the first part contains about the given number of the buffer's rows.
// It returns nil if the whole range has fewer rows.
func (b *Buffer) SplitKey(from, to []byte, rows int) []byte {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return bytes.Clone(b.sorted.splitKey(from, to, rows))
}

// Len returns the number of rows, including deleted rows.
func (b *Buffer) Len() int {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return len(b.rows)
}

// Size returns the approximate memory that the buffer takes, in bytes.
func (b *Buffer) Size() int {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.bytes + rowBytes*len(b.rows)
}

// Full reports whether the buffer has reached the given size, or the limit on the number of range deletions.
func (b *Buffer) Full(bytes int) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.bytes+rowBytes*len(b.rows) >= bytes || len(b.removed) >= rangeDeletesMax
}

// SampleKeys returns sorted keys that divide the buffer's rows into groups of a few hundred.
func (b *Buffer) SampleKeys() [][]byte {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.Clone(b.sorted.lowerBounds[min(1, len(b.sorted.lowerBounds)):])
}
