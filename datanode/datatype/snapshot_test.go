package datatype_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// fill creates a value of each type, with the given number of members of about size bytes each.
func fill(s datatype.Space, members, size int, word byte) {
	value := func(i int) []byte { return fmt.Appendf(bytes.Repeat([]byte{word}, size), "%d", i) }
	each := func(add func(value []byte), save func()) {
		for i := range members {
			add(value(i))
		}
		save()
	}
	h, _ := s.Hash([]byte("hash"))
	each(func(v []byte) { h.Set(v, v) }, func() { h.Save() })
	l, _ := s.List([]byte("list"))
	each(func(v []byte) { l.Push(false, v) }, func() { l.Save() })
	set, _ := s.Set([]byte("set"))
	each(func(v []byte) { set.Add(v) }, func() { set.Save() })
	z, _ := s.ZSet([]byte("zset"))
	each(func(v []byte) { z.Set(v, float64(len(v)%7)) }, func() { z.Save() })
	st, _ := s.Stream([]byte("stream"))
	each(func(v []byte) { st.Append(datatype.StreamID{MS: st.Last.MS + 1}, [][]byte{[]byte("field"), v}) }, func() { st.Save() })
	s.SetString([]byte("string"), value(members), 0)
	s.SetString([]byte("late"), value(members), 2_000_000)
	s.SetString([]byte("over"), value(members), 1_000_001)
}

// TestStill checks that a snapshot transaction sees all values as they were when it began, despite later writes. It must export them in
// the format of DUMP, both small values and those that are produced in parts.
func TestStill(t *testing.T) {
	for _, test := range []struct{ members, size int }{{3, 5}, {200, 30}, {3000, 400}} {
		b, clock := newTimedBench(t, datatype.DefaultLimits, func(o *store.Options) {
			o.Paused = func(uint64) bool { return true } // The sweeper must leave the expired key for the snapshot to count.
		})
		b.write(t, func(s datatype.Space) { fill(s, test.members, test.size, 'a') })
		clock.Add(10)
		want := map[string][]byte{}
		b.write(t, func(s datatype.Space) {
			for _, key := range []string{"hash", "list", "set", "zset", "stream", "string", "late"} {
				dump, _ := s.Dump(nil, []byte(key), func(int) bool { return true })
				want[key] = dump[:len(dump)-10]
			}
		})
		var tx store.Tx
		if err := b.store.Namespace(namespace).BeginSnapshot(&tx); err != nil {
			t.Fatal(err)
		}
		b.write(t, func(s datatype.Space) { fill(s, test.members+1, test.size, 'b') })
		b.write(t, func(s datatype.Space) { s.DeleteKey([]byte("list")) })
		b.write(t, func(s datatype.Space) { s.Tx.FlushAll() })
		b.write(t, func(s datatype.Space) { fill(s, 2, 3, 'c') })
		b.sweep(t)
		if n := tx.SnapshotCounters(0); n.Keys != 8 || n.Expires != 2 {
			t.Errorf("there were %+v", n)
		}
		s := datatype.Space{Tx: &tx, DB: tx.DB(0), Buf: new(datatype.Buffers)}
		seen := 0
		for key, row := range tx.SnapshotKeys(s.DB) {
			if late := string(key) == "late"; late != (row.ExpireMS == 2_000_000) {
				t.Errorf("%s runs out at %d", key, row.ExpireMS)
			}
			var got []byte
			s.EncodeRDBValue(key, func(form byte, part []byte) bool {
				if got == nil {
					got = []byte{form}
				}
				got = append(got, part...)
				return true
			})
			if seen++; !bytes.Equal(got, want[string(key)]) {
				t.Errorf("%d members: %s has %d bytes, its dump has %d, and they differ", test.members, key, len(got), len(want[string(key)]))
			}
		}
		if seen != len(want) {
			t.Errorf("%d keys of %d", seen, len(want))
		}
		tx.End()
	}
}
