package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const firstChild = 100

// openSplit opens an attempt to split the root shard. The children alternate between its own group and the other.
func (c *testCluster) openSplit(children int, bytesPerSecond uint64) {
	c.t.Helper()
	request := &atollpb.MoveRequest{BytesPerSecond: bytesPerSecond}
	for i, slots := range hashslot.All().Divide(children) {
		request.Children = append(request.Children,
			&atollpb.SplitChild{Shard: uint64(firstChild + i), FirstSlot: uint32(slots.First), LastSlot: uint32(slots.Last), Group: uint32(1 + i%2)})
	}
	if refused := c.change(func(p *atollpb.Placement, at placement.Moment) (_ *atollpb.Placement, err error) {
		if !placement.Moving(p) {
			if p, err = placement.Request(p, request, at); err != nil {
				return nil, err
			}
		}
		return placement.OpenAttempt(p, func(uint32) uint64 { return 1 }, at)
	}); refused != "" {
		c.t.Fatal(refused)
	}
}

func (c *testCluster) tenant() *tenant.Namespace { return c.nodes[1].views.Current().Namespace(acme) }

func (c *testCluster) awaitDrops() {
	c.t.Helper()
	c.await("the drops", func() bool {
		return !slices.ContainsFunc(c.tenant().AllShards(), func(s placement.Shard) bool { return len(s.Placement.Stale) > 0 })
	})
}

// wantSplit checks that the open attempt succeeds, and that the children's counters add up to the parent's.
func (c *testCluster) wantSplit() {
	c.t.Helper()
	c.awaitEnd()
	var sum store.Counters
	for _, s := range c.tenant().ActiveShards() {
		p := primary{store: c.nodes[s.Owner()].store}
		must(c.t, placement.Check(placement.Admission{Group: s.Owner(), Placement: s.Placement}, p.copyState(s.ID)))
		sum.Keys, sum.Bytes = sum.Keys+p.usage(s.ID).Keys, sum.Bytes+p.usage(s.ID).Bytes
	}
	if want := c.nodes[1].store.Usage(acme); !c.tenant().Sharded() || sum != want {
		c.t.Fatalf("the children have %+v of %+v: %v", sum, want, c.record())
	}
}

// wantNotSplit checks that the attempt ends in the given state, that the parent serves again, and that no child is left.
func (c *testCluster) wantNotSplit(state atollpb.MoveState, reason string) {
	c.t.Helper()
	c.awaitEnd()
	if r := c.record().Request; r.State != state || !strings.Contains(r.Error, reason) {
		c.t.Fatalf("want %v because of %q: %v", state, reason, r)
	}
	time.Sleep(2 * sealTimeout) // A target may still be handling a frame.
	c.awaitDrops()
	bubbletest.Wait()
	must(c.t, c.nodes[1].store.CopyState(acme).CheckWritable())
	if left := append(c.nodes[1].store.NamespacesWithData(), c.nodes[2].store.NamespacesWithData()...); !slices.Equal(left, []uint64{acme}) {
		c.t.Fatalf("the shards %v have rows", left)
	}
}

// atFrame calls fault once, for the nth frame of all streams for which at is true.
func (c *testCluster) atFrame(nth int32, at func(*atollpb.MoveFrame) bool, fault func(*testCluster) error) {
	var seen atomic.Int32
	c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
		if at(f) && seen.Add(1) == nth {
			return fault(c)
		}
		return nil
	}
}

func isHello(f *atollpb.MoveFrame) bool { return f.GetHello() != nil }
func isBatch(f *atollpb.MoveFrame) bool { return f.GetBatch() != nil }

func TestSplitUnderWrites(t *testing.T) {
	for _, children := range []int{2, placement.ChildrenMax} {
		runResumable(t, func(t *testing.T, c *testCluster) {
			c.atFrame(5, isBatch, func(c *testCluster) error { c.nodes[2].disconnect(); return errCut })
			began := time.Now()
			c.openSplit(children, 100<<10)
			for i := 0; c.record().Move != nil; i++ {
				_ = c.nodes[1].put(fmt.Sprint("during", i%150), i%50) // It is refused after the seal.
				time.Sleep(10 * time.Millisecond)
			}
			if c.wantSplit(); time.Since(began) < 3500*time.Millisecond { // On the fake clock.
				t.Errorf("400 KB at 100 KiB/s took %v", time.Since(began))
			}
			if time.Sleep(testGrace / 2); c.nodes[1].keys() != 250 || c.nodes[1].store.CopyState(acme).SealedBy == 0 {
				t.Error("the parent was dropped or unsealed during its grace period")
			}
			c.awaitDrops()
			if moves, strays, _ := c.nodes[1].worker.Load().Report(); c.nodes[1].keys() != 0 || len(moves)+len(strays) > 0 {
				t.Errorf("the parent has %d keys, and the report has %v and %v", c.nodes[1].keys(), moves, strays)
			}
		})
	}
}

