package resp

import (
	"math/bits"
	"sync"
)

// largeBuffers pools read buffers by size class, for all connections. Having the kernel map and zero new memory can
// cost more than reading the data that fills it. The garbage collector frees buffers that stay unused.
var largeBuffers [8 * bits.UintSize]sync.Pool

// sizeClass rounds size up by less than an eighth, and returns the result with its index in largeBuffers.
func sizeClass(size int) (rounded, class int) {
	n := bits.Len(uint(size - 1))
	step := 1 << max(n-4, 0)
	rounded = (size + step - 1) &^ (step - 1)
	return rounded, n*8 + (rounded-1)/step&7
}

// bufferSize returns the capacity of newBuffer(size).
func bufferSize(size int) int {
	if size > keepBytes {
		size, _ = sizeClass(size)
	}
	return size
}

// newBuffer returns a buffer of the given length. Its content is arbitrary.
func newBuffer(size int) []byte {
	if size <= keepBytes {
		return make([]byte, size)
	}
	rounded, class := sizeClass(size)
	if b, ok := largeBuffers[class].Get().(*[]byte); ok {
		return (*b)[:size]
	}
	return make([]byte, size, rounded)
}

// freeBuffer returns a buffer from newBuffer to the pool. Nothing may refer to it any more.
func freeBuffer(b []byte) {
	if cap(b) > keepBytes {
		_, class := sizeClass(cap(b))
		largeBuffers[class].Put(&b)
	}
}

// pieceMax is the number of bytes that one call of copy may move. A goroutine can't be preempted inside copy, so a long
// copy would stall every goroutine during a GC pause. The limit is small because each page may also fault.
const pieceMax = 128 << 10

// copyPieces is like copy, but works in pieces of pieceMax bytes and calls between after each piece except the last.
func copyPieces(dst, src []byte, between func()) (n int) {
	for len(src)-n > pieceMax {
		n += copy(dst[n:], src[n:n+pieceMax])
		between()
	}
	return n + copy(dst[n:], src[n:])
}
