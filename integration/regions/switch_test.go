package regions

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func simulateSwitch(t *testing.T, name string, shape cluster.Shape, body func(switchBed)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) { body(startSwitchBed(t, shape)) })
	})
}

func TestSwitchUnderWrites(t *testing.T) {
	switches := sizetest.Pick(t, 2, 20)
	simulateSwitch(t, "two-groups", cluster.Shape{Groups: []int{2, 2}, Metas: 3}, func(b switchBed) { b.switchUnderWrites(switches) })
	simulateSwitch(t, "one-server", cluster.Shape{Groups: []int{1}, Servers: true}, func(b switchBed) { b.switchUnderWrites(2) })
	simulateSwitch(t, "failover-off", cluster.Shape{Groups: []int{3}, Metas: 3, Servers: true}, func(b switchBed) {
		b.Metas[0].DisableFailover()
		b.Metas[0].MustCLI("group", "create") // It stays vacant.
		b.switchUnderWrites(2)
	})
}

func (b switchBed) switchUnderWrites(switches int) {
	var stops []func() time.Duration
	for i, g := range b.Groups {
		stops = append(stops, b.countUp(b.East.Groups[i][0], g.ID, "async"), b.countUp(b.West.Groups[i][0], g.ID, "replicated"))
	}
	syncs := b.fullSyncCounts()
	for i := range switches {
		target := []*cluster.Region{b.West, b.East}[i%2]
		began := time.Now()
		stdout, stderr, err := b.Metas[0].CLI("region", "switch", target.Name)
		b.t.Logf("switch %d took %v:\n%s%s", i+1, time.Since(began), stderr, stdout)
		cluster.Must(b.t, err)
		if warned := strings.Contains(stderr, "second cluster"); warned != (target == b.West) {
			b.t.Error("exactly a switch away from the founders must warn of bootstrap-expect")
		}
		b.requireActive(target)
	}
	for _, stop := range stops {
		pause := stop()
		b.t.Logf("a writer's longest pause: %v", pause)
		if pause >= 2*time.Second {
			b.t.Error("the pause is too long")
		}
	}
	if after := b.fullSyncCounts(); !slices.Equal(syncs, after) {
		b.t.Errorf("the numbers of full syncs went from %v to %v", syncs, after)
	}
}

// switchMoments has the line that the metadata leader logs at each step.
var switchMoments = map[string]string{
	"in-sync":   "too few current nodes",
	"primaries": "is changing its primary",
	"voters":    "are becoming the voters",
	"add-voter": "making a metadata node a voter",
	"transfer":  "transferring the leadership to another region",
	"demote":    "making a metadata node a non-voter",
	"finish":    "is leaving the in-sync sets",
}

// switchFaults interrupt a switch to west.
var switchFaults = map[string]func(b switchBed, leader *cluster.Process){
	"leader-killed": func(_ switchBed, leader *cluster.Process) { leader.Kill() },
	"link-cut": func(b switchBed, _ *cluster.Process) {
		b.Cut()
		time.Sleep(6 * time.Second)
		b.Heal()
	},
	"target-data-killed": func(b switchBed, _ *cluster.Process) { // A primary in west fails over to east.
		for _, p := range b.West.Data() {
			p.Kill()
		}
		time.Sleep(6 * time.Second)
		b.West.Start()
	},
	"target-rebooted": func(b switchBed, _ *cluster.Process) {
		b.West.Groups[0][0].CutPower()
		time.Sleep(5 * time.Second)
		b.West.Start()
	},
}

func TestSwitchContinuesAfterAFault(t *testing.T) {
	for fault, inject := range switchFaults {
		for moment, line := range switchMoments {
			simulateSwitch(t, fault+","+moment, cluster.Shape{Groups: []int{2}, Metas: 3}, func(b switchBed) {
				stop := b.countUp(b.East.Groups[0][0], 1, "replicated")
				mustSwitch(b.Metas[0], "west", "--no-wait")
				inject(b, b.awaitLine(line))
				admin := b.West.Metas[slices.IndexFunc(b.West.Metas, (*cluster.Process).Running)].Admin()
				cluster.WaitFor(b.t, func() bool {
					list, _ := admin.Regions(b.t.Context())
					return list.Active == "west"
				})
				b.West.Start()
				b.West.WaitReady()
				b.requireActive(b.West)
				stop()
			})
		}
	}
}

