package route

import (
	"bytes"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// input is what a link has read and not yet returned. In the order of the stream, that is head, buf[start:] and backlog.
//
// A buffer that grows with a reply is up to half empty, and that would count as the client's memory. So buf stays small, and the rest
// is in chunks that are full.
type input struct {
	head    [][]byte // The scanned beginning of a large value.
	buf     []byte
	backlog [][]byte // What has arrived while the link was sending.

	start    int // The offset in buf of the next value, or of its part after head.
	scanned  int // The number of bytes from there on that belong to the value.
	missing  int // The number of its tokens that have not begun, as far as they are known.
	bulkLeft int // The number of bytes that its last token lacks.
	// ownsValue is true if the last value has memory of its own, and so stays valid.
	ownsValue bool
}

// scan reports whether the next value is complete. It looks at each token only once.
func (in *input) scan() (complete bool, err error) {
	if in.missing == 0 && in.bulkLeft == 0 {
		in.missing = 1
	}
	for in.missing > 0 || in.bulkLeft > 0 {
		rest := in.buf[in.start+in.scanned:]
		if len(rest) == 0 {
			return false, nil
		}
		if in.bulkLeft > 0 {
			n := min(in.bulkLeft, len(rest))
			in.scanned += n
			in.bulkLeft -= n
			continue
		}
		t, size := respclient.Next(rest)
		switch {
		case size < 0:
			return false, errMalformed
		case size == 0 && t.Kind == 0: // The token's first line is incomplete.
			return false, nil
		case size == 0:
			size = bytes.IndexByte(rest, '\n') + 1
			in.bulkLeft = t.N + len("\r\n")
		case t.Text == nil:
			in.missing += max(t.N, 0)
		}
		in.scanned += size
		in.missing--
	}
	return true, nil
}

// takeScanned removes the scanned bytes from buf.
func (in *input) takeScanned() []byte {
	b := in.buf[in.start : in.start+in.scanned]
	in.start += in.scanned
	in.scanned = 0
	return b
}

// nextValue consumes the next value, if that is complete. The value no longer counts as the link's memory.
func (l *link) nextValue() []byte {
	in := &l.in
	complete, err := in.scan()
	if err != nil {
		l.close(err)
		return nil
	}
	if !complete {
		if in.scanned >= bufferBytesKept && l.reserveChunk() {
			in.head = append(in.head, bytes.Clone(in.buf[in.start:in.start+bufferBytesKept]))
			in.start += bufferBytesKept
			in.scanned -= bufferBytesKept
		}
		return nil
	}
	in.ownsValue = in.head != nil
	if !in.ownsValue {
		return in.takeScanned()
	}
	value := slices.Concat(append(in.head, in.takeScanned())...)
	l.releaseChunks(len(in.head))
	in.head = nil
	return value
}

// reserveChunk counts a chunk of bufferBytesKept. If the client lacks that memory, it closes the link and returns false.
func (l *link) reserveChunk() bool {
	if l.busy && !l.router.mayAllocate(bufferBytesKept) { // The other node bounds the size of a push message.
		l.close(ErrMemory)
		return false
	}
	l.router.buffered.Add(bufferBytesKept)
	return true
}

func (l *link) releaseChunks(count int) { l.router.buffered.Add(-int64(count) * bufferBytesKept) }

// readAhead moves the stream's input to the backlog, without waiting.
func (l *link) readAhead() {
	for in := &l.in; l.stream.BufferBytes() > 0; {
		last := len(in.backlog) - 1
		if last < 0 || len(in.backlog[last]) == cap(in.backlog[last]) {
			if !l.reserveChunk() {
				return
			}
			in.backlog = append(in.backlog, make([]byte, 0, bufferBytesKept))
			last++
		}
		in.backlog[last], _ = l.appendFromStream(in.backlog[last]) // fill finds out if the stream has ended.
	}
}

// appendFromStream reads at most a chunk into the capacity of b, without waiting.
func (l *link) appendFromStream(b []byte) ([]byte, error) {
	n, err := l.stream.TryRead(b[len(b):min(cap(b), len(b)+bufferBytesKept)])
	return b[:len(b)+n], err
}

// fill adds at most a chunk to the buffer without waiting, and reports whether there was input.
func (l *link) fill() bool {
	in := &l.in
	if len(in.backlog) > 0 {
		if !l.makeRoom(len(in.backlog[0])) {
			return false
		}
		in.buf = append(in.buf, in.backlog[0]...)
		in.backlog[0] = nil
		in.backlog = in.backlog[1:]
		l.releaseChunks(1)
		return true
	}
	if l.stream.BufferBytes() == 0 && l.stream.InputContext().Err() == nil {
		return false
	}
	if !l.makeRoom(min(l.stream.BufferBytes(), bufferBytesKept/2)) {
		return false
	}
	filled, err := l.appendFromStream(in.buf)
	arrived := len(filled) > len(in.buf)
	in.buf = filled
	if err != nil && !errors.Is(err, multiplex.ErrEmpty) {
		l.close(errBroken)
	}
	return arrived
}

// makeRoom lets the buffer take more than n further bytes. If the client lacks that memory, it closes the link and returns false.
func (l *link) makeRoom(n int) bool {
	in := &l.in
	if in.start > 0 {
		in.buf = in.buf[:copy(in.buf, in.buf[in.start:])]
		in.start = 0
	}
	need := len(in.buf) + n
	if need < cap(in.buf) {
		return true
	}
	size := max(need+need/2, bufferBytesMin)
	if l.busy && !l.router.mayAllocate(size) {
		l.close(ErrMemory)
		return false
	}
	l.resize(size)
	return true
}

// resize moves the buffer's unread input to a buffer of the given size.
func (l *link) resize(size int) {
	in := &l.in
	l.router.buffered.Add(int64(size - cap(in.buf)))
	in.buf = append(make([]byte, 0, size), in.buf[in.start:]...)
	in.start = 0
}

// discardInput frees all input.
func (l *link) discardInput() {
	l.releaseChunks(len(l.in.head) + len(l.in.backlog))
	l.router.buffered.Add(-int64(cap(l.in.buf)))
	l.in = input{}
}
