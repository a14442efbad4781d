package regions

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// diskFaults are the ways in which a disk stops its writes, while its node keeps running.
var diskFaults = map[string]func(*machinetest.Disk) []*machinetest.Part{
	"frozen":      func(d *machinetest.Disk) []*machinetest.Part { return []*machinetest.Part{&d.Writes, &d.Syncs} },
	"fsyncs hang": func(d *machinetest.Disk) []*machinetest.Part { return []*machinetest.Part{&d.Syncs} },
	"all hangs": func(d *machinetest.Disk) []*machinetest.Part {
		return []*machinetest.Part{&d.Reads, &d.Writes, &d.Syncs}
	},
}

func freeze(fault string, nodes ...*cluster.Process) (thaw func()) {
	set := func(manner machinetest.Manner) {
		for _, p := range nodes {
			for _, part := range diskFaults[fault](&p.Computer.Disk) {
				part.Set(manner)
			}
		}
	}
	cluster.Logf("the disks of %d nodes: %s", len(nodes), fault)
	set(machinetest.Hangs)
	return func() {
		cluster.Logf("thawing the disks")
		set(machinetest.Works)
	}
}

func TestFrozenRegion(t *testing.T) {
	for layout, shape := range layouts {
		for fault := range diskFaults {
			simulatePromotion(t, layout+" "+fault, shape, func(b *promotionBed) {
				east, west := b.East.Metas[0], b.West.Metas[0]
				thaw := freeze(fault, b.East.All()...)
				command := awaitAdvice(west, "disk_stalled", "no_metadata_leader")
				if fault != "all hangs" {
					command = awaitAdvice(east, "disk_stalled")
					b.run(east, command+" --dry-run", 0, "can't commit")
					b.run(east, command, 0, "all groups take writes")
				} else {
					b.run(west, command, 0, "all groups take writes")
				}
				for group := range b.Groups {
					b.await(b.West.Groups[group][0], b.tokens[group], "first", "GETSET", "k", "second")
				}

				time.Sleep(10 * time.Second) // The old region stops within this time, even without its disks.
				thaw()
				for group, nodes := range b.East.Groups {
					for _, p := range nodes {
						if old, _ := p.Do(b.T.Context(), b.tokens[group], "GETSET", "k", "second"); old == "first" {
							b.T.Errorf("%s has taken a write after the promotion", p.Computer.Name)
						}
						b.await(p, b.tokens[group], "second", "GET", "k")
					}
				}
				b.East.WaitReady()
				b.awaitOutput(west, "region switch east", "east    active")
				for group := range b.Groups {
					b.requireWrites(b.East, group, "second")
				}
			})
		}
	}
}

// A region that can commit is not promoted, however many of its disks hang.
func TestPartlyFrozenRegion(t *testing.T) {
	sizetest.LongOnly(t)
	simulatePromotion(t, "the leader", promotionLarge, func(b *promotionBed) {
		b.awaitOutput(b.Metas[0], "meta transfer meta-2", "")
		defer freeze("frozen", b.Metas[1])()
		b.run(b.West.Metas[0], promoteCommand, 1, "region east still answers")
		if count := b.countLines(b.West.All(), "fenced"); count > 0 {
			b.T.Error("a node was fenced")
		}
		time.Sleep(3 * time.Second) // The nodes report to the leader that was just elected.
		b.run(b.Metas[0], "status --check --ignore metadata_node_down", 0)
	})
	simulatePromotion(t, "one follower is asked", promotionLarge, func(b *promotionBed) {
		b.awaitOutput(b.Metas[0], "meta transfer meta-2", "")
		for _, p := range b.Metas[1:] {
			b.West.Metas[0].LinkTo(p).Set(machinetest.Hangs)
		}
		defer freeze("frozen", b.Metas[1])()
		b.run(b.West.Metas[0], promoteCommand, 1, "region east still answers")
	})
	simulatePromotion(t, "slow disks", promotionSmall, func(b *promotionBed) {
		b.Metas[0].Computer.Disk.Syncs.Set(machinetest.Slow)
		b.run(b.West.Metas[0], promoteCommand, 1, "region east still answers")
	})
	simulatePromotion(t, "a leader that only calls", promotionSmall, func(b *promotionBed) {
		for _, p := range b.East.All() {
			b.West.Metas[0].LinkTo(p).Set(machinetest.Hangs)
		}
		b.run(b.West.Metas[0], promoteCommand, 1, "is the metadata leader")
	})
	simulatePromotion(t, "the data nodes", promotionSmall, func(b *promotionBed) {
		west := b.West.Metas[0]
		thaw := freeze("frozen", b.East.Data()...)
		command := awaitAdvice(west, "disk_stalled")
		b.run(west, promoteCommand, 1, "region east still answers")
		b.run(west, command, 0)
		b.run(west, "group update 1 --min-insync 1 --wait 1s", 0)
		b.await(b.West.Data()[0], b.tokens[0], "first", "GETSET", "k", "second")
		thaw()
		for _, p := range b.East.Data() {
			b.await(p, b.tokens[0], "second", "GET", "k")
		}
	})
}

