package multiplex

import (
	"slices"
	"sync"
)

type chunk [4 << 10]byte

var chunks = sync.Pool{New: func() any { return new(chunk) }}

// buffer is a queue of bytes. It consists of pooled chunks, so that an empty buffer has no memory and filling one
// doesn't allocate.
type buffer struct {
	chunks []*chunk
	start  int // Offset of the first byte in the first chunk.
	size   int
}

func (q *buffer) capacityBytes() int { return len(q.chunks) * len(chunk{}) }

func (q *buffer) write(b []byte) {
	for len(b) > 0 {
		end := q.start + q.size
		if end == q.capacityBytes() {
			q.chunks = append(q.chunks, chunks.Get().(*chunk))
		}
		n := copy(q.chunks[len(q.chunks)-1][end%len(chunk{}):], b)
		q.size, b = q.size+n, b[n:]
	}
}

// front returns the bytes in the first chunk.
func (q *buffer) front() []byte {
	if q.size == 0 {
		return nil
	}
	return q.chunks[0][q.start:min(len(chunk{}), q.start+q.size)]
}

// peek is like read, but leaves the bytes in the queue.
func (q *buffer) peek(b []byte) int {
	b = b[:min(len(b), q.size)]
	n := copy(b, q.front())
	for i := 1; n < len(b); i++ {
		n += copy(b[n:], q.chunks[i][:])
	}
	return n
}

func (q *buffer) read(b []byte) (n int) {
	for n < len(b) && q.size > 0 {
		more := copy(b[n:], q.front())
		n, q.start, q.size = n+more, q.start+more, q.size-more
		if q.start == len(chunk{}) || q.size == 0 {
			chunks.Put(q.chunks[0])
			q.chunks, q.start = slices.Delete(q.chunks, 0, 1), 0
		}
	}
	return n
}
