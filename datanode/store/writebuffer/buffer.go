// Package writebuffer holds the newest rows in memory, in the place of Pebble's memtable: rows are found by a hash, and put in
// order only where somebody walks over them.
//
// Pebble's own memtable is a skip list, in which a write costs a search whose every step misses the processor's cache. Here it
// costs two or three such misses, and of a row that is written again only the last version is handed on.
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
	// Entries of this share of a chunk and more have memory of their own, so that no large part of a chunk stays empty.
	ownShare = 4
	// rowBytes is what a row takes beside its record, about: its place in rows, slots and order.
	rowBytes = 64
	// rangeDeletesMax ranges fill a buffer: every row that lies below is held against them.
	rangeDeletesMax = 4096
	// addAtOnce rows are looked up together.
	addAtOnce = 32
	// readersWait for so many rows at most.
	readersWait = 1024
)

// Buffer holds the rows of entries, one after the other. One goroutine adds, any number read. What it returns stays as it
// is for as long as the buffer is held (memory.go).
type Buffer struct {
	memory *Memory
	refs   atomic.Int32

	mu sync.RWMutex
	index
	chunks       [][]byte // of records, as they stand in the entries' batches; never written again
	pooledChunks [][]byte // those among them that go back to memory
	reserved     []byte   // a chunk of memory's that Room has returned, and that has no entry yet
	open         int      // the number of the chunk that takes the next ones, +1
	used         int      // of that
	sorted       sortedIndex
	removed      spans
	rangesShared bool   // a view has removed
	entries      uint32 // that were added as a whole
	newestViewed uint32 // of them the newest that a view shows
	bytes        int

	next    [addAtOnce]record // rows that are about to be added
	touched uint64
}

// record is where a row lies that is about to be added.
type record struct {
	key  []byte
	hash uint32
	at   uint64
}

// row is one version of a row.
type row struct {
	at    uint64 // chunk (32 bits) | offset of the record
	entry uint32 // by which it was written, from 1 on
	older uint32 // number in old + 1; the top bit says that the row was removed as one of a range
}

const rangeDeletedBit = 1 << 31

// Room returns memory for n bytes, empty, in which an entry may be encoded for this buffer's Add.
func (b *Buffer) Room(n int) []byte {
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
		b.reserved = b.memory.chunk()
	}
	return b.reserved[:0]
}

// adoptEntry notes the memory of an entry, and returns its place.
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

// Add takes the rows of a Pebble batch, which lies in entry from an offset on. The buffer owns the memory from then on, which may not be another buffer's
// Room. A view shows all of the batch or nothing, but for ranges that it removes: nobody may want their rows.
func (b *Buffer) Add(entry []byte, batch int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := b.adoptEntry(entry) + uint64(batch)
	b.bytes += len(entry)
	payload := entry[batch:]
	h, _ := batchrepr.ReadHeader(payload)
	long := h.Count > readersWait
	if long {
		b.newestViewed = b.entries // views may be taken between its rows
	}
	r := batchrepr.Read(payload)
	for n, all := 0, 0; ; all++ {
		if n == addAtOnce {
			b.putAll(n)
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
			b.putAll(n)
			b.entries++
			return nil
		case kind == pebble.InternalKeyKindRangeDelete:
			b.putAll(n)
			n = 0
			b.deleteRange(key, value)
		default:
			b.next[n] = record{key, b.Hash(key), at + offset}
			n++
		}
	}
}

// putAll adds the next n rows. What a look-up reads is seldom in the processor's cache; so it reads for all of them first, which
// the processor does at the same time, where one look-up after the other would wait each time.
func (b *Buffer) putAll(n int) {
	var numbers [addAtOnce]uint32
	mask := uint32(len(b.slots) - 1)
	for i := range b.next[:n] {
		numbers[i] = uint32(b.slots[b.next[i].hash&mask])
	}
	var places [addAtOnce]uint64
	for i, number := range numbers[:n] {
		if number != 0 {
			places[i] = b.rows[number-1].at
		}
	}
	for i, at := range places[:n] {
		if numbers[i] != 0 {
			b.touched += uint64(b.chunks[at>>32][uint32(at)])
		}
	}
	var keys [addAtOnce][]byte
	fresh, first := keys[:0], uint32(len(b.rows))
	for i := range b.next[:n] {
		if r := &b.next[i]; b.put(r.hash, r.key, r.at) {
			fresh = append(fresh, r.key)
		}
	}
	b.sorted.addAll(fresh, first)
}

