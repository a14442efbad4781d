package resp

import (
	"errors"
	"io"
	"net"
	"os"
	"time"
)

// The methods of Reader that pass unexecuted input from one node to another.

// unparsedInput returns the input that another node needs in order to continue where this Reader has stopped. A malformed inline
// command has been decoded in place, so it is replaced by one that fails in the same way.
func (r *Reader) unparsedInput() []byte {
	switch {
	case errors.Is(r.err, errQuotes):
		return []byte("\"\r\n")
	case errors.Is(r.err, ErrCrossProtocol):
		return []byte("POST\r\n")
	}
	return r.unparsed()
}

// loadFrom reads src to its end, in place of the Reader's own source. It clears deadlines that interrupt a read.
func (r *Reader) loadFrom(src net.Conn) error {
	for {
		room, err := r.readBuffer()
		if err != nil {
			return err
		}
		n, err := src.Read(room)
		r.advance(n)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			_ = src.SetReadDeadline(time.Time{})
		case err != nil:
			return err
		}
	}
}

// skipCommands consumes the complete commands in the buffer, and returns their number.
func (r *Reader) skipCommands() (n int) {
	for whole := true; whole; r.recycle() {
		whole, _ = r.parse(true) // Malformed input ends the count.
		n += len(r.cmds)
	}
	return n
}
