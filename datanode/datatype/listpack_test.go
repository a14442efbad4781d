package datatype

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

// FuzzListpack writes arbitrary elements to a listpack and reads them back.
func FuzzListpack(f *testing.F) {
	for _, s := range []string{"", "a,b,1", "127,128,-1,4095,-4096,32767,8388607,-8388609,2147483648,-9223372036854775808", strings.Repeat("x", 63) + "," + strings.Repeat("y", 64) + "," + strings.Repeat("z", 5000), "007,-0,+1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 1<<18 {
			return
		}
		parts := strings.Split(text, ",")
		w := dumpWriter{more: func(int) bool { return true }}
		for _, part := range parts {
			w.addListpackString([]byte(part))
		}
		w.writeListpack()
		var got []string
		d := Dump{form: rdb.TypeSetListpack, body: w.b}
		if err := d.each(func(i *dumpItem) error { got = append(got, string(i.name)); return nil }); err != nil || strings.Join(got, ",") != text {
			t.Fatalf("%q becomes %q, %v", parts, got, err)
		}
	})
}