// put sets a row to the record at a place, and reports whether the row is new: then the caller gives it to the order.
func (b *Buffer) put(h uint32, key []byte, at uint64) (fresh bool) {
	slot, i := b.find(h, key)
	if i < 0 {
		b.rows = append(b.rows, row{at: at, entry: b.entries + 1})
		b.slots[slot] = uint64(h)<<32 | uint64(len(b.rows))
		if 4*len(b.rows) > 3*len(b.slots) {
			b.grow()
		}
		return true
	}
	b.rewrite(&b.rows[i], row{at: at, entry: b.entries + 1})
	return false
}

// rewrite gives a row another version, and keeps the present one if a view shows it.
func (b *Buffer) rewrite(r *row, next row) {
	next.older |= r.older &^ rangeDeletedBit
	if r.entry != next.entry && r.entry <= b.newestViewed {
		b.old = append(b.old, *r)
		next.older = next.older&rangeDeletedBit | uint32(len(b.old))
	}
	*r = next
}

// deleteRange takes the rows of a range away, from here and from what lies below.
func (b *Buffer) deleteRange(from, to []byte) {
	if b.rangesShared {
		b.removed, b.rangesShared = slices.Clone(b.removed), false
	}
	b.removed.add(from, to)
	b.sorted.forEach(from, to, func(i uint32) {
		if r := &b.rows[i]; r.older&rangeDeletedBit == 0 {
			b.rewrite(r, row{at: r.at, entry: b.entries + 1, older: rangeDeletedBit})
		}
	})
}

// find returns a row's slot and number, -1 with the slot where it would go.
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

// key returns the key of a row, which lies in its record.
func (b *Buffer) key(i uint32) []byte {
	k, _, _ := read(b.chunks, b.rows[i].at)
	return k
}

// read reads what Add has read before.
func read(chunks [][]byte, at uint64) (key, value []byte, set bool) {
	r := chunks[at>>32][uint32(at):]
	set = r[0] == byte(pebble.InternalKeyKindSet)
	if n := 2 + int(r[1]); set && r[1] < 0x80 && r[n] < 0x80 { // both lengths are one byte
		end := n + 1 + int(r[n])
		return r[2:n:n], r[n+1 : end : end], true
	}
	key, r = field(r[1:])
	if set {
		value, _ = field(r)
	}
	return key, value, set
}

// field reads bytes behind their length.
func field(r []byte) (b, rest []byte) {
	if n := int(r[0]); n < 0x80 {
		return r[1 : 1+n : 1+n], r[1+n:]
	}
	n, w := binary.Uvarint(r)
	end := w + int(n)
	return r[w:end:end], r[end:]
}

// Hash is what Get is asked with.
func (b *Buffer) Hash(key []byte) uint32 { return uint32(maphash.Bytes(b.memory.seed, key)) }

// Get returns the newest version of a row. If it isn't known, what lies below has it.
func (b *Buffer) Get(hash uint32, key []byte) (value []byte, exists, known bool) {
	b.mu.RLock()
	defer b.mu.RUnlock()
	_, i := b.find(hash, key)
	if i < 0 {
		return nil, false, b.removed.has(key)
	}
	if b.rows[i].older&rangeDeletedBit != 0 {
		return nil, false, true
	}
	_, value, exists = read(b.chunks, b.rows[i].at)
	return value, exists, true
}

// Cut returns where to end a range from one key on, so that it has about so many rows; nil if there are fewer before to.
func (b *Buffer) Cut(from, to []byte, rows int) []byte {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return bytes.Clone(b.sorted.cut(from, to, rows))
}

// Len returns how many rows there are, deleted ones among them.
func (b *Buffer) Len() int {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return len(b.rows)
}

// Size returns the memory that the buffer takes, about.
func (b *Buffer) Size() int {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.bytes + rowBytes*len(b.rows)
}

// Full says that the buffer takes so many bytes, or has removed many ranges.
func (b *Buffer) Full(bytes int) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.bytes+rowBytes*len(b.rows) >= bytes || len(b.removed) >= rangeDeletesMax
}

// Samples returns keys in order, between two of which lie a few hundred rows.
func (b *Buffer) Samples() [][]byte {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.Clone(b.sorted.lowerBounds[min(1, len(b.sorted.lowerBounds)):])
}
