package writebuffer

import (
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"
)

// Memory is what the buffers of one store hand down to each other.
//
// The simple way would be to leave a buffer to the garbage collector. But a busy node fills one or two in a second, so the heap grows to twice what is alive, and
// each entry is encoded into pages that the kernel has yet to map and the runtime to clear. That took a sixth of a loop's time under pipelined writes, and a new
// table of slots, which is touched all over at once, made the first turns behind each seal the slowest. Finalizers were tried too: the collector's pace doesn't count
// what they keep, and the process grew a quarter beyond its limit.
//
// So a buffer counts its holders, and the last one to release it gives its chunks, leaves and index to the next buffers. What must hold:
//
//   - Whoever uses a buffer's rows, keys or Room holds the buffer until then. Bytes that are to live longer are copied. A holder that forgets to release
//     costs only the reuse.
//   - Only chunks that Room has taken from here come back. All other memory that Add is given is the collector's.
//
// A build with the race detector clears each chunk that comes back, so that a test in which somebody reads a released buffer is likely to fail. Chunks and leaves
// that no buffer has asked for in two cycles of the collector are freed.
type Memory struct {
	seed       maphash.Seed
	chunkBytes int

	chunks, leaves sync.Pool
	spare          atomic.Pointer[index] // a pool would keep a single one for the processor that has put it there
}

// index is how a buffer finds its rows and their earlier versions.
type index struct {
	rows  []row
	slots []uint64 // hash (32 bits) | number of the row + 1; open addressing
	old   []row    // versions that views show
}

const (
	chunksEach         = 64 // of a buffer, within these sizes:
	chunkMin, chunkMax = 4 << 10, 1 << 20
	slotsMin           = 1 << 10
)

// NewMemory returns the memory for buffers of so many bytes. All of them hash keys alike.
func NewMemory(bufferBytes int) *Memory {
	return &Memory{seed: maphash.MakeSeed(), chunkBytes: min(max(bufferBytes/chunksEach, chunkMin), chunkMax)}
}

// New returns an empty buffer with room for about so many rows. The caller holds it.
func (m *Memory) New(rows int) *Buffer {
	b := &Buffer{memory: m, index: m.index(rows)}
	b.sorted.key, b.sorted.memory = b.key, m
	b.refs.Store(1)
	return b
}

func (m *Memory) index(rows int) index {
	slots := max(slotsMin, 1<<bits.Len(uint(rows+rows/8)))
	if x := m.spare.Swap(nil); x != nil && cap(x.rows) >= rows+rows/16 && len(x.slots) >= slots && len(x.slots) <= 4*slots {
		return *x
	}
	return index{rows: make([]row, 0, rows+rows/4), slots: make([]uint64, slots)}
}

func (m *Memory) chunk() []byte {
	if c, ok := m.chunks.Get().(*[]byte); ok {
		return *c
	}
	return make([]byte, m.chunkBytes)
}

func (m *Memory) leaf(prefix []byte) *leaf {
	l, ok := m.leaves.Get().(*leaf)
	if !ok {
		l = &leaf{rows: make([]sortKey, 0, leafRows)}
	}
	l.prefix = prefix
	return l
}

// Hold keeps a buffer's rows as they are until Release. It reports false if the last holder has released it before.
func (b *Buffer) Hold() bool {
	for n := b.refs.Load(); n > 0; n = b.refs.Load() {
		if b.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
	return false
}

// Release ends a hold. After the last one the buffer is empty: only Len, Size and Full may be asked.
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
		if clearsChunks {
			clear(c)
		}
		m.chunks.Put(&c)
	}
	for _, l := range leaves {
		*l = leaf{rows: l.rows[:0]}
		m.leaves.Put(l)
	}
	clear(x.slots)
	if len(x.old) < cap(x.old)/4 { // it has grown under an earlier load, and is mostly unused now
		x.old = nil
	}
	m.spare.Store(&index{x.rows[:0], x.slots, x.old[:0]})
}
