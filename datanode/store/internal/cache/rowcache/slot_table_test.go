package rowcache

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cespare/xxhash/v2"
)

// The tags include those whose neighbours a carry between the tags of a word would match by mistake.
func TestWaysWithTag(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	choices := []uint16{0, 1, 3, 0x101, 0x7fff, 0x8001, 0xffff}
	var g group
	var tags [ways]uint16
	for range 10_000 {
		way, tag := rng.IntN(ways), choices[rng.IntN(len(choices))]
		g.setTag(way, tag)
		tags[way] = tag
		for _, tag := range choices {
			var want uint32
			for way := range tags {
				if tags[way] == tag {
					want |= 1 << way
				}
			}
			if got := g.waysWithTag(tag); got != want {
				t.Fatalf("tag %x in %x: %032b, want %032b", tag, tags, got, want)
			}
		}
	}
}

// A row that loses its slot costs a read from the disk at its next overwrite, so groups must rarely overflow before the
// slot table grows.
func TestGrowingCacheLosesFewRows(t *testing.T) {
	const slots, rows = 1 << 18, 1 << 18 * 3 / 4
	c := newTestCache(64<<20, slots*slotBytes)
	for i := range rows {
		key := fmt.Appendf(nil, "k%d", i)
		c.Update(xxhash.Sum64(key), key, []byte("v"), KeyRow)
	}
	lost := rows
	for i := range c.c.shards {
		lost -= int(c.c.shards[i].used)
	}
	if t.Logf("%d of %d rows are lost", lost, rows); lost > rows/1000 {
		t.Errorf("want at most %d", rows/1000)
	}
}
