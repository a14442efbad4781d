// Package arena provides the reusable memory that a transaction copies keys and values into.
package arena

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/limit/bufferpool"
)

const (
	// RetainMax is the largest buffer, in bytes, that Reset keeps for reuse.
	RetainMax = 1 << 20
	// LargeBytes is the size from which a value gets its own buffer.
	LargeBytes = 64 << 10
)

// Arena is a bump allocator. The slices that it returns stay valid until Reset. The zero value is ready to use.
type Arena struct {
	Buf  []byte // The current buffer. A caller may append to it after Reserve.
	Size int    // Bytes in use since Reset, including large values and earlier buffers.

	borrowed      [][]byte // Buffers of large values, which Reset returns to the pool.
	borrowedBytes int
}

// LargeBuffer returns an empty slice with room for a large value of n bytes, and doesn't add to Size. Only the first RetainMax
// bytes come from the pool, because they stay in memory until Reset, even if the caller drops them and stops counting them.
func (a *Arena) LargeBuffer(n int) []byte {
	if a.borrowedBytes+n > RetainMax {
		return make([]byte, 0, n)
	}
	b := bufferpool.Get(n)
	a.borrowed, a.borrowedBytes = append(a.borrowed, b), a.borrowedBytes+n
	return b[:0:n]
}

// Copy returns a copy of b.
func (a *Arena) Copy(b []byte) []byte {
	a.Size += len(b)
	if len(b) >= LargeBytes {
		return append(a.LargeBuffer(len(b)), b...)
	}
	a.Reserve(len(b))
	n := len(a.Buf)
	a.Buf = append(a.Buf, b...)
	return a.Buf[n:len(a.Buf):len(a.Buf)]
}

// Zeros returns n zero bytes.
func (a *Arena) Zeros(n int) []byte {
	a.Size += n
	if n >= LargeBytes {
		return make([]byte, n)
	}
	a.Reserve(n)
	at := len(a.Buf)
	a.Buf = slices.Grow(a.Buf, n)[:at+n]
	clear(a.Buf[at:])
	return a.Buf[at:len(a.Buf):len(a.Buf)]
}

// FreeLast frees b, which must be empty or the slice that the arena has returned last.
func (a *Arena) FreeLast(b []byte) {
	a.Size -= len(b)
	if len(b) < LargeBytes {
		a.Buf = a.Buf[:len(a.Buf)-len(b)]
	}
}

// Reserve starts a larger buffer if n more bytes don't fit. Nothing is moved, so earlier slices stay valid.
func (a *Arena) Reserve(n int) {
	if c := cap(a.Buf); c > 0 && c-len(a.Buf) < n {
		a.Buf = make([]byte, 0, max(min(2*c, RetainMax), n))
	}
}

// Reset invalidates all slices and makes the memory available again.
func (a *Arena) Reset() {
	if cap(a.Buf) > RetainMax {
		a.Buf = nil
	}
	for _, b := range a.borrowed {
		bufferpool.Put(b)
	}
	a.Buf, a.Size, a.borrowed, a.borrowedBytes = a.Buf[:0], 0, nil, 0
}
