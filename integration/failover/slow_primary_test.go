package failover

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// inBackground runs f until stop is called, which waits for it.
func inBackground(t *testing.T, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// delayFsyncs makes each fsync of a node take up to the given time.
func delayFsyncs(t *testing.T, p *cluster.Process, delay time.Duration) (repair func()) {
	syncs := &p.Computer.Disk.Syncs
	return inBackground(t, func(ctx context.Context) {
		for ctx.Err() == nil {
			syncs.Set(machinetest.Hangs)
			retry.Sleep(ctx, delay)
			syncs.Set(machinetest.Works)
			time.Sleep(time.Microsecond) // Less than an fsync takes, so the next one waits again.
		}
	})
}

func replicasOf(g *cluster.Group, primary *cluster.Process) []*cluster.Process {
	return slices.DeleteFunc(slices.Clone(g.Nodes), func(p *cluster.Process) bool { return p == primary })
}

// slowPrimaryCases are the ways in which a primary with slow fsyncs loses its role while the network works.
var slowPrimaryCases = []struct {
	name   string
	fsync  time.Duration
	before func(primary *cluster.Process, replicas []*cluster.Process)
	during func(meta, primary *cluster.Process, replicas []*cluster.Process)
}{
	{name: "20s", fsync: 20 * time.Second},
	{name: "4s", fsync: 4 * time.Second},
	{name: "forever", fsync: time.Hour},
	{name: "distant replicas", fsync: 20 * time.Second, before: func(primary *cluster.Process, replicas []*cluster.Process) {
		for _, p := range replicas {
			p.LinkTo(primary).Set(machinetest.Slow)
		}
	}},
	{name: "drain", fsync: 20 * time.Second, during: func(meta, primary *cluster.Process, _ []*cluster.Process) {
		_, _, _ = meta.CLI("node", "drain", voterID(primary)) // It may give up before the failover.
	}},
	{name: "switchover", fsync: 20 * time.Second, during: func(meta, _ *cluster.Process, replicas []*cluster.Process) {
		_, _, _ = meta.CLI("group", "set-primary", voterID(replicas[0])) // The primary can't promise in time.
	}},
	{
		name: "returning replica", fsync: 20 * time.Second,
		before: func(_ *cluster.Process, replicas []*cluster.Process) {
			replicas[1].Kill()
			time.Sleep(5 * time.Second) // It leaves the in-sync set.
		},
		during: func(_, _ *cluster.Process, replicas []*cluster.Process) { replicas[1].Start() },
	},
}

// The primary stops acknowledging before its replicas stop following it, so not even an `async` write is lost.
func TestSlowPrimaryLosesNoWrite(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	shapes := map[string]cluster.Shape{"separate": {Groups: []int{3}}, "servers": {Groups: []int{3}, Metas: 3, Servers: true}}
	for layout, shape := range shapes {
		for _, c := range slowPrimaryCases {
			if shape.Servers && c.before != nil { // These would leave the metadata service without a working majority.
				continue
			}
			t.Run(layout+","+c.name, func(t *testing.T) {
				cluster.LongOnlyExcept(t, "separate,20s")
				simulation.Run(t, func(t *testing.T) {
					g := cluster.Start(t, shape).Groups[0]
					token := g.CreateNamespace("shop")
					primary := g.Primary()
					replicas := replicasOf(g, primary)
					if shape.Servers {
						g.Meta = replicas[0]
					}
					if c.before != nil {
						c.before(primary, replicas)
					}
					stopWriting := addMembers(t, primary, token)
					repair := delayFsyncs(t, primary, c.fsync)
					defer repair()
					time.Sleep(time.Second)
					if c.during != nil {
						c.during(g.Meta, primary, replicas)
					}
					g.Await("having another primary", func(s adminapi.GroupStatus) bool { return s.Primary != voterID(primary) })
					time.Sleep(3 * time.Second) // The former primary's lease ends.
					if got, _ := primary.Probe(t.Context(), "/readyz/primary"); got == "ok" {
						t.Error("the former primary still tells load balancers that it is ready")
					}
					time.Sleep(2 * time.Second)
					requireMembers(t, g.Primary(), token, stopWriting())
				})
			})
		}
	}
}

// addMembers adds numbers to a set on a node. stop returns those that were acknowledged.
func addMembers(t *testing.T, p *cluster.Process, token string) (stop func() []string) {
	var acknowledged []string
	client := p.Redis(token)
	end := inBackground(t, func(ctx context.Context) {
		for number := 0; retry.Sleep(ctx, 50*time.Millisecond); number++ {
			if client.SAdd(ctx, "members", number).Err() == nil {
				acknowledged = append(acknowledged, strconv.Itoa(number))
			}
		}
	})
	return func() []string {
		end()
		return acknowledged
	}
}

func requireMembers(t *testing.T, p *cluster.Process, token string, want []string) {
	t.Helper()
	kept, err := p.Redis(token).SMembersMap(t.Context(), "members").Result()
	cluster.Must(t, err)
	lost := slices.DeleteFunc(slices.Clone(want), func(member string) bool {
		_, found := kept[member]
		return found
	})
	if len(lost) > 0 || len(want) == 0 {
		t.Errorf("%d of %d acknowledged writes are lost: %v", len(lost), len(want), lost)
	}
}
