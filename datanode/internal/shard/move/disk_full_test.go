package move

import (
	"context"
	"errors"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// fillDisk returns once the node's store has noticed that its disk is full.
func (n *testNode) fillDisk() {
	n.disk.FreeBytes.Store(testReserve / 3) // With more than half of it, small namespaces could still write.
	n.cluster.await("a full disk", n.store.DiskFull)
}

// The target must drop the rows that it has received, although its disk is full.
func TestTargetDiskFillsDuringCopy(t *testing.T) {
	runCluster(t, func(_ *testing.T, c *testCluster) {
		batches := 0
		c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
			if len(f.GetBatch()) > 4000 {
				if batches++; batches == 2 {
					c.nodes[2].fillDisk()
				}
			}
			return nil
		}
		c.open(0)
		c.wantAborted("the disk is full")
	})
}

// The source seals on a disk that has filled during the copy. If the attempt then fails, it also clears the seal, so that
// the tenant can read and delete.
func TestSourceDiskFullAtSeal(t *testing.T) {
	for name, atEnd := range map[string]error{"switched": nil, "aborted": errors.New("cut cable")} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, func(t *testing.T, c *testCluster) {
				source, sealed := c.nodes[1], make(chan bool, 1)
				c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
					if f.GetSync() && !source.store.DiskFull() {
						source.fillDisk()
						if err := source.put("refused", 1); !errors.Is(err, store.ErrDiskFull) {
							t.Errorf("a write on a full disk: %v", err)
						}
					}
					if isEnd(f) {
						sealed <- source.store.CopyState(acme).SealedBy != 0
						return atEnd
					}
					return nil
				}
				c.open(0)
				if c.awaitEnd(); len(sealed) == 0 || !<-sealed {
					t.Fatalf("the source has not sealed its copy: %v", c.record())
				}
				if atEnd != nil {
					c.await("the cleared seal", func() bool { return source.store.CopyState(acme).CheckWritable() == nil })
				}
				if owner := placement.Owner(c.record()); (owner == 2) != (atEnd == nil) || c.nodes[owner].keys() != 100 {
					t.Errorf("the owner has %d keys: %v", c.nodes[owner].keys(), c.record())
				}
			})
		})
	}
}