// The fault hits the last of three children to reach a step, so the others may have completed it.
func TestSplitFaultAtEachStep(t *testing.T) {
	isSync := (*atollpb.MoveFrame).GetSync
	fail := func(*testCluster) error { return errors.New("cut cable") }
	stall := func(c *testCluster) error { c.awaitEnd(); return nil }
	restart := func(group int) func(*testCluster) error {
		return func(c *testCluster) error {
			c.nodes[group].restart()
			c.nodes[group].disconnect()
			return errCut
		}
	}
	fill := func(group int) func(*testCluster) error {
		return func(c *testCluster) error { c.nodes[group].fillDisk(); return nil }
	}
	for name, tt := range map[string]struct {
		at     func(*atollpb.MoveFrame) bool
		fault  func(*testCluster) error
		reason string
	}{
		"a target fails at hello":        {isHello, fail, "cut cable"},
		"a target fails at the end":      {isEnd, fail, "cut cable"},
		"a target stalls at hello":       {isHello, stall, "didn't answer within 5s"},
		"a target stalls at the end":     {isEnd, stall, "didn't finish within 5s"},
		"a target restarts at a batch":   {isBatch, restart(2), "has restarted"},
		"a target restarts at a sync":    {isSync, restart(2), "the primary of the target group"},
		"the source restarts at a batch": {isBatch, restart(1), ""},
		"the source restarts at a sync":  {isSync, restart(1), ""},
		"the source restarts at the end": {isEnd, restart(1), "being moved"},
		"a target's disk fills":          {isHello, fill(2), "the disk is full"},
		"the source's disk fills":        {isHello, fill(1), "the disk is full"},
		"the metadata service is down": {isEnd, func(c *testCluster) error {
			c.metadataDown.Store(true)
			time.AfterFunc(2*sealTimeout, func() { c.metadataDown.Store(false) })
			return nil
		}, "didn't finish within 5s"},
	} {
		t.Run(name, func(t *testing.T) {
			runResumable(t, func(t *testing.T, c *testCluster) {
				c.atFrame(3, tt.at, tt.fault)
				c.openSplit(3, 0)
				c.wantNotSplit(placement.Queued, tt.reason)
				for _, n := range c.nodes[1:] {
					n.disk.FreeBytes.Store(1 << 40)
					c.await("room on the disk", func() bool { return !n.store.DiskFull() })
				}
				must(t, c.nodes[1].put("after the abort", 1))
				c.openSplit(3, 0)
				c.wantSplit()
			})
		})
	}
}

// All children together get the window of one move.
func TestSplitWindowIsBounded(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		for i := range 1000 {
			must(t, c.nodes[1].put(fmt.Sprint("more", i), 4000))
		}
		c.dropAcks.Store(true)
		c.openSplit(placement.ChildrenMax, 0)
		time.Sleep(10 * time.Second)
		moves, _, _ := c.nodes[1].worker.Load().Report()
		if m := moves[0]; m.NamespaceId != acme || m.BytesCopied < windowBytesMax/2 || m.BytesCopied > windowBytesMax+512<<10 {
			t.Errorf("without acknowledgements, the source reports %v", m)
		}
		c.dropAcks.Store(false)
		c.nodes[1].disconnect()
		c.nodes[2].disconnect()
		c.wantSplit()
	})
}

func TestSplitChecksShares(t *testing.T) {
	const cache = atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LRU
	for name, tt := range map[string]struct {
		tagged      int // Keys in one slot, beside the 100 others.
		keys, bytes uint64
		eviction    atollpb.EvictionPolicy
		reason      string
	}{
		"room":                   {keys: 200, bytes: 1 << 20},
		"at the limit":           {tagged: 5, keys: 105, reason: "keys, but their share of the limit of 105"},
		"one tag":                {tagged: 100, bytes: 1 << 20, reason: "bytes, but their share"},
		"a full cache":           {tagged: 5, keys: 105, eviction: cache},
		"a cache with large tag": {tagged: 100, keys: 200, eviction: cache, reason: "keys, but their share"},
	} {
		t.Run(name, func(t *testing.T) {
			runResumable(t, func(t *testing.T, c *testCluster) {
				for i := range tt.tagged {
					must(t, c.nodes[1].put(fmt.Sprint("{tag}", i), 4000))
				}
				c.namespace.Eviction = tt.eviction
				c.namespace.Limits = &atollpb.Limits{Keys: &atollpb.Limit{Hard: tt.keys}, Bytes: &atollpb.Limit{Hard: tt.bytes}}
				if c.openSplit(4, 0); tt.reason == "" {
					c.wantSplit()
				} else if c.wantNotSplit(placement.Failed, tt.reason); c.nodes[1].store.CopyState(acme) != (placement.Copy{}) {
					t.Error("the parent has been sealed")
				}
			})
		})
	}
}

// An import that begins during the last round is found only in the log that follows the seal.
func TestSplitIsRefusedDuringImportOrRestore(t *testing.T) {
	for reason, begin := range map[string]func(*testCluster) error{
		"a restore": func(c *testCluster) error { c.restoring.Store(true); return nil },
		"an import": func(c *testCluster) error {
			var tx store.Tx
			c.nodes[1].store.Shard(acme).Begin(&tx, store.TxOptions{Exclusive: true})
			defer tx.End()
			tx.PutImport(store.Import{Name: "source"})
			return tx.Commit(store.Async)
		},
	} {
		for _, at := range []func(*atollpb.MoveFrame) bool{isHello, (*atollpb.MoveFrame).GetSync} {
			runResumable(t, func(_ *testing.T, c *testCluster) {
				c.atFrame(1, at, begin)
				c.openSplit(2, 0)
				c.wantNotSplit(placement.Failed, reason)
			})
		}
	}
}

// Metadata from before a split doesn't know the children. Their groups report them, and keep their rows.
func TestUnknownChildIsReported(t *testing.T) {
	runResumable(t, func(_ *testing.T, c *testCluster) {
		c.openSplit(2, 0)
		c.wantSplit()
		c.change(func(*atollpb.Placement, placement.Moment) (*atollpb.Placement, error) {
			c.namespace.Shards = nil
			return nil, nil
		})
		c.await("the report", func() bool {
			_, strays, _ := c.nodes[2].worker.Load().Report()
			return len(strays) == 1 && strays[0].Keys > 0 && strays[0].OriginNamespaceId == acme && strays[0].FirstSlot == hashslot.Count/2
		})
	})
}
