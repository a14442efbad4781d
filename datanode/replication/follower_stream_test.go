package replication

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// An entry that requires a newer view isn't applied before that view is installed (P1). The primary sends the view itself if
// the metadata service doesn't.
func TestPromiseP1ViewBeforeData(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		b.start()
		eventually(t, "the full sync", func() bool { return b.ready() && b.equal(a) })
		stop := make(chan struct{})
		var watch sync.WaitGroup
		watch.Go(func() { // The data must never be ahead of the view.
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				breathe(i)
				s := b.member.Store()
				in := s.Enter()
				if in == nil {
					continue
				}
				need := s.Applied().MinRevision
				if have := b.views.Current().Revision(); have < need {
					t.Errorf("shows data of revision %d with view %d", need, have)
				}
				in.Leave()
			}
		})
		for i := range 50 {
			c.change(func() {
				c.spaces = append(c.spaces, &atollpb.Namespace{Id: c.revision, Name: fmt.Sprint("n", i), State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
			}, a) // Only a gets the view, as if b had lost the metadata service.
			a.put(i, i+1)
		}
		eventually(t, "the entries", func() bool { return b.equal(a) })
		close(stop)
		watch.Wait()
		if got := b.views.Current().NamespaceCount(); got != 51 {
			t.Errorf("%d namespaces, want 51", got)
		}
	})
}

// A follower that has lost the metadata service gets newer views from the primary, even directly after an entry, and without
// a break of its stream.
func TestViewWithoutWrites(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		before := a.follows.Load()
		for i := range 5 {
			a.put(i, i+1)
			c.change(func() {
				c.spaces = append(c.spaces, &atollpb.Namespace{Id: c.revision, Name: fmt.Sprint("n", i), State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
			}, a)
			eventually(t, "the view", func() bool { return b.views.Current().Revision() == a.views.Current().Revision() })
		}
		eventually(t, "the entries", func() bool { return b.equal(a) })
		if n := a.follows.Load() - before; n != 0 {
			t.Errorf("%d streams broke", n)
		}
	})
}

// Decoding a record that spans many chunks allocates in proportion to its length, and doesn't copy it again for every chunk.
func TestDecodeLongRecord(t *testing.T) {
	e := &replog.Entry{Kind: replog.KindData, Epoch: 1, Index: 1, Payload: make([]byte, 16<<20)}
	rec := append(replog.AppendHeader(nil, e), e.Payload...)
	body := rec[replog.RecordHeader:]
	wire := appendWire(appendWire(appendWire(nil, body[:100]), body), body[:200])
	var u recordDecoder
	var sizes []int
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for len(wire) > 0 {
		n := min(len(wire), 64<<10)
		if err := u.feed(wire[:n], func(rec []byte) error {
			sizes = append(sizes, len(rec)-replog.RecordHeader)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		wire = wire[n:]
	}
	runtime.ReadMemStats(&after)
	if want := fmt.Sprint([]int{100, len(body), 200}); fmt.Sprint(sizes) != want {
		t.Errorf("records of %v bytes, want %s", sizes, want)
	}
	if got := after.TotalAlloc - before.TotalAlloc; got > 256<<20 {
		t.Errorf("%d MiB were allocated for a record of 16", got>>20)
	}
}
