package writebuffer

import "hash/maphash"

// New returns an empty buffer with room for as many rows as the previous one, which may be nil.
//
// Deprecated: Use Memory.New, which reuses the memory of released buffers.
func New(seed maphash.Seed, previous *Buffer) *Buffer {
	m, rows := NewMemory(0), 0
	m.seed = seed
	if previous != nil {
		rows = previous.Len()
	}
	return m.New(rows)
}
