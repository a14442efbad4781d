package datatype_test

import (
	"math"
	"slices"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

func TestPackedSortedIntsAreChecked(t *testing.T) {
	const one, two = "\x00\x00\x00\x00\x00\x00\x00\x01", "\x00\x00\x00\x00\x00\x00\x00\x02"
	for data, valid := range map[string]bool{
		"\x02\x00" + one + two: true, "\x02\x00" + two + one: false, "\x02\x00" + one + one: false, "\x02\x00" + one: false, "\x01\x00" + one + "x": false, "": false,
	} {
		if err := datatype.CheckRow(store.Row{Type: keytype.SortedInt, Data: []byte(data)}); (err == nil) != valid {
			t.Errorf("%x: %v", data, err)
		}
	}
}

// A dump is either refused before its first command, or gives as many ascending integers as its size says.
func FuzzSortedIntsDump(f *testing.F) {
	f.Add(datatype.EncodeSortedInts([]uint64{0, 300, math.MaxUint64}))
	f.Add([]byte("\x02\xc0\x07\x0210")) // A set, as in an export.
	f.Fuzz(func(t *testing.T, body []byte) {
		if converted, ok := datatype.SortedIntsOfSet(body); ok {
			body = converted
		}
		d, err := datatype.OpenValue(rdb.TypeModule, body, rdb.Redis)
		if err != nil || d.Type() != keytype.SortedInt {
			return
		}
		var ints []uint64
		err = d.Split([]byte("k"), 0, func(byte, []byte) error { return nil }, func(args [][]byte) error {
			for _, arg := range args[2:] {
				n, _ := strconv.ParseUint(string(arg), 10, 64)
				ints = append(ints, n)
			}
			return nil
		})
		if (err == nil) != (len(ints) > 0) || !slices.IsSorted(ints) || int64(len(slices.Compact(ints))*datatype.SortedIntBytes) != d.StoredBytes() {
			t.Errorf("a dump of %d bytes gives %v and %v", d.StoredBytes(), ints, err)
		}
	})
}
