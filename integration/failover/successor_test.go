package failover

import (
	"context"
	"crypto/rand"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// crawls are the ways in which a replica stays in sync, but can't take over within the pause of a switchover.
var crawls = map[string]func(t *testing.T, g *cluster.Group, primary, replica *cluster.Process) (repair func()){
	"slow fsyncs": func(_ *testing.T, _ *cluster.Group, _, replica *cluster.Process) func() {
		replica.Computer.Disk.Syncs.Set(machinetest.Slow)
		return func() { replica.Computer.Disk.Syncs.Set(machinetest.Works) }
	},
	"narrow link": func(t *testing.T, g *cluster.Group, primary, replica *cluster.Process) func() {
		client := primary.Redis(g.CreateNamespace("bulk"))
		replica.LinkTo(primary).Set(machinetest.Slow)
		stop := inBackground(t, func(ctx context.Context) {
			value := make([]byte, 100_000)
			for range retry.Ticks(ctx, 250*time.Millisecond) {
				rand.Read(value)
				client.Set(ctx, "bulk", value, 0)
			}
		})
		return func() {
			stop()
			replica.LinkTo(primary).Set(machinetest.Works)
		}
	},
}

// switchoverCauses make Atoll choose a successor.
var switchoverCauses = map[string]func(meta, primary *cluster.Process){
	"full disk": func(_, primary *cluster.Process) { primary.Computer.Disk.SetFreeBytes(100 << 20) },
	"drain":     func(meta, primary *cluster.Process) { _, _, _ = meta.CLI("node", "drain", voterID(primary)) },
	"shutdown":  func(_, primary *cluster.Process) { primary.Signal(syscall.SIGTERM) },
	"promote":   func(meta, _ *cluster.Process) { _, _, _ = meta.CLI("group", "set-primary") },
}

// runWithCrawler runs body in a group whose first replica crawls, and can't leave the in-sync set.
func runWithCrawler(t *testing.T, size int, crawl string, body func(g *cluster.Group, primary *cluster.Process, repair func())) {
	simulation.Run(t, func(t *testing.T) {
		g := cluster.Start(t, cluster.Shape{Groups: []int{size}}).Groups[0]
		g.Update(adminapi.UpdateGroup{MinInSync: uint32(size)})
		primary := g.Primary()
		repair := crawls[crawl](t, g, primary, replicasOf(g, primary)[0])
		defer repair()
		time.Sleep(6 * time.Second)
		body(g, primary, repair)
	})
}

func TestSwitchoverPassesOverACrawlingReplica(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for crawl := range crawls {
		for name, cause := range switchoverCauses {
			t.Run(crawl+","+name, func(t *testing.T) {
				cluster.LongOnlyExcept(t, "slow_fsyncs,full_disk")
				runWithCrawler(t, 3, crawl, func(g *cluster.Group, primary *cluster.Process, _ func()) {
					cause(g.Meta, primary)
					healthy := voterID(replicasOf(g, primary)[1])
					g.Await("led by "+healthy, func(s adminapi.GroupStatus) bool { return s.Primary == healthy })
					if strings.Contains(g.Meta.Log(), "the switchover was aborted") {
						g.T.Error("a switchover was aborted")
					}
				})
			})
		}
	}
}

func TestSwitchoverWaitsForACurrentSuccessor(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for _, name := range []string{"slow fsyncs,full disk", "slow fsyncs,drain", "narrow link,drain", "slow fsyncs,promote", "narrow link,promote"} {
		crawl, cause, _ := strings.Cut(name, ",")
		t.Run(name, func(t *testing.T) {
			runWithCrawler(t, 2, crawl, func(g *cluster.Group, primary *cluster.Process, repair func()) {
				switchoverCauses[cause](g.Meta, primary)
				time.Sleep(20 * time.Second)
				if strings.Contains(primary.Log(), "fenced an epoch") {
					g.T.Error("the primary was stopped for a successor that crawls")
				}
				repair()
				if cause != "full disk" { // The command has given up.
					time.Sleep(20 * time.Second)
					if g.Primary() == primary {
						switchoverCauses[cause](g.Meta, primary)
					}
				}
				g.Await("having another primary", func(s adminapi.GroupStatus) bool { return s.Primary != voterID(primary) })
			})
		})
	}
}
