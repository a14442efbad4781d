package resp

import "sync"

// idleReadBuffers holds the read buffers that parked connections without input have given up. Subscribers and the spare
// connections of a pool may never send anything again, and the buffer would be a third of their memory.
var idleReadBuffers = sync.Pool{New: func() any { return new([startBytes]byte) }}

// releaseIdleBuffer gives up an empty buffer of the initial size, which invalidates the commands that Next returned. The caller
// must call acquireBuffer before the next read.
func (r *Reader) releaseIdleBuffer() {
	if r.start == r.end && cap(r.buf) == startBytes {
		idleReadBuffers.Put((*[startBytes]byte)(r.buf[:startBytes]))
		r.buf, r.start, r.end, r.cmds, r.words = nil, 0, 0, nil, nil
	}
}

// acquireBuffer gives the Reader a buffer if it has none.
func (r *Reader) acquireBuffer() {
	if r.buf == nil {
		r.buf = idleReadBuffers.Get().(*[startBytes]byte)[:]
	}
}
