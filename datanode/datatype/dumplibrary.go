package datatype

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/rdb"
)

// The functions of a namespace are dumped as Redis 7 does (rdb.c, functions.c): for each library a byte and its code as a string, and the footer
// of a value's dump behind the last one. Names and flags are in the code.

// AppendLibraryDump appends a library to a dump of functions.
func AppendLibraryDump(dst, code []byte) []byte {
	var scratch []byte
	return appendDumpString(append(dst, rdb.OpFunction), code, &scratch)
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
	r := &dumpReader{Decoder: decoder(body)}
	for err == nil && len(r.Rest) > 0 {
		switch r.Uint(1) {
		case rdb.OpFunction:
			var buf []byte // each has its own: all are returned
			codes = append(codes, r.text(&buf))
			err = r.Err
		case rdb.OpFunctionEarly:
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
	for r := decoder(body); len(r.Rest) > 0 && r.Uint(1) == rdb.OpFunction; count++ {
		code := r.EncodedString()
		if r.Err != nil || code.Encoding == rdb.LZF && !code.Plausible(MaxStringBytes) {
			break
		}
		total, largest = total+int(code.Size), max(largest, int(code.Size))
	}
	return count, total, largest
}
