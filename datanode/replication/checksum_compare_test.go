package replication

import (
	"bytes"
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// compareAll compares all rows of the primary a with those of its replica b, and returns how many ranges differ.
func compareAll(t *testing.T, a, b *node) (differing int) {
	t.Helper()
	c := &comparer{m: a.member, size: 10_000}
	for ranges := 1; ; {
		done, _ := b.member.differences.counts()
		last := a.member.source.comparing.Load()
		eventually(t, "a moment between two entries", func() bool {
			c.compareNextRange(t.Context())
			now := a.member.source.comparing.Load()
			return now != nil && now != last
		})
		eventually(t, "the range to be compared", func() bool {
			now, _ := b.member.differences.counts()
			return now > done || a.allCompared() && !a.member.source.comparing.Load().sent.Load()
		})
		if now, _ := b.member.differences.counts(); now == done {
			continue // The replica was already past the comparison's index.
		}
		if c.from == nil {
			if ranges < 3 {
				t.Fatalf("only %d ranges", ranges)
			}
			_, differing = b.member.differences.counts()
			return differing
		}
		ranges++
	}
}

// allCompared reports whether every follower is done with the latest comparison.
func (n *node) allCompared() bool {
	o := n.member.source
	o.mu.Lock()
	defer o.mu.Unlock()
	for k := range o.followers {
		if k.compared.Load() != o.comparing.Load() {
			return false
		}
	}
	return true
}

// The comparison finds no difference between a primary and its replica, even while clients write.
func TestComparison(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		a.put(100, 600)
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := 0; ctx.Err() == nil; i = (i + 10) % 600 {
				a.put(i, i+10)
				time.Sleep(time.Millisecond)
			}
		})
		defer writer.Wait()
		defer stop()
		if n := compareAll(t, a, b); n != 0 || b.member.Divergence() != "" {
			t.Errorf("%d ranges differ: %s", n, b.member.Divergence())
		}
	})
}

// The comparison detects a value that changed on its way to the replica despite valid record checksums. The replica reports
// the difference until the rows are equal again.
func TestDifferenceIsFound(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		a.put(100, 300)
		eventually(t, "the replica", func() bool { return b.equal(a) })
		if n := compareAll(t, a, b); n != 0 {
			t.Fatalf("%d ranges differ", n)
		}
		c.mu.Lock()
		a.spoil = func(data []byte) { // data is the single record of a small write.
			at := bytes.LastIndex(data, []byte("0150"))
			if at < 0 {
				return
			}
			data[at] = '7'
			binary.LittleEndian.PutUint32(data[4:], replog.Checksum(data[wireHeader:]))
		}
		c.mu.Unlock()
		end := b.member.Store().Applied().Index
		a.put(150, 151)
		eventually(t, "the entry", func() bool { return b.member.Store().Applied().Index > end })
		c.mu.Lock()
		a.spoil = nil
		c.mu.Unlock()
		if n := compareAll(t, a, b); n != 1 || !strings.Contains(b.member.Divergence(), "namespace 1") {
			t.Fatalf("%d ranges differ: %q", n, b.member.Divergence())
		}
		a.put(150, 151)
		compareAll(t, a, b)
		if n := compareAll(t, a, b); n != 0 || b.member.Divergence() != "" {
			t.Errorf("%d ranges differ: %q", n, b.member.Divergence())
		}
		if s := b.member.Store(); s.Role() != store.Replica || s.FirstCorruption() != nil {
			t.Error("the replica is another than before")
		}
	})
}
