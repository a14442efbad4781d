package replication

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// All members lose power at once, and each disk keeps a different part of its unsynced data. For a long run:
//
//	go test ./datanode/replication -run TestGroupPowerCuts -group.cuts 10000 -timeout 0
var groupCuts = flag.Int("group.cuts", 6, "cuts of the whole group's power in TestGroupPowerCuts")

// Every write that was acknowledged as durable survives each power cut, and no value appears that was never written.
func TestGroupPowerCuts(t *testing.T) {
	for seed, left := seedtest.Seed(t), *groupCuts; left > 0 && !t.Failed(); seed, left = seed+1, left-cutsOfGroup {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inParallel(t, func(t *testing.T) { cutGroup(t, rand.New(rand.NewPCG(seed, 1)), min(left, cutsOfGroup)) })
		})
	}
}

// After a power cut, the only node of a group needs a new epoch before it applies the end of its log. Until then it must not
// answer reads, which would miss acknowledged writes.
func TestOnlyMemberLoadsUntilItLeads(t *testing.T) {
	for _, restored := range []bool{false, true} {
		t.Run(fmt.Sprint("metadata restored=", restored), func(t *testing.T) {
			inParallel(t, func(t *testing.T) { checkLoadsUntilItLeads(t, restored) })
		})
	}
}

func checkLoadsUntilItLeads(t *testing.T, metadataRestored bool) {
	c, nodes := newGroupOn(t, func() vfs.FS { return vfs.NewCrashableMem() }, "a")
	n := nodes[0]
	index, err := n.write("k", "acknowledged", store.Durable)
	must(t, err)
	disk := n.fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	c.down(n)
	n.fs, n.boot = disk, "second"
	waiting := reasonNoPrimary
	if metadataRestored { // A restore drops the group's record, which makes it a legacy group.
		c.change(func() { c.group.Record, c.group.ModifiedRevision = nil, c.revision })
		c.noEpochs.Store(true)
		waiting = "asking for a new epoch"
	}
	n.start()
	if metadataRestored {
		n.installView()
	}
	eventually(t, "the node to wait for a new epoch", func() bool { return n.member.Status().Note == waiting })
	if applied := n.member.Store().Applied().Index; applied >= index {
		t.Fatalf("entry %d is already applied, so the test shows nothing", index)
	}
	if n.member.BlockedReason() == nil {
		t.Error("the node serves its data without an acknowledged write")
	}

	if metadataRestored {
		c.noEpochs.Store(false)
	} else {
		c.register(n)
		c.failover(nil, n)
	}
	eventually(t, "the node to serve", func() bool { return n.member.BlockedReason() == nil })
	if got, err := n.read("k", store.Durable); got != "acknowledged" {
		t.Errorf("k is %q, %v", got, err)
	}
}

const (
	cutsOfGroup = 100 // After this many cuts the test starts a new group, to keep the log short.
	countedKeys = 6
)

func cutGroup(t *testing.T, rng *rand.Rand, cuts int) {
	c, nodes := newGroupOn(t, func() vfs.FS { return vfs.NewCrashableMem() }, "a", "b", "c")
	leads, boot := nodes[0], 0
	var counts [countedKeys]counted
	for cut := range cuts {
		stop, writing := make(chan struct{}), sync.WaitGroup{}
		begun := make(chan struct{}, 100)
		for k := range counts {
			writing.Go(func() { counts[k].write(leads, k, begun, stop) })
		}
		for range rng.IntN(100) { // The power fails after this many writes, while others are in flight.
			<-begun
		}
		var must [countedKeys]int64
		for k := range counts {
			must[k] = counts[k].acknowledged.Load()
		}
		disks := make([]*vfs.MemFS, len(nodes))
		for i, n := range nodes {
			disks[i] = n.fs.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(101), RNG: rng})
		}
		close(stop)
		boot++
		for _, n := range nodes {
			c.down(n)
		}
		writing.Wait()
		for i, n := range nodes {
			n.fs, n.boot = disks[i], strconv.Itoa(boot)
			c.up(n)
		}
		leads = c.failover(leads, nodes...)
		for k := range counts {
			text, err := leads.read(counts[k].key(k), store.Durable)
			got, _ := strconv.ParseInt(text, 10, 64)
			if err != nil || got < must[k] || got > counts[k].tried.Load() {
				t.Errorf("cut %d: %s is %q, %v: %d was acknowledged, and %d written", cut, counts[k].key(k), text, err, must[k], counts[k].tried.Load())
			}
			counts[k].acknowledged.Store(got) // The old processes briefly kept acknowledging writes on the discarded disks.
		}
		if t.Failed() {
			return
		}
		eventually(t, "all to be in sync", func() bool { return c.inSync(nodes...) })
	}
}

// counted tracks a key to which increasing numbers are written.
type counted struct{ tried, acknowledged atomic.Int64 }

func (*counted) key(k int) string { return fmt.Sprint("count", k) }

func (w *counted) write(n *node, k int, begun chan<- struct{}, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case begun <- struct{}{}:
		}
		next := w.tried.Add(1)
		if _, err := n.write(w.key(k), strconv.FormatInt(next, 10), store.Durable); err != nil {
			return // The node is stopping.
		}
		w.acknowledged.Store(next)
	}
}
