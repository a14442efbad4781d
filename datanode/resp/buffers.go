package resp

import (
	"math/bits"
	"sync"
)

// Large buffers go from one connection to the next: to have the kernel map and clear memory anew may cost more than to read what it is
// for. The garbage collector takes what nobody has asked for in a while.
var largeBuffers [8 * bits.UintSize]sync.Pool

// sizeClass rounds a size up by less than an eighth, and numbers what comes of it.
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

// newBuffer returns a buffer of any content.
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

// freeBuffer takes back a buffer of newBuffer's that nothing refers to any more.
func freeBuffer(b []byte) {
	if cap(b) > keepBytes {
		_, class := sizeClass(cap(b))
		largeBuffers[class].Put(&b)
	}
}

// pieceMax is how much is copied at once, in bytes: while it copies, a goroutine can't be stopped, and the collector has everybody wait
// until all are. It is small because the kernel may have yet to map each page of it.
const pieceMax = 128 << 10

// copyPieces is copy for what may be large. It calls between after each piece except the last.
func copyPieces(dst, src []byte, between func()) (n int) {
	for len(src)-n > pieceMax {
		n += copy(dst[n:], src[n:n+pieceMax])
		between()
	}
	return n + copy(dst[n:], src[n:])
}
