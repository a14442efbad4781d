package store

import (
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/store/writebuffer"
)

// writeBuffers are the write buffers that lie over Pebble, newest first: entries are applied to the first, the others are on their
// way into Pebble. A list is never changed; a new one takes its place.
//
// The simple way would be to apply each entry to Pebble. Pebble keeps what is new in a skip list, in which each step misses the processor's cache, and
// flushes many small tables, which it compacts again and again. The two took half of the processor's time for a SET. A write buffer finds rows by a
// hash, in the memory in which their entry was encoded for the log, and puts rows in order only where somebody walks. Once it is full it goes to Pebble
// behind, in the order of keys, each row once.
//
// The way of a buffer (flush.go):
//
//  1. Between two entries it is sealed: it gets the position, which is the last entry that it holds, and the counters as they are then. A new buffer
//     takes the next entry.
//  2. Its rows and the position are written as tables, which Pebble takes in one step (flush_ingest.go). Its memtable stays empty.
//  3. It leaves the list. Once nobody holds it any more, the next buffers get its memory (writebuffer.Memory).
//
// What must hold:
//
//   - Whoever reads loads the list first and asks Pebble then. A buffer leaves the list only when Pebble has all of its rows, so this order may find a
//     row twice, but never misses it. A walk, which needs all layers as they were at one moment, looks at the list again once it has Pebble's iterator,
//     and begins anew where the list has changed.
//   - The list holds its buffers, and so does whoever reads their rows or encodes an entry into one (pinAll). What is kept of a row beyond that is a copy.
//   - The position is in Pebble together with all rows that it speaks of, and with the counters. After a crash the log is replayed from there. In files of the
//     first release rows may be ahead of the position. The replay changes nothing for these, since entries hold rows and not commands, and makes the counters exact.
//   - One buffer may be on its way. Where the next one is full too, writers wait, and so the memory has a bound.
type writeBuffers []*writeBuffer

// writeBuffer is a write buffer. Once it is sealed it has the position up to which it holds every entry.
type writeBuffer struct {
	*writebuffer.Buffer
	position []byte   // a Pebble batch: the position row, and the counters that have changed; nil once give has added it to the buffer
	at       *Applied // what position says
}

// bufferList publishes the current write buffers. It is read without a lock, and replaced under applyState.mu.
type bufferList struct {
	memory *writebuffer.Memory
	list   atomic.Pointer[writeBuffers]
}

// load returns the current buffers, newest first, without pinning them.
func (b *bufferList) load() writeBuffers { return *b.list.Load() }

// pinAll returns the list as it is now. The caller releases it.
func (b *bufferList) pinAll() *writeBuffers {
	for {
		if l := b.list.Load(); l.pin() { // else a buffer has left the list meanwhile
			return l
		}
	}
}

// pinActive returns the write buffer that takes entries now. The caller releases it.
func (b *bufferList) pinActive() *writeBuffer {
	for {
		if top := b.load()[0]; top.Hold() {
			return top
		}
	}
}

// hasRoom reports whether the write buffer takes an entry now.
func (b *bufferList) hasRoom() bool { return len(b.load()) <= 1+sealedMax }

// pin holds all buffers or none.
func (l writeBuffers) pin() bool {
	for i, b := range l {
		if !b.Hold() {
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

// get looks for a row from the newest buffer down. If it isn't known, Pebble has it.
func (l writeBuffers) get(key []byte) (value []byte, exists, known bool) {
	hash := l[0].Hash(key)
	for _, b := range l {
		if value, exists, known = b.Get(hash, key); known {
			return value, exists, true
		}
	}
	return nil, false, false
}
