package lua

import "unicode/utf8"

// Buffer builds a string from pieces, and charges its memory to the state before allocating. Beyond the memory limit it
// ignores further data, and Err and String return the error. The zero Buffer isn't valid. Free must always be called,
// even after an error: b := c.Buffer(); defer b.Free().
type Buffer struct {
	state *State
	bytes []byte
	held  int
	err   error
}

const scratchMax = 64 << 10 // Largest buffer, in bytes, that a state keeps for reuse.

// NewBuffer returns an empty buffer.
func (s *State) NewBuffer() Buffer {
	b := Buffer{state: s, bytes: s.scratch[:0]}
	s.scratch = nil // A second buffer that is created meanwhile must allocate its own.
	return b
}

// Grow makes room for n more bytes.
func (b *Buffer) Grow(n int) bool {
	if n <= cap(b.bytes)-len(b.bytes) {
		return b.err == nil
	}
	if b.err != nil {
		return false
	}
	size := max(len(b.bytes)+n, 2*cap(b.bytes), 256)
	if len(b.bytes)+n > StringMax {
		b.err = b.state.kill(ErrMemory)
		return false
	}
	if b.err = b.state.ChargeTemporary(size - b.held); b.err != nil {
		return false
	}
	b.held = size
	bytes := make([]byte, len(b.bytes), size)
	copyText(bytes, viewBytes(b.bytes))
	b.bytes = bytes
	return true
}

// AppendByte appends one byte.
func (b *Buffer) AppendByte(c byte) {
	if b.Grow(1) {
		b.bytes = append(b.bytes, c)
	}
}

// AppendString appends a string.
func (b *Buffer) AppendString(text string) {
	b.state.steps -= len(text) >> 6
	if b.Grow(len(text)) {
		n := len(b.bytes)
		b.bytes = b.bytes[:n+len(text)]
		copyText(b.bytes[n:], text)
	}
}

// AppendRune appends a character as UTF-8.
func (b *Buffer) AppendRune(r rune) {
	if b.Grow(utf8.UTFMax) {
		b.bytes = utf8.AppendRune(b.bytes, r)
	}
}

// AppendValue appends the text of a string or number, and reports whether v is one.
func (b *Buffer) AppendValue(v Value) bool {
	switch {
	case v.bits == tagString:
		b.AppendString(v.text())
	case v.isNumber():
		if b.Grow(numberTextMax) {
			b.bytes = appendNumber(b.bytes, v.float())
		}
	default:
		return false
	}
	return true
}

// Bytes returns the contents. The caller may append within the capacity reserved by Grow, and then pass the result to
// Take.
func (b *Buffer) Bytes() []byte { return b.bytes }

// SetBytes replaces the contents with the result of appending to Bytes.
func (b *Buffer) SetBytes(bytes []byte) { b.bytes = bytes }

// Len returns the number of bytes.
func (b *Buffer) Len() int { return len(b.bytes) }

// Reset empties the buffer.
func (b *Buffer) Reset() { b.bytes = b.bytes[:0] }

// Err returns the error that stopped the buffer from accepting more data.
func (b *Buffer) Err() error { return b.err }

// String returns the string.
func (b *Buffer) String() (Value, error) {
	if b.err != nil {
		return Nil, b.err
	}
	if err := b.state.ChargeAlloc(strHead + len(b.bytes)); err != nil {
		return Nil, err
	}
	return copyString(viewBytes(b.bytes)), nil
}

// Free releases the buffer's memory.
func (b *Buffer) Free() {
	_ = b.state.ChargeTemporary(-b.held) // Releasing memory never fails.
	b.held = 0
	if cap(b.bytes) <= scratchMax && b.state.scratch == nil {
		b.state.scratch = b.bytes
	}
	b.bytes = nil
}
