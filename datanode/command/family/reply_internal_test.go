package family

import (
	"bytes"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// TestRandomPicksWalkSeldom checks that random picks from a collection of n elements cost one pass per n picks.
func TestRandomPicksWalkSeldom(t *testing.T) {
	s, tx := storetest.Open(t), new(store.Tx)
	in := s.Enter()
	defer in.Leave()
	s.Namespace(1).Begin(tx, store.TxOptions{})
	defer tx.End()
	const n, count = 5000, 200_000
	walks, answered := 0, 0
	walk := func(visit func(name, value []byte) bool) {
		walks++
		for range n {
			if !visit([]byte("name"), []byte("value")) {
				return
			}
		}
	}
	c := &Ctx{Out: NewReply(0), Env: new(Env)}
	replyRandom(c, &dataCall{Space: datatype.Space{Tx: tx}}, randomOptions{count: -count, counted: true, with: true}, randomSource{n: n, walk: walk}, func([]byte) { answered++ })
	if answered != count || walks > count/n+1 {
		t.Errorf("%d answers, %d walks", answered, walks)
	}
}

// TestMgetStopsAtTheLimit: MGET must not read once the reply has overflowed. There is no transaction here, so a read would panic.
func TestMgetStopsAtTheLimit(t *testing.T) {
	c := &Ctx{Out: NewReply(1), Args: [][]byte{[]byte("MGET"), []byte("k")}}
	c.Out.Bulk([]byte("too long"))
	mgetCommand(c, new(dataCall))
	if !c.Out.Overflowed() || c.Out.Len() > 0 {
		t.Errorf("answered %q", c.Out.Bytes())
	}
}

// A large reply reserves little more memory than it needs, and allocates no more than it has reserved.
func TestLargeRepliesAskForLittleMore(t *testing.T) {
	for _, c := range []struct{ size, value int }{{33 << 20, 1 << 20}, {17 << 20, 100}} {
		testLargeReply(t, c.size, make([]byte, c.value))
	}
}

func testLargeReply(t *testing.T, size int, value []byte) {
	t.Helper()
	r, asked := NewReply(0), 0
	r.OnGrow(func() bool {
		asked = r.BufferBytes()
		return true
	})
	for r.Len() < size {
		r.Bulk(value)
		if got := cap(r.Bytes()); got > max(asked, replyRoom)+64<<10 {
			t.Fatalf("with %d bytes written, it has %d, and has asked for %d", r.Len(), got, asked)
		}
	}
	if asked > r.Len()+r.Len()/4 {
		t.Errorf("it asked for %d bytes to hold %d", asked, r.Len())
	}
}

// TestLargeRepliesUseMemoryAgain: a large reply reuses the buffer of an earlier one, and no two replies share a buffer.
func TestLargeRepliesUseMemoryAgain(t *testing.T) {
	value := bytes.Repeat([]byte("v"), 100)
	fill := func(r *Reply, n int) {
		r.Reset(replyRoom)
		r.Array(n)
		for range n {
			r.Bulk(value)
		}
	}
	for _, n := range []int{600, 1500} { // just below, and above, the size that needs no reservation
		r, other := NewReply(0), NewReply(0)
		fill(r, n)
		if allocs := testing.AllocsPerRun(100, func() { fill(r, n) }); allocs > 1 {
			t.Errorf("%d elements allocate %v times", n, allocs)
		}
		was := bytes.Clone(r.Bytes())
		fill(other, n)
		fill(other, n/2)
		if !bytes.Equal(r.Bytes(), was) {
			t.Errorf("another reply has written into that of %d elements", n)
		}
		r.Reset(replyRoom)
		if r.OK(); cap(r.Bytes()) > replyRoom {
			t.Errorf("a small reply holds %d bytes", cap(r.Bytes()))
		}
	}
}
