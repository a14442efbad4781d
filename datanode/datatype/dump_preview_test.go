package datatype

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

// TestLostWrites in package integration covers the previews of Atoll's own dumps of each type.
func TestPreview(t *testing.T) {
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
