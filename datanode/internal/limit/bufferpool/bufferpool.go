// Package bufferpool recycles large byte buffers among all connections and transactions of the process.
//
// Having the kernel map new memory, and the runtime zero it, costs more than copying a value into it. A buffer that was
// freed a moment ago is also likely to be in the processor's cache. The garbage collector frees buffers that stay unused.
package bufferpool

import (
	"math/bits"
	"sync"

	"github.com/atolldb/atoll/internal/host/race"
)

// smallBytes is the size up to which buffers are allocated instead of pooled.
const smallBytes = 64 << 10

// pools has a pool for each size class.
var pools [8 * bits.UintSize]sync.Pool

// sizeClass rounds size up by less than an eighth, and returns the result with its index in pools.
func sizeClass(size int) (rounded, class int) {
	n := bits.Len(uint(size - 1))
	step := 1 << max(n-4, 0)
	rounded = (size + step - 1) &^ (step - 1)
	return rounded, n*8 + (rounded-1)/step&7
}

// Capacity returns the capacity of Get(size).
func Capacity(size int) int {
	if size > smallBytes {
		size, _ = sizeClass(size)
	}
	return size
}

// Get returns a buffer of the given length. It may hold another tenant's data, so the caller must expose only the bytes that it
// has written.
func Get(size int) []byte {
	if size <= smallBytes {
		return make([]byte, size)
	}
	rounded, class := sizeClass(size)
	if b, ok := pools[class].Get().(*[]byte); ok {
		return (*b)[:size]
	}
	return make([]byte, size, rounded)
}

// Put returns a buffer from Get to the pool. Nothing may refer to it any more.
func Put(b []byte) {
	if cap(b) > smallBytes {
		if race.Enabled { // So that tests notice later uses of the buffer.
			clear(b)
		}
		_, class := sizeClass(cap(b))
		pools[class].Put(new(b))
	}
}
