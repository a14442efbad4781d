package datatype_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// A busy queue reads nothing from Pebble, although its older entries and its consumer's name are there.
func TestStreamQueueStaysInMemory(t *testing.T) {
	b := &bench{store: storetest.Open(t)}
	key, group, consumer := []byte("k"), []byte("g"), []byte("c")
	command := func(f func(*datatype.Stream, *datatype.Group)) {
		b.write(t, func(s datatype.Space) {
			st, _ := s.Stream(key)
			g, ok := st.Group(group)
			if !ok {
				st.Create()
				g = st.CreateGroup(group, datatype.StreamID{}, 0)
				g.CreateConsumer(consumer)
			}
			f(&st, g)
			g.Save()
			st.Save()
		})
	}
	job := func(seq uint64) {
		id := datatype.StreamID{MS: 1, Seq: seq}
		command(func(st *datatype.Stream, _ *datatype.Group) { st.Append(id, [][]byte{key, key}) })
		command(func(st *datatype.Stream, g *datatype.Group) {
			var next datatype.StreamID
			from, _ := g.Last.Next()
			st.Each(from, datatype.MaxStreamID, false, func(id datatype.StreamID, _ datatype.Fields) bool {
				next = id
				return false
			})
			if next != id || !st.HasAfter(g.Last) || st.HasAfter(id) {
				t.Fatalf("entry %v follows %v, want %v", next, g.Last, id)
			}
			c, _ := g.Consumer(consumer)
			g.AdvanceLastDelivered(id)
			g.RecordDelivery(id, c, nil, 1, 1)
		})
		command(func(_ *datatype.Stream, g *datatype.Group) {
			p, _ := g.PendingEntry(id)
			g.Acknowledge(id, p)
		})
	}
	blocks := func() int64 {
		m := b.store.Metrics().BlockCache
		return m.Hits + m.Misses
	}
	job(0)
	if _, err := b.store.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	job(1)
	const jobs = 100
	before := blocks()
	for seq := range uint64(jobs) {
		job(2 + seq)
	}
	if n := blocks() - before; n >= jobs/2 { // Background work reads a few blocks too.
		t.Errorf("%d jobs have read %d blocks", jobs, n)
	}
}
