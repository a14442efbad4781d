package datatype

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

// Previews of each type, as Atoll dumps them, are compared in integration's TestLostWrites.
func TestPreview(t *testing.T) {
	for _, c := range []struct {
		form       byte
		body, want string
		err        error
	}{
		{dumpString, "\x00", `""`, nil},
		{dumpString, "\x04a\n\x1b\xff", `"a\n\x1b\xff"`, nil},
		{dumpString, "\x12" + strings.Repeat("a", 18), `"` + strings.Repeat("a", 18) + `"`, nil},
		{dumpString, "\x14" + strings.Repeat("é", 10), `"` + strings.Repeat("é", 9) + "...", nil},
		{dumpList, "\x09" + strings.Repeat("\x01a", 9), `["a", "a", "a", "a",...`, nil},
		{dumpList, "\x02\x01a", "", ErrDump},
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
