package datatype

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
)

// The counts in a stream's dump are untrusted. Parsing stops at the first missing element, and a dump that would exceed the transaction
// limit is refused before its elements are read.
func TestStreamDumpAnnounces(t *testing.T) {
	const empty = "\x00\x00\x05\x01"
	many := "\x80\x00\x01\x00\x00" // 65,536
	for name, test := range map[string]struct {
		body string
		err  error
	}{
		"groups":    {empty + many + strings.Repeat("\xff", 1<<16), ErrDump},
		"consumers": {empty + "\x01\x01g\x00\x00\x00" + many + strings.Repeat("\xff", 1<<16), ErrDump},
		"pending":   {empty + "\x01\x01g\x00\x00" + many + strings.Repeat("\xff", pendingBytes<<16), store.ErrTooLarge},
	} {
		d := Dump{form: rdb.TypeStream5, kind: store.TypeStream, body: []byte(test.body)}
		bytes, err := d.readStream(1<<20, nil)
		if !errors.Is(err, test.err) || test.err == ErrDump && bytes > 1000 {
			t.Errorf("%s: rows of %d bytes, %v", name, bytes, err)
		}
	}
}
