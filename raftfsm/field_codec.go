package raftfsm

import (
	"encoding/binary"
	"errors"
)

// stringBytesMax limits the size of an encoded string, and listLenMax the length of an encoded list. They keep corrupt
// input from causing a huge allocation.
const (
	stringBytesMax = 64 << 10
	listLenMax     = 64 << 10
)

var errFields = errors.New("malformed fields")

// fields encodes a record's fields to buf or, if reading is set, decodes them from buf. This lets a single method per
// record type describe both directions. Integers are varints, and strings and byte slices have a length prefix. An
// error is sticky.
type fields struct {
	buf     []byte
	reading bool
	version uint64 // version of the command that is being encoded or decoded
	err     error
}

func (f *fields) fail() {
	f.err = errFields
	f.buf = nil
}

// checkMax fails the encoding if n exceeds nMax, because the decoder would reject the record.
func (f *fields) checkMax(n, nMax int) {
	if n > nMax {
		f.fail()
	}
}

func (f *fields) u64(v *uint64) {
	if !f.reading {
		f.buf = binary.AppendUvarint(f.buf, *v)
		return
	}
	x, n := binary.Uvarint(f.buf)
	if n <= 0 || n > 1 && f.buf[n-1] == 0 { // reject padded varints, so that each value has one encoding
		f.fail()
		*v = 0
		return
	}
	*v = x
	f.buf = f.buf[n:]
}

func (f *fields) i64(v *int64) {
	u := uint64(*v)<<1 ^ uint64(*v>>63)
	f.u64(&u)
	if f.reading { // encoding must not write to *v, which other goroutines may be reading
		*v = int64(u>>1) ^ -int64(u&1)
	}
}

func (f *fields) boolean(v *bool) {
	var u uint64
	if *v {
		u = 1
	}
	f.u64(&u)
	if u > 1 {
		f.fail()
	}
	if f.reading {
		*v = u == 1
	}
}

func (f *fields) bytes(v *[]byte) {
	if !f.reading {
		f.checkMax(len(*v), stringBytesMax)
		f.buf = binary.AppendUvarint(f.buf, uint64(len(*v)))
		f.buf = append(f.buf, *v...)
		return
	}
	var n uint64
	f.u64(&n)
	if n > stringBytesMax || n > uint64(len(f.buf)) {
		f.fail()
		*v = nil
		return
	}
	*v = append([]byte(nil), f.buf[:n]...)
	f.buf = f.buf[n:]
}

func (f *fields) str(v *string) {
	if !f.reading {
		f.checkMax(len(*v), stringBytesMax)
		f.buf = binary.AppendUvarint(f.buf, uint64(len(*v)))
		f.buf = append(f.buf, *v...)
		return
	}
	var b []byte
	f.bytes(&b)
	*v = string(b)
}

// digest encodes or decodes a digest. The zero digest is encoded as an empty byte string.
func (f *fields) digest(v *Digest) {
	var b []byte
	if *v != (Digest{}) {
		b = v[:]
	}
	f.bytes(&b)
	if !f.reading {
		return
	}
	*v = Digest{}
	if n := copy(v[:], b); n != len(b) || n != 0 && (n != len(v) || *v == Digest{}) {
		f.fail()
	}
}

// enum encodes or decodes a protobuf enum or another small number.
func enum[E ~int32 | ~uint32](f *fields, v *E) {
	u := uint64(*v)
	f.u64(&u)
	if u > 1<<31-1 {
		f.fail()
		u = 0
	}
	if f.reading {
		*v = E(u)
	}
}

// optionalList is like list, for a field that points to a slice. An empty list is decoded as a nil pointer.
func optionalList[T any](f *fields, v **[]T, element func(*T)) {
	var items []T
	if *v != nil {
		items = **v
	}
	list(f, &items, element)
	if f.reading && len(items) > 0 {
		*v = &items
	}
}

// list encodes or decodes a slice, calling element for each item.
func list[T any](f *fields, v *[]T, element func(*T)) {
	n := uint64(len(*v))
	f.u64(&n)
	if !f.reading {
		f.checkMax(len(*v), listLenMax)
		for i := range *v {
			element(&(*v)[i])
		}
		return
	}
	if n > listLenMax || n > uint64(len(f.buf)) { // Each element takes at least one byte.
		f.fail()
		n = 0
	}
	*v = nil
	for range n {
		var e T
		element(&e)
		if f.err != nil {
			return
		}
		*v = append(*v, e)
	}
}

// checkFullyDecoded returns an error if decoding has failed or has left bytes unread.
func (f *fields) checkFullyDecoded() error {
	if f.err == nil && len(f.buf) != 0 {
		f.fail()
	}
	return f.err
}
