package store

import (
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/writebuffer"
)

// writeBuffers is a list of the in-memory write buffers that sit on top of Pebble, newest first. Entries are applied to
// the first buffer, and the others are sealed and waiting to be flushed. A list is immutable: a change replaces the
// whole list.
//
// The simple way would be to apply each entry to Pebble. But Pebble's memtable is a skip list, in which every step
// misses the CPU cache, and it flushes many small sstables, which are then compacted again and again. Together these
// would take half of the CPU time of a SET. A write buffer instead finds rows through a hash table that points into the
// encoded log entries, and sorts the rows only when a scan needs them. A full buffer is flushed in the background, in
// key order, with only the last value of each row.
//
// The life of a buffer (flush.go):
//
//  1. It is sealed between two entries. It records its position, which is the last entry that it holds, and the
//     counters at that entry. A new buffer takes the next entry.
//  2. Its rows and its position are written as sstables, which Pebble ingests atomically (flush_ingest.go). Pebble's
//     memtable stays empty.
//  3. It is removed from the list. When the last reader unpins it, later buffers reuse its memory
//     (writebuffer.Memory).
//
// Invariants:
//
//   - A reader loads the list before it reads Pebble. A buffer leaves the list only after Pebble has all of its rows,
//     so a reader may find a row twice but never misses it. A scan needs a consistent view of all buffers and Pebble,
//     so it loads the list again after it has opened Pebble's iterator, and retries if the list has changed.
//   - A buffer is pinned by the list, and by every goroutine that reads its rows or encodes an entry into it. A row
//     that is needed after the buffer is unpinned must be copied.
//   - Pebble receives a position atomically with the rows and counters up to that position. After a crash the log is
//     replayed from there. In files written by the first release, rows may be ahead of the position. Replay is still
//     correct for these files, because entries hold rows rather than commands, and it makes the counters exact.
//   - One sealed buffer may wait to be flushed. If the next buffer fills up too, writers block, which bounds the
//     memory.
type writeBuffers []*writeBuffer

// writeBuffer is an in-memory table of recently applied rows, like a memtable. Its fields position and at are set when
// the buffer is sealed, which closes it to new entries before its flush.
type writeBuffer struct {
	*writebuffer.Buffer
	// A Pebble batch that stores the buffer's log position and the changed counters. flushBuffer adds this batch to the
	// buffer's rows, and then sets the field to nil.
	position []byte
	at       *Applied // The last log entry that the buffer holds.
	number   uint64   // Number of earlier buffers since the store was opened.
}

// bufferList publishes the current write buffers. It is read without a lock, and replaced under applyState.mu.
type bufferList struct {
	memory *writebuffer.Memory
	list   atomic.Pointer[writeBuffers]
}

// load returns the current buffers, newest first, without pinning them.
func (b *bufferList) load() writeBuffers { return *b.list.Load() }

// pinAll returns the current list with all of its buffers pinned. The caller must call unpin.
func (b *bufferList) pinAll() *writeBuffers {
	for {
		if l := b.list.Load(); l.pin() { // Pinning fails if a buffer was flushed and freed after the list was loaded.
			return l
		}
	}
}

// pinActive pins and returns the write buffer that new entries go to. The caller must call Release.
func (b *bufferList) pinActive() *writeBuffer {
	for {
		if top := b.load()[0]; top.Retain() {
			return top
		}
	}
}

// hasRoom reports whether an entry can be applied without waiting for a flush.
func (b *bufferList) hasRoom() bool { return len(b.load()) <= 1+sealedMax }

// pin pins all buffers in the list. If one of them was already freed, it pins none and returns false.
func (l writeBuffers) pin() bool {
	for i, b := range l {
		if !b.Retain() {
			l[:i].unpin()
			return false
		}
	}
	return true
}

func (l writeBuffers) unpin() {
	for _, b := range l {
		b.Release()
	}
}

// flushCount returns the number of buffers that had been flushed and removed from the list when this list was current.
func (l writeBuffers) flushCount() uint64 { return l[len(l)-1].number }

// get looks a row up in the buffers, newest first. If known is false, no buffer has written or deleted the row, and the
// caller must read Pebble.
func (l writeBuffers) get(key []byte) (value []byte, exists, known bool) {
	hash := l[0].Hash(key)
	for _, b := range l {
		value, exists, known = b.Get(hash, key)
		if known {
			return value, exists, true
		}
	}
	return nil, false, false
}