func TestSwitchIsAborted(t *testing.T) {
	for _, moment := range []string{"in-sync", "primaries", "voters", "add-voter", "transfer"} {
		simulateSwitch(t, moment, cluster.Shape{Groups: []int{2}, Metas: 3}, func(b switchBed) {
			stop := b.countUp(b.East.Groups[0][0], 1, "async")
			mustSwitch(b.Metas[0], "west", "--no-wait")
			mustSwitch(b.awaitLine(switchMoments[moment]), "west", "--abort")
			b.requireActive(b.East)
			stop()
		})
	}
}

func TestSwitchIsStuckWithoutTheLink(t *testing.T) {
	sizetest.LongOnly(t)
	simulation.Run(t, func(t *testing.T) {
		b := startSwitchBed(t, cluster.Shape{Groups: []int{1, 1}})
		meta := b.Metas[0]
		stop := b.countUp(b.East.Groups[0][0], 1, "replicated")
		mustSwitch(meta, "west", "--no-wait")
		b.Cut()
		meta.MustCLI("ns", "move", "replicated1", "--to", "2", "--no-wait")
		owner := func() uint32 {
			n, err := meta.Admin().Namespace(t.Context(), "replicated1")
			cluster.Must(t, err)
			return n.Group
		}
		b.requireRefusal("the switch to region west has not ended", "east")
		b.requireRefusal("still in progress: group 1 has too few current nodes", "west")
		if owner() != 1 {
			t.Error("a move began during the switch")
		}
		mustSwitch(meta, "west", "--abort")
		b.requireActive(b.East)
		cluster.WaitFor(t, func() bool { return owner() == 2 })
		stop()
	})
}

func TestSwitchRefusals(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		b := startSwitchBed(t, cluster.Shape{Groups: []int{2}, Metas: 3})
		b.requireRefusal(`region "north" was not found`, "north")
		b.requireRefusal("no switch is in progress", "east", "--abort")
		mustSwitch(b.Metas[0], "east")

		b.West.Metas[0].Kill()
		mustSwitch(b.Metas[0], "west", "--dry-run")
		b.West.Metas[1].Kill()
		b.requireRefusal("too few current metadata nodes", "west")
		b.West.Start()
		b.West.WaitReady()

		b.West.Groups[0][1].Kill()
		b.requireRefusal("node west-data-2 doesn't answer", "west")

		north := b.DeclareRegion("north", cluster.Shape{Groups: []int{2}})
		for _, p := range north.Data() {
			p.Start()
			p.WaitProbe("/readyz", "ok")
		}
		b.requireRefusal("region north has no metadata node", "north")
		b.requireActive(b.East)

		north.Start()
		north.WaitReady()
		b.West.Kill() // A third region holds nothing back.
		mustSwitch(b.Metas[0], "north")
	})
}

func TestNonVoterCatchesUpAfterAnOutage(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		b := startSwitchBed(t, cluster.Shape{Groups: []int{1}})
		standby := b.West.Metas[0]
		// A backoff of ten seconds can't end just in time after both outages.
		for name, outage := range map[string]time.Duration{"first": 60 * time.Second, "second": 66 * time.Second} {
			b.Cut()
			time.Sleep(outage)
			_, err := b.Metas[0].Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: name})
			cluster.Must(t, err)
			b.Heal()
			healed := time.Now()
			standby.RetryUntil("current", func(ctx context.Context) error {
				_, err := standby.Admin().Namespace(ctx, name)
				return err
			})
			if took := time.Since(healed); took > 3*time.Second {
				t.Errorf("after an outage of %v, the non-voter took %v", outage, took)
			}
		}
	})
}

// All metadata nodes are in each node's list, and only those of east have bootstrap-expect.
func TestRebuiltRegionFoundsNoSecondCluster(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "server", 2, 0)
		west := d.Metas[0] // It has the lowest id.
		west.SetFlag("--bootstrap-expect", "0")
		west.Args = append(west.Args, "--region", "west")
		east := d.Metas[1]
		east.SetFlag("--bootstrap-expect", "1")
		east.Args = append(east.Args, "--region", "east")
		d.StartAll()
		token := east.CreateNamespace("shop")
		cluster.Must(t, east.Redis(token).Set(t.Context(), "key", "value", 0).Err())
		begun, err := east.Admin().SwitchRegion(t.Context(), "west")
		if err != nil || begun.Active != "east" || len(begun.Warnings) > 0 {
			t.Fatalf("the switch began with %+v, %v", begun, err)
		}
		mustSwitch(west, "west")

		east.Kill()
		east.Wipe()
		d.StartAll()
		cluster.Must(t, east.Redis(token).Get(t.Context(), "key").Err())
		mustSwitch(east, "east")
	})
}
