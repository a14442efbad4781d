package regions

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// loseTwoValues promotes the west after the east has written the key "twice" two times. Only the east's primary, which is its data node
// with the given index, has the second value. The link stays cut.
func (b *failbackBed) loseTwoValues(index int) (primary *cluster.Process) {
	primary = b.East.Data()[index]
	if primary != b.Groups[0].Primary() {
		b.east.MustCLI("group", "set-primary", "1", cluster.FlagValue(primary.Args, "--node-id"))
	}
	b.Cut()
	primary.AwaitReply(b.shop, "MSET twice older once once", "OK")
	for _, p := range b.East.Data() {
		p.AwaitValue(b.shop, "twice", "older")
	}
	cluster.SetLinks([]*cluster.Process{primary}, b.easternPeers(primary), machinetest.Fails)
	primary.RequireReplies(b.shop, "SET twice newer", "OK")
	b.promote()
	return primary
}

// healAround repairs all links, in an order that keeps the former primary from passing its last write on.
func (b *failbackBed) healAround(primary *cluster.Process) {
	b.Heal()
	for _, p := range b.easternPeers(primary) {
		b.awaitKey(p, b.shop, "western")
	}
	cluster.SetLinks([]*cluster.Process{primary}, b.easternPeers(primary), machinetest.Works)
	time.Sleep(10 * time.Second) // The connections' backoff.
}

// awaitHolders returns the nodes that have lost writes, in the order of `atoll status`.
func (b *failbackBed) awaitHolders(count int) (ids []string) {
	b.T.Helper()
	problems := b.west.AwaitProblems("(?s)" + strings.Repeat("lost_writes node .*", count))
	for _, match := range regexp.MustCompile(`lost_writes node (\S+):`).FindAllStringSubmatch(problems, -1) {
		ids = append(ids, match[1])
	}
	return ids
}

func TestLostRestoreOfSeveralNodes(t *testing.T) {
	shape := cluster.Shape{Groups: []int{3}}
	for name, index := range map[string]int{"newest first": 0, "newest last": 2} {
		runFailback(t, name, shape, func(b *failbackBed) {
			b.healAround(b.loseTwoValues(index))
			holders := b.awaitHolders(3)
			for _, id := range slices.Concat(holders, holders) { // It is safe to repeat.
				b.west.RequireExit("lost restore "+id, 0, "keys were restored")
			}
			b.West.Data()[0].AwaitValue(b.shop, "once", "once")
			b.West.Data()[0].AwaitValue(b.shop, "twice", "newer")
		})
	}
	runFailback(t, "newest still rejoining", shape, func(b *failbackBed) {
		primary := b.loseTwoValues(2)
		cluster.SetLinks(b.East.Data(), b.West.Metas, machinetest.Works)
		cluster.SetLinks(b.East.Metas, b.West.All(), machinetest.Works)
		time.Sleep(10 * time.Second) // The nodes store the promotion, but can't reach the new primary yet.
		primary.Computer.Disk.Syncs.Set(machinetest.Hangs)
		b.healAround(primary)
		first := b.East.Data()[0]
		b.west.CommandFails("is still rejoining the group", strings.Fields(lostRestoreOf(first))...)
		primary.Computer.Disk.Syncs.Set(machinetest.Works)
		for _, p := range b.East.Data() {
			b.restoreLost(b.west, p, 0)
		}
		b.West.Data()[0].AwaitValue(b.shop, "twice", "newer")
	})
	runFailback(t, "newest away", shape, func(b *failbackBed) {
		primary := b.loseTwoValues(2)
		primary.Kill()
		b.healAround(primary)
		b.west.RequireExit("lost restore "+b.awaitHolders(2)[0], 0, "2 keys were restored")
		primary.Start()
		b.awaitHolders(2)
		if output := b.restoreLost(b.west, primary, 5); !strings.Contains(output, "has restored an older lost value") {
			b.T.Errorf("lost restore says:\n%s", output)
		}
		b.west.RequireExit(lostRestoreOf(primary)+" --overwrite", 0, "1 keys were restored")
		b.West.Data()[0].AwaitValue(b.shop, "twice", "newer")
	})
	runFailback(t, "older holders unreachable", shape, func(b *failbackBed) {
		primary := b.loseTwoValues(2)
		b.healAround(primary)
		b.awaitHolders(3)
		cluster.SetLinks([]*cluster.Process{primary}, b.easternPeers(primary), machinetest.Fails)
		b.restoreLost(b.west, b.East.Data()[0], 0)
		b.West.Data()[0].AwaitValue(b.shop, "twice", "older")
		if output := b.restoreLost(b.west, primary, 5); !strings.Contains(output, "may have restored an older or a later lost value") {
			b.T.Errorf("lost restore says:\n%s", output)
		}
	})
}
