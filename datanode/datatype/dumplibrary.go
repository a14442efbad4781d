package datatype

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/rdb"
)

// The functions of a namespace are dumped as Redis 7 does (rdb.c, functions.c): for each library a byte and its code as a string, and the footer
// of a value's dump behind the last one. Names and flags are in the code.
const (
	dumpLibrary      = 0xf5
	dumpLibraryEarly = 0xf6 // of previews of Redis 7.0, which no Redis reads any more
)

// AppendLibraryDump appends a library to a dump of functions.
func AppendLibraryDump(dst, code []byte) []byte {
	var scratch []byte
	return appendDumpString(append(dst, dumpLibrary), code, &scratch)
}

// EndLibraryDump ends a dump of functions, which begins at an offset of dst.
func EndLibraryDump(dst []byte, start int) []byte {
	dst = binary.LittleEndian.AppendUint16(dst, dumpVersion)
	return AppendDumpSum(dst, dst[start:])
}

// OpenLibraryDump returns the codes of all libraries in a dump of functions. Errors are ErrDumpFooter, ErrDumpNoFunction where something
// else is in it, ErrDumpEarly and ErrDump.
func OpenLibraryDump(b []byte) (codes [][]byte, err error) {
	body, _, err := openFooter(b)
	r := &dumpReader{b: body}
	for err == nil && len(r.b) > 0 {
		switch r.number(1, false) {
		case dumpLibrary:
			var buf []byte // each has its own: all are returned
			codes = append(codes, r.text(&buf))
			err = r.err
		case dumpLibraryEarly:
			err = ErrDumpEarly
		default:
			err = ErrDumpNoFunction
		}
	}
	if err != nil {
		return nil, err
	}
	return codes, nil
}

// MeasureLibraryDump returns how many libraries a dump of functions has, and the total and the largest size of their code in bytes, without
// decompressing any. It stops at the first thing that OpenLibraryDump refuses.
func MeasureLibraryDump(b []byte) (count, total, largest int) {
	body, _, _ := openFooter(b)
	for r := (dumpReader{b: body}); len(r.b) > 0 && r.number(1, false) == dumpLibrary; count++ {
		head := r
		size, special := head.length()
		if special && size == 3 { // compressed
			packed := head.plain()
			if size = head.plain(); size > MaxStringBytes || size > packed*rdb.LZFGrowth {
				break
			}
		}
		if r.skipText(); r.err != nil {
			break
		}
		total, largest = total+int(size), max(largest, int(size))
	}
	return count, total, largest
}
