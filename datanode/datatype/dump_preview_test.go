package datatype

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

// TestLostWrites in package integration covers the previews of Atoll's own dumps of each type.
func TestPreview(t *testing.T) {
	filter := NewBloomHeader(BloomHash64, 2).AppendFilter(SubFilter{Bytes: 8, Items: 3, Capacity: 4, ErrorRate: 0.005, BitsPerItem: 11, Hashes: 8})
	for _, c := range []struct {
		form       byte
		body, want string
		err        error
	}{
		{rdb.TypeString, "\x00", `""`, nil},
		{rdb.TypeString, "\x04a\n\x1b\xff", `"a\n\x1b\xff"`, nil},
		{rdb.TypeString, "\x12" + strings.Repeat("a", 18), `"` + strings.Repeat("a", 18) + `"`, nil},
		{rdb.TypeString, "\x14" + strings.Repeat("é", 10), `"` + strings.Repeat("é", 9) + "...", nil},
		{rdb.TypeList, "\x09" + strings.Repeat("\x01a", 9), `["a", "a", "a", "a",...`, nil},
		{rdb.TypeList, "\x02\x01a", "", ErrDump},
		{rdb.TypeModule, string(EncodeJSON([]byte("{\"a\": [\"\u009b\"]}"))), "{\"a\":[\"\ufffd\"]}", nil},
		{rdb.TypeModule, string(EncodeJSON([]byte("[1,2,3,4,5,6,7,8,9,10,11,12,13]"))), "[1,2,3,4,5,6,7,8,9,1...", nil},
		{rdb.TypeModule, string(EncodeJSON([]byte("[1"))), "", ErrDump},
		{rdb.TypeModule, string(EncodeBloom(filter, make([]byte, 8))), "{items: 3, sub-filte...", nil},
	} {
		d, err := OpenValue(c.form, []byte(c.body), rdb.Redis)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := d.Preview(20); !errors.Is(err, c.err) || err == nil && got != c.want {
			t.Errorf("%q: got %s, %v; want %s, %v", c.body, got, err, c.want, c.err)
		}
	}
}
