package writebuffer

import (
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/internal/host/race"
)

// Memory recycles memory between the write buffers of one store.
//
// The simple approach would be to leave flushed buffers to the garbage collector. But a busy node fills one or two
// buffers a second, so the heap would grow to twice the live data, and every log entry would be encoded into pages that
// the kernel must map and the runtime must clear. Under pipelined writes, that costs a sixth of an event loop's time. A
// newly allocated hash table, whose pages are all touched at once, also causes a latency spike after each buffer
// switch. Finalizers don't help: the collector's pacer doesn't count the memory that they keep alive, and the process
// exceeds its memory limit by a quarter.
//
// So buffers are reference-counted, and the last Release passes the buffer's chunks, leaves and index on to later
// buffers. The rules are:
//
//   - Code that uses a buffer's rows, keys or Alloc must hold a reference for that whole time, and must copy any bytes
//     that it needs for longer. A leaked reference only prevents reuse.
//   - Only chunks that Alloc took from the pool are recycled. Any other memory that is passed to Add is left to the
//     garbage collector.
//
// With the race detector on, recycled chunks are zeroed, so that a test that reads a released buffer is likely to fail.
// Chunks and leaves that stay unused for two garbage collection cycles are freed.
type Memory struct {
	// NeverOverwritten, if not nil, reports whether a row is only ever set while it doesn't exist. If a buffer sets such a row and then
	// deletes it, no older copy can exist, so the flush writes no tombstone. Set it before the first call of New.
	NeverOverwritten func(key []byte) bool

	seed       maphash.Seed
	chunkBytes int

	chunks, leaves sync.Pool
	// The index of the last released buffer, for reuse. It isn't kept in a sync.Pool, because a pool offers its only
	// item just to the CPU that put the item there.
	spare atomic.Pointer[index]
}

// index holds a buffer's rows, the hash table that finds them, and their earlier versions.
type index struct {
	rows []row
	// An open-addressing hash table. A slot has the key's hash in its upper 32 bits, and the row's index plus 1 in the
	// lower 32.
	slots []uint64
	old   []row // Overwritten versions that a View may still need.
}

const (
	chunksEach         = 64 // The target number of chunks in a buffer. chunkMin and chunkMax bound a chunk's size in bytes.
	chunkMin, chunkMax = 4 << 10, 1 << 20
	slotsMin           = 1 << 10
)

// NewMemory returns a Memory for buffers of about bufferBytes each. All its buffers use the same hash seed.
func NewMemory(bufferBytes int) *Memory {
	return &Memory{seed: maphash.MakeSeed(), chunkBytes: min(max(bufferBytes/chunksEach, chunkMin), chunkMax)}
}

// New returns an empty buffer whose index is sized for about the given number of rows. The caller holds one reference
// to it.
func (m *Memory) New(rows int) *Buffer {
	b := &Buffer{memory: m, index: m.newIndex(rows)}
	b.sorted.key, b.sorted.memory = b.key, m
	b.refs.Store(1)
	return b
}

func (m *Memory) newIndex(rows int) index {
	slots := max(slotsMin, 1<<bits.Len(uint(rows+rows/8)))
	if x := m.spare.Swap(nil); x != nil && cap(x.rows) >= rows+rows/16 && len(x.slots) >= slots && len(x.slots) <= 4*slots {
		return *x
	}
	return index{rows: make([]row, 0, rows+rows/4), slots: make([]uint64, slots)}
}

func (m *Memory) newChunk() []byte {
	if c, ok := m.chunks.Get().(*[]byte); ok {
		return *c
	}
	return make([]byte, m.chunkBytes)
}

func (m *Memory) newLeaf(prefix []byte) *leaf {
	l, ok := m.leaves.Get().(*leaf)
	if !ok {
		l = &leaf{rows: make([]sortKey, 0, leafRows)}
	}
	l.prefix = prefix
	return l
}

// Retain takes a reference to the buffer, which keeps its rows valid until Release. It returns false if the last
// reference was already released.
func (b *Buffer) Retain() bool {
	for n := b.refs.Load(); n > 0; n = b.refs.Load() {
		if b.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// Release drops a reference. Dropping the last one recycles the buffer's memory, after which only Len, Size and Full
// may be called.
func (b *Buffer) Release() {
	switch n := b.refs.Add(-1); {
	case n < 0:
		panic("writebuffer: released more often than held")
	case n == 0:
		b.mu.Lock()
		chunks, leaves, x := b.pooledChunks, b.sorted.leaves, b.index
		b.chunks, b.pooledChunks, b.reserved, b.sorted, b.index, b.removed, b.bytes = nil, nil, nil, sortedIndex{}, index{}, nil, 0
		b.mu.Unlock()
		b.memory.recycle(chunks, leaves, x)
	}
}

func (m *Memory) recycle(chunks [][]byte, leaves []*leaf, x index) {
	for _, c := range chunks {
		if race.Enabled {
			clear(c)
		}
		m.chunks.Put(&c)
	}
	for _, l := range leaves {
		*l = leaf{rows: l.rows[:0]}
		m.leaves.Put(l)
	}
	clear(x.slots)
	if len(x.old) < cap(x.old)/4 { // Don't keep a slice that grew under an earlier workload and is now mostly unused.
		x.old = nil
	}
	m.spare.Store(&index{x.rows[:0], x.slots, x.old[:0]})
}
