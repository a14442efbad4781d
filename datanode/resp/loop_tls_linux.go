package resp

import (
	"crypto/tls"
	"errors"
	"syscall"
)

// TLS in an event loop.
//
// The loop reads and writes ciphertext, and crypto/tls only works on memory (tlsTransport). Epoll knows nothing of the input
// that has left the socket, so a connection may become idle only after the transport and crypto/tls have been drained too.
// readAndDecrypt therefore continues until crypto/tls needs more ciphertext or the Reader's buffer is full, and a full buffer
// causes another iteration. Ciphertext that can't be written at once moves the connection to a goroutine. A goroutine parks its
// connection only if it has left no input behind either (conn.isTLSDrained).

// inputBuffer returns the buffer for the next read from the socket, or nil if earlier ciphertext is still unread. After the
// read, the caller must call conn.receivedCiphertext.
func (t *tlsTransport) inputBuffer() []byte {
	if t.input != nil {
		return nil
	}
	t.input = ciphertextBuffers.Get().(*[recordBytes]byte)
	return t.input[:]
}

// receivedCiphertext records the result n of a read into tlsTransport.inputBuffer.
func (c *conn) receivedCiphertext(n int) {
	if c.tls.setUnread(c.tls.input[:max(n, 0)]); n == recordBytes {
		c.state.Store(stateAgain) // The socket may hold more.
	}
}

// readAndDecrypt is readPlaintext for a TLS connection. It reads the socket, unless a batched read has already done so.
func (c *conn) readAndDecrypt(b []byte) (n int, err error) {
	errIfEmpty := errReadLimit // The result if there is no plaintext.
	if room := c.tls.inputBuffer(); room != nil {
		got, err := transfer(c.server.Machine, syscall.SYS_READ, c.fd, room)
		if c.receivedCiphertext(got); got <= 0 {
			errIfEmpty = err
		}
	}
	for n < len(b) && err == nil {
		var more int
		more, err = c.nc.Read(b[n:])
		n += more
	}
	switch drained := errors.Is(err, syscall.EAGAIN); {
	case n == 0 && drained:
		return 0, errIfEmpty
	case n == 0:
		return 0, err
	case err != nil && !drained: // The next read returns the error again, but no event may follow a close_notify.
		c.tls.ended = true
		c.state.Store(stateAgain)
	}
	return n, nil
}

// mayHaveUndecrypted reports whether a loop's last read may have left input in the transport or in crypto/tls.
func (c *conn) mayHaveUndecrypted() bool { return c.tls != nil && c.reader.filled }

// isTLSDrained reports whether crypto/tls needs more ciphertext, so that the connection may be parked. The only way to find out is
// to read, so a byte of input may move to the connection's readAhead. No other goroutine may be using the connection.
func (c *conn) isTLSDrained() bool {
	c.tls.parked = true
	defer func() { c.tls.parked = false }()
	first := make([]byte, 1)
	n, err := c.nc.Read(first)
	if n > 0 {
		c.chargeReadAhead(aheadChunkBytes)
		c.ahead.chunks = append(c.ahead.chunks, first)
	}
	return n == 0 && errors.Is(err, syscall.EAGAIN) // The next read returns any other error again.
}

// encrypt appends the TLS records of plaintext to dst. The transport must have no unsent ciphertext.
func (c *conn) encrypt(dst, plaintext []byte) ([]byte, error) {
	c.tls.rest = dst
	_, err := c.nc.Write(plaintext)
	dst, c.tls.rest = c.tls.rest, nil
	return dst, err
}

// sendCloseNotify tells a TLS client that the connection ends, if the socket accepts that at once.
func (c *conn) sendCloseNotify() {
	if c.nc.(*tls.Conn).CloseWrite() == nil {
		_, _ = transfer(c.server.Machine, syscall.SYS_WRITE, c.fd, c.tls.rest)
	}
}
