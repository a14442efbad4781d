package importer

import (
	"bytes"
	"testing"

	"github.com/atolldb/atoll/datanode/rdb"
)

func TestOnlyMarkedSetsBecomeSortedInts(t *testing.T) {
	const ascending, asSet = "\x02\xc0\x07\x0210", "sorted integers as set"
	for name, c := range map[string]struct {
		key, set string
		format   uint64
		restored bool
		report   string
	}{
		"marked":       {"k", ascending, 4, true, ""},
		"another key":  {"other", ascending, 4, false, ""},
		"older target": {"k", ascending, 3, false, asSet},
		"descending":   {"k", "\x02\x012\x011", 4, false, asSet},
		"no integer":   {"k", "\x01\x01x", 4, false, asSet},
	} {
		var e exportedType
		target, first := &Target{format: c.format}, rdb.Record{Kind: rdb.Key, Name: []byte(c.key), Form: rdb.TypeSet, Value: []byte(c.set)}
		second, want := first, Value{Form: first.Form, Body: first.Value}
		for _, rec := range []*rdb.Record{{Kind: rdb.Aux, Name: []byte("atoll-type-sortedint"), Value: []byte("k")}, &first, &second} {
			e.restore(rec, target)
		}
		if c.restored {
			want = SortedIntsValue([]uint64{7, 10})
		}
		if first.Form != want.Form || !bytes.Equal(first.Value, want.Body) || first.Changed != c.report || second.Form != rdb.TypeSet {
			t.Errorf("%s: the records are %+v and %+v", name, first, second)
		}
	}
}
