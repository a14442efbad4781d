package datatype

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/rdb"
)

const (
	// filePart is the approximate size of the parts that EncodeRDBValue passes on.
	filePart = 256 << 10
	// fileWhole is the size below which EncodeRDBValue encodes a value in one piece.
	fileWhole = 1 << 20
)

// EncodeRDBValue encodes the value at key as in an RDB file, which is DUMP's encoding without the footer. It passes the
// bytes to out in parts, until out returns false. Only a few parts are in memory at once, however large the value is.
// Since out may block on the network, the transaction's memory budget is released before each call, so that a slow peer
// doesn't hold up other transactions.
func (s Space) EncodeRDBValue(key []byte, out func(form byte, part []byte) bool) {
	row, ok := s.Row(key)
	if !ok {
		return
	}
	w := &dumpWriter{b: s.Buf.dump[:0]}
	var form byte
	begun := false
	give := func() bool {
		part := w.b
		if !begun {
			form, part, begun = w.b[0], w.b[1:], true
		}
		s.Tx.ReleaseBudget()
		more := out(form, part)
		w.b = w.b[:0]
		return more
	}
	size := int64(row.Bytes)
	if row.Type.IsByteArray() {
		size = StringLen(&row)
	}
	w.parts = size >= fileWhole
	w.more = func(n int) bool { return !w.parts || n < filePart || give() }
	operationsOf(row.Type).export(w, s, key)
	if len(w.b) > 0 {
		give()
	}
	if s.Buf.dump = w.b; cap(w.b) > 2*filePart {
		s.Buf.dump = nil
	}
}

// writeStringInParts writes a string without holding all of it in memory, if the output is streamed in parts.
func (w *dumpWriter) writeStringInParts(s Space, key []byte) {
	if !w.parts {
		w.writeStringValue(s, key)
		return
	}
	row, _ := s.Tx.Get(s.DB, key)
	size := StringLen(&row)
	w.b = append(w.b, rdb.TypeString)
	w.writeLongString(s.Tx, size, s.StringParts(key, &row, 0, size))
}

// writeNodes writes the node count of a list or stream, and then the nodes. If the output is streamed in parts, the count
// can't be patched in later, so a dry run counts the nodes first.
func (w *dumpWriter) writeNodes(write func() uint32) {
	at := len(w.b)
	w.b = append(w.b, 0x80, 0, 0, 0, 0)
	if w.parts {
		more := w.more
		w.more = func(int) bool {
			w.b = w.b[:at+5]
			return true
		}
		n := write()
		w.b, w.more = w.b[:at+5], more
		binary.BigEndian.PutUint32(w.b[at+1:], n)
		write()
		return
	}
	number := len(w.finished)
	n := write() // This may reallocate or finish w.b.
	binary.BigEndian.PutUint32(w.part(number)[at+1:], n)
}
