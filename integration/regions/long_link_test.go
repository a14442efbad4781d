package regions

import (
	"flag"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var roundTripFlag = flag.Duration("link.round-trip", 0, "run TestLongLink with only this round trip between the regions")

// checkStatus allows for groups of one node.
const checkStatus = "status --check --ignore min_insync_low"

// layouts has a cluster of each kind, with one metadata node and with three.
var layouts = map[string]cluster.Shape{
	"one server":    {Groups: []int{1}, Servers: true},
	"three servers": {Groups: []int{3}, Metas: 3, Servers: true},
	"small":         {Groups: []int{2}},
	"two groups":    {Groups: []int{2, 2}, Metas: 3},
}

// TestLongLink runs the manual's drill. No command is repeated, and no step may cost an election or a failover.
func TestLongLink(t *testing.T) {
	roundTrips := []time.Duration{280 * time.Millisecond, 400 * time.Millisecond}
	if *roundTripFlag > 0 {
		roundTrips = []time.Duration{*roundTripFlag}
	}
	shapes := maps.Clone(layouts)
	// The manual's first server has shorter timeouts, because it expects to stay alone.
	shapes["first server"] = cluster.Shape{Groups: []int{1}, Servers: true, Prepare: (*cluster.Process).Undeclare}
	for layout, shape := range shapes {
		for _, roundTrip := range roundTrips {
			t.Run(fmt.Sprint(layout, " ", roundTrip), func(t *testing.T) {
				simulation.Run(t, func(t *testing.T) { drillOverLongLink(t, shape, roundTrip) })
			})
		}
	}
}

func drillOverLongLink(t *testing.T, shape cluster.Shape, roundTrip time.Duration) {
	regions := cluster.StartEast(t, shape)
	regions.Delay(roundTrip)
	regions.West.Start()
	regions.West.WaitReady()
	b := &promotionBed{Regions: regions}
	b.createTenants()
	east, west := b.East.Metas[0], b.West.Metas[0]
	west.AwaitOutput("", strings.Fields(checkStatus)...)
	for group := range b.Groups {
		b.requireWrites(b.West, group, "first") // The standby hands these sessions off.
	}

	switchBed{regions, t}.switchThereAndBack()
	for _, line := range []string{"failed to contact quorum", "Election timeout reached", "the switchover was aborted"} {
		if count := b.countLines(append(b.East.All(), b.West.All()...), line); count > 0 {
			t.Errorf("the nodes have logged %q %d times", line, count)
		}
	}

	b.East.Kill()
	b.run(west, "region promote --dry-run", 0)
	b.run(west, promoteCommand, 0, "all groups take writes")
	b.East.Start()
	for group := range b.Groups {
		b.requireWrites(b.West, group, "first")
	}
	b.East.WaitReady()
	east.AwaitOutput("", strings.Fields(checkStatus)...)
	if count := b.countLines(b.East.Data(), "a full sync is needed"); count > len(b.East.Data())-len(b.Groups) {
		t.Error("the east took writes after its restart, and needed a full sync")
	}
	b.run(east, "region switch east", 0)
	for group := range b.Groups {
		b.requireWrites(b.East, group, "first")
	}
	time.Sleep(time.Second + 2*roundTrip) // Nodes report to the new leader once a second. Until then, status calls their state unknown.
	b.run(east, checkStatus, 0)
	b.run(west, checkStatus, 0)
}

// switchThereAndBack switches twice, while clients write through both regions.
func (b switchBed) switchThereAndBack() {
	var stops []func() time.Duration
	for i, g := range b.Groups {
		stops = append(stops, b.countUp(b.East.Groups[i][0], g.ID, "async"), b.countUp(b.West.Groups[i][0], g.ID, "replicated"))
	}
	for _, target := range []*cluster.Region{b.West, b.East} {
		began := time.Now()
		mustSwitch(b.Metas[0], target.Name)
		b.t.Logf("the switch to the %s took %v", target.Name, time.Since(began))
		b.requireActive(target)
	}
	for _, stop := range stops {
		b.t.Logf("a writer's longest pause: %v", stop())
	}
}

// The link breaks while each region has one vote.
func TestDistantLeaseEnds(t *testing.T) {
	sizetest.LongOnly(t)
	simulatePromotion(t, "cut", layouts["one server"], func(b *promotionBed) {
		cut := make(chan struct{})
		b.at(switchMoments["transfer"], func() {
			b.Cut()
			close(cut)
		})
		b.run(b.Metas[0], "region switch west --no-wait", 0)
		<-cut
		time.Sleep(4 * time.Second)
		if b.countLines(b.East.Metas, "failed to contact quorum") == 0 {
			b.T.Error("the leader hasn't stepped down")
		}
	})
}

// A request reaches a node of the other region as soon as the link is back, while the shared connection is still in a backoff.
func TestRequestsReachADistantNode(t *testing.T) {
	sizetest.LongOnly(t)
	simulatePromotion(t, "400ms", layouts["small"], func(b *promotionBed) {
		b.Delay(400 * time.Millisecond)
		node := b.West.Data()[0]
		link := b.Metas[0].LinkTo(node)
		show := "lost show " + cluster.FlagValue(node.Args, "--node-id")
		link.Set(machinetest.Fails)
		time.Sleep(time.Second)
		b.run(b.Metas[0], show, 1)
		link.Set(machinetest.Works)
		b.run(b.Metas[0], show, 0)
	})
}
