package datatype

import (
	"github.com/atolldb/atoll/datanode/rdb"
)

// A namespace's functions are dumped as in Redis 7 (rdb.c, functions.c): an opcode and the code as a string for each
// library, and then the footer of a DUMP payload. Names and flags are part of the code.

// AppendLibraryDump appends a library to a dump of functions.
func AppendLibraryDump(dst, code []byte) []byte {
	w := dumpWriter{b: append(dst, rdb.OpFunction), more: func(int) bool { return true }}
	w.writeString(code)
	return w.b
}

// EndLibraryDump appends the footer to the dump of functions in dst[start:].
func EndLibraryDump(dst []byte, start int) []byte { return appendFooter(dst, start) }

// OpenLibraryDump returns the code of each library in a FUNCTION DUMP payload. The errors are ErrDumpFooter,
// ErrDumpNoFunction, ErrDumpEarly and ErrDump.
func OpenLibraryDump(b []byte) (codes [][]byte, err error) {
	body, _, err := openFooter(nil, b)
	r := &dumpReader{Decoder: decoder(body)}
	for err == nil && len(r.Rest) > 0 {
		switch r.Uint(1) {
		case rdb.OpFunction:
			var buf []byte // Not reused, because the code is returned.
			codes = append(codes, r.readString(&buf))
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

// MeasureLibraryDump returns the number of libraries in a FUNCTION DUMP payload, and the total and the largest size of
// their code in bytes. It decompresses nothing, and stops at the first malformed record.
func MeasureLibraryDump(b []byte) (count, total, largest int) {
	body, _, _ := openFooter(nil, b)
	for r := decoder(body); len(r.Rest) > 0 && r.Uint(1) == rdb.OpFunction; count++ {
		code := r.EncodedString()
		if r.Err != nil || code.Encoding == rdb.LZF && !code.HasPlausibleSize(MaxStringBytes) {
			break
		}
		total, largest = total+int(code.Size), max(largest, int(code.Size))
	}
	return count, total, largest
}
