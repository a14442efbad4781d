package rdb

import (
	"encoding/binary"
	"fmt"
	"io"
)

// The versions of files that are written.
const (
	Version      = 10 // Redis 7.0
	VersionTimed = 12 // Redis 7.4: a hash may have expiring fields
)

// Writer writes an RDB file. It keeps the first error of its output, which Err and Close return.
type Writer struct {
	out io.Writer
	b   []byte
	sum uint64
	err error
}

// writeStep is the approximate size of each write to the output, in bytes.
const writeStep = 256 << 10

// NewWriter starts an RDB file of the given version.
func NewWriter(out io.Writer, version int) *Writer {
	return &Writer{out: out, b: fmt.Appendf(make([]byte, 0, writeStep+4<<10), "REDIS%04d", version)}
}

// Err returns the first error from writing to the output, or nil.
func (w *Writer) Err() error { return w.err }

func (w *Writer) flush(least int) {
	if len(w.b) < least || w.err != nil {
		return
	}
	w.sum = Sum(w.sum, w.b)
	_, w.err = w.out.Write(w.b)
	w.b = w.b[:0]
}

func (w *Writer) writeString(s []byte) { w.b = append(AppendLength(w.b, uint64(len(s))), s...) }

// Aux writes an auxiliary field, which describes the server.
func (w *Writer) Aux(name, value string) {
	w.b = append(w.b, opAux)
	w.writeString([]byte(name))
	w.writeString([]byte(value))
	w.flush(writeStep)
}

// Function writes the code of a library.
func (w *Writer) Function(code []byte) {
	w.b = append(w.b, OpFunction)
	w.writeString(code)
	w.flush(writeStep)
}

// ModuleAux writes the data that a module stores before the keys. items includes the end mark.
func (w *Writer) ModuleAux(name string, version int, items []byte) {
	const beforeKeys = 1
	w.b = AppendModuleUint(AppendModuleID(append(w.b, opModuleAux), name, version), beforeKeys)
	w.Value(items)
}

// Database starts a database. The loader uses the numbers of keys and of expiring keys to size its tables.
func (w *Writer) Database(db int, keys, expires uint64) {
	w.b = AppendLength(append(w.b, opDatabase), uint64(db))
	w.b = AppendLength(AppendLength(append(w.b, opResize), keys), expires)
}

// Key starts a key. The caller then writes its value with Value. form is the value's RDB type byte, and expireMS is the
// expiry in Unix milliseconds, or 0 for none.
func (w *Writer) Key(name []byte, expireMS int64, form byte) {
	if expireMS != 0 {
		w.b = binary.LittleEndian.AppendUint64(append(w.b, opExpireMS), uint64(expireMS))
	}
	w.b = append(w.b, form)
	w.writeString(name)
}

// Value writes the next part of a value.
func (w *Writer) Value(part []byte) {
	if len(part) < writeStep {
		w.b = append(w.b, part...)
		w.flush(writeStep)
		return
	}
	w.flush(0)
	if w.err == nil {
		w.sum = Sum(w.sum, part)
		_, w.err = w.out.Write(part)
	}
}

// Close ends the file.
func (w *Writer) Close() error {
	w.b = append(w.b, opEnd)
	w.flush(0)
	w.b = binary.LittleEndian.AppendUint64(w.b, w.sum)
	w.flush(0)
	if w.err != nil {
		return fmt.Errorf("write an RDB file: %w", w.err)
	}
	return nil
}