// The dry run is refused exactly if the promotion is, and for the same reason.
func TestDryRunAgreesWithPromotion(t *testing.T) {
	faults := map[string]func(...*cluster.Process) (repair func()){
		"full": func(nodes ...*cluster.Process) func() {
			setUsed := func(percent uint64) {
				for _, p := range nodes {
					p.Computer.Disk.SetUsedPercent(percent)
				}
			}
			setUsed(100)
			return func() { setUsed(0) }
		},
	}
	for fault := range diskFaults {
		faults[fault] = func(nodes ...*cluster.Process) func() { return freeze(fault, nodes...) }
	}
	for fault, apply := range faults {
		for _, c := range []struct {
			name, layout, victims string
			refused               bool
		}{
			{"the server", "one server", "west-meta-1", true},
			{"another server", "three servers", "west-meta-2", true},
			{"a data node", "small", "west-data-2", true},
			{"the coordinator", "two groups", "west-meta-1", true},
			{"a minority", "two groups", "west-meta-2", false},
			{"a majority", "two groups", "west-meta-2 west-meta-3", true},
		} {
			simulatePromotion(t, fmt.Sprint(c.name, " ", fault), layouts[c.layout], func(b *promotionBed) {
				west := b.West.Metas[0]
				b.East.Kill()
				repair := apply(slices.DeleteFunc(b.West.All(), func(p *cluster.Process) bool { return !strings.Contains(c.victims, p.Computer.Name) })...)
				_, dryRun, dryRunErr := west.CLI("region", "promote", "--dry-run")
				_, promotion, err := west.CLI(strings.Fields(promoteCommand)...)
				b.T.Logf("the dry run:\n%sthe promotion:\n%s", dryRun, promotion)
				refused := cluster.ExitCode(err) == 1
				if refused != (cluster.ExitCode(dryRunErr) == 1) {
					b.T.Fatalf("the dry run ends with %v, and the promotion with %v", dryRunErr, err)
				}
				if fault == "frozen" && refused != c.refused {
					b.T.Fatalf("the promotion ends with %v", err)
				}
				if refused && b.countLines(b.West.All(), "fenced") > 0 {
					b.T.Error("a refused promotion has fenced a node")
				}
				repair()
				time.Sleep(3 * time.Second)
				b.run(west, promoteCommand, 0)
				b.requireWrites(b.West, 0, "first")
			})
		}
	}
}

// A metadata node whose disk hangs while Raft stores an entry never notices that the leader has died. That must not stop a promotion.
func TestPromotionWithStuckFollower(t *testing.T) {
	sizetest.LongOnly(t)
	simulatePromotion(t, "frozen", promotionLarge, func(b *promotionBed) {
		defer freeze("frozen", b.West.Metas[1])()
		b.Metas[0].MustCLI("ns", "update", "tenant1", "--label", "stuck=yes")
		time.Sleep(time.Second) // The entry reaches the standby.
		b.East.Kill()
		b.run(b.West.Metas[0], promoteCommand, 0)
		b.requireWrites(b.West, 0, "first")
	})
}
