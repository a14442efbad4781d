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

// Deprecated: Use Alloc.
func (b *Buffer) Room(n int) []byte { return b.Alloc(n) }

// Deprecated: Use SplitKey.
func (b *Buffer) Cut(from, to []byte, rows int) []byte { return b.SplitKey(from, to, rows) }

// Deprecated: Use Retain.
func (b *Buffer) Hold() bool { return b.Retain() }

// Deprecated: Use HasRangeDeletions.
func (v View) Removes() bool { return v.HasRangeDeletions() }

// Deprecated: Use RangeDeleted.
func (v View) Removed(key []byte) bool { return v.RangeDeleted(key) }

// Deprecated: Use Start.
func (c *Cursor) Walk(v View, bounds Bounds) { c.Start(v, bounds) }

// Deprecated: Use Clear.
func (c *Cursor) Forget() { c.Clear() }

// Deprecated: Use SampleKeys.
func (b *Buffer) Samples() [][]byte { return b.SampleKeys() }
