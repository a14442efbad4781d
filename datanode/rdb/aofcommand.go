package rdb

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"strconv"
)

// argCost is the memory overhead of one argument in bytes, not counting its text.
const argCost = 32

// readCommand reads a command in RESP: an array of bulk strings.
func (r *Reader) readCommand(rec *Record) bool {
	n := r.readRESPLength('*')
	r.raw, r.args = r.raw[:0], r.args[:0]
	var ends []int
	for ; n > 0 && r.dec.Err == nil; n-- {
		size := r.readRESPLength('$')
		if r.dec.Err == nil && (size > int64(r.max) || size+int64(len(r.raw))+argCost*int64(len(ends)) > int64(r.max)) {
			r.dec.Err = fmt.Errorf("%w: at byte %d: a command exceeds the limit of %d bytes", ErrTooLarge, r.read, r.max)
		}
		if r.dec.Err != nil {
			return true
		}
		r.readAppend(&r.raw, uint64(size))
		if ends = append(ends, len(r.raw)); !bytes.Equal(r.take(2), []byte("\r\n")) {
			r.fail("an argument of a command isn't followed by CRLF")
		}
	}
	from := 0
	for _, to := range ends {
		r.args = append(r.args, r.raw[from:to:to])
		from = to
	}
	rec.Kind, rec.DB, rec.Args = Command, r.db, r.args
	return true
}

// readRESPLength reads a RESP header line of the given type, and returns its number.
func (r *Reader) readRESPLength(mark byte) int64 {
	line := r.readLine()
	if r.dec.Err != nil {
		return 0
	}
	if len(line) > 1 && line[0] == mark {
		if n, err := strconv.ParseInt(string(line[1:]), 10, 64); err == nil && n >= 0 && (mark == '$' || n > 0) {
			return n
		}
	}
	r.fail("a command has %.40q where %c and a number were expected", line, mark)
	return 0
}

// readLine reads a line, and returns it without its end. It is valid until something else is read.
func (r *Reader) readLine() []byte {
	line, err := r.in.ReadSlice('\n')
	r.read += int64(len(line))
	if errors.Is(err, bufio.ErrBufferFull) {
		r.fail("a line that begins with %.40q is not terminated", line)
		return nil
	}
	if r.sum = Sum(r.sum, line); err != nil {
		r.setInputError(err)
		return nil
	}
	return bytes.TrimSuffix(line[:len(line)-1], []byte("\r"))
}
