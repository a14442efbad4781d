package evict

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
)

// queue is a ring buffer of keys. It either has all keys that were added since start, or it is dropped as a whole.
// Deleted keys stay until they reach the head. A key may be listed twice, which only makes it a candidate more often.
//
// An entry is the hash (8 bytes), the name's length and the database (4 bytes), and the name. It is never split at the
// end of the buffer.
type queue struct {
	active atomic.Bool // Whether buf is set. Writers read it without the lock.

	mu         sync.Mutex
	buf        []byte
	head, tail int
	end        int // Where the entries at the head end, if the tail has wrapped around. Otherwise 0.
	count      int
	complete   bool // A whole pass of the cursor has added its keys.
}

const (
	entryHeader = 12
	dbBits      = 4
)

// start begins an empty queue in a buffer of the given size.
func (q *queue) start(bytes int64) {
	buf := make([]byte, bytes)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reset(buf)
}

func (q *queue) drop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reset(nil)
}

func (q *queue) reset(buf []byte) {
	q.buf, q.head, q.tail, q.end, q.count, q.complete = buf, 0, 0, 0, 0, false
	q.active.Store(buf != nil)
}

// markComplete marks the queue as complete, unless it was dropped since start.
func (q *queue) markComplete() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.complete = q.buf != nil
}

func (q *queue) status() (bytes int64, count int, complete bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(len(q.buf)), q.count, q.complete
}

func (q *queue) add(k Key) {
	if q.active.Load() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.push(k)
	}
}

// push appends a key, or drops the queue if the key doesn't fit. k.Name may be the result of the last pop. The caller
// holds q.mu.
func (q *queue) push(k Key) {
	size := entryHeader + len(k.Name)
	if q.end == 0 && q.tail+size > len(q.buf) && size <= q.head {
		q.end, q.tail = q.tail, 0
	}
	if q.tail+size > len(q.buf) || q.end != 0 && q.tail+size > q.head {
		q.reset(nil)
		return
	}
	entry := q.buf[q.tail:]
	copy(entry[entryHeader:], k.Name)
	binary.LittleEndian.PutUint64(entry, k.Hash)
	binary.LittleEndian.PutUint32(entry[8:], uint32(len(k.Name)<<dbBits|k.DB))
	q.tail += size
	q.count++
}

// at returns the key at an offset, and the offset of the next key.
func (q *queue) at(offset int) (k Key, next int) {
	if offset == q.end {
		offset = 0
	}
	entry := q.buf[offset:]
	word := int(binary.LittleEndian.Uint32(entry[8:]))
	size := entryHeader + word>>dbBits
	return Key{binary.LittleEndian.Uint64(entry), word & (1<<dbBits - 1), entry[entryHeader:size]}, offset + size
}

// pop removes the first key. Its name is valid until the next push. The caller holds q.mu.
func (q *queue) pop() (k Key) {
	wraps := q.head == q.end
	if k, q.head = q.at(q.head); wraps {
		q.end = 0
	}
	q.count--
	return k
}

// rotate takes up to n keys from the head, and appends those again for which keep returns true. It stops early once
// enough returns true, and returns the number of keys taken.
func (q *queue) rotate(n int, tab *table, keep func(Key) bool, enough func() bool) (taken int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n = min(n, q.count)
	for i, offset := 0, q.head; i < n; i++ {
		var k Key
		k, offset = q.at(offset)
		tab.prefetch(k.Hash)
	}
	for ; taken < n && q.count > 0 && !enough(); taken++ {
		if k := q.pop(); keep(k) {
			q.push(k)
		}
	}
	return taken
}
