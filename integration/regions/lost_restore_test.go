package regions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// loseEasternWrites promotes the west while the east takes the writes "eastern" and "contested". The west deletes the second key again, so
// only a log shows that it has changed. It returns the east's primary, and leaves the link cut.
func (b *failbackBed) loseEasternWrites() (holder *cluster.Process) {
	holder = b.Groups[0].Primary()
	b.Cut()
	b.set(b.East, b.shop, "eastern", "contested")
	b.promote()
	b.set(b.West, b.shop, "contested")
	b.West.Data()[0].RequireReplies(b.shop, "DEL contested", "1")
	b.set(b.West, b.shop, "later")
	return holder
}

// easternPeers returns the east's other data nodes.
func (b *failbackBed) easternPeers(of *cluster.Process) []*cluster.Process {
	return slices.DeleteFunc(b.East.Data(), func(p *cluster.Process) bool { return p == of })
}

func lostRestoreOf(p *cluster.Process) string {
	return "lost restore " + cluster.FlagValue(p.Args, "--node-id")
}

// restoreLost repeats `lost restore` while it fails, and requires that its first result has the exit code.
func (b *failbackBed) restoreLost(meta, holder *cluster.Process, wantCode int) (output string) {
	b.T.Helper()
	meta.RetryUntil("restoring the lost writes", func(context.Context) error {
		stdout, stderr, err := meta.CLI(strings.Fields(lostRestoreOf(holder))...)
		output = stdout + stderr
		code := cluster.ExitCode(err)
		if code != 0 && code != 5 {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		if code != wantCode {
			b.T.Fatalf("lost restore exits with %d, want %d:\n%s", code, wantCode, output)
		}
		return nil
	})
	return output
}

func (b *failbackBed) requireRestored(meta, holder *cluster.Process) {
	b.T.Helper()
	if output := b.restoreLost(meta, holder, 0); !strings.Contains(output, "keys were restored, and 1 were skipped") {
		b.T.Fatalf("lost restore says:\n%s", output)
	}
	holder.AwaitReply(b.shop, "GET eastern", "eastern")
	holder.RequireReplies(b.shop, "EXISTS contested", "0")
}

// switchToEast switches as soon as that is possible.
func (b *failbackBed) switchToEast() {
	b.T.Helper()
	b.west.RetryUntil("switching back", func(context.Context) error {
		_, _, err := b.west.CLI("region", "switch", "east")
		return err
	})
}

func (b *failbackBed) promoteEast() {
	b.T.Helper()
	b.east.RetryUntil("being promoted", func(context.Context) error {
		_, stderr, err := b.east.CLI("region", "promote", "--accept-loss")
		if err != nil && cluster.ExitCode(err) != 5 {
			return fmt.Errorf("%w: %s", err, stderr)
		}
		return nil
	})
}

// eventsAfterFailback can happen between the repair of the link and the restore. Each leaves the east active.
var eventsAfterFailback = []struct {
	name   string
	happen func(b *failbackBed, holder *cluster.Process)
}{
	{"switch", func(b *failbackBed, _ *cluster.Process) {
		b.Heal()
		b.switchBack()
	}},
	{"switch and restart", func(b *failbackBed, holder *cluster.Process) {
		b.Heal()
		b.awaitReturn()
		b.switchBack()
		for _, p := range b.East.Data() {
			p.CutPower()
		}
		b.East.Start()
	}},
	{"failover to a later copy", func(b *failbackBed, holder *cluster.Process) {
		others := b.easternPeers(holder)
		for _, p := range others {
			p.Kill()
		}
		b.Heal()
		b.awaitKey(holder, b.shop, "later")
		time.Sleep(6 * time.Second) // The others get a checkpoint of their own.
		b.set(b.West, b.shop, "between")
		b.East.Start()
		b.awaitReturn()
		b.switchBack()
		holder.Kill()
		b.set(b.East, b.shop, "failed-over")
		holder.Start()
	}},
	{"return after the switch", func(b *failbackBed, holder *cluster.Process) {
		holder.Kill()
		b.Heal()
		b.switchToEast()
		holder.Start()
	}},
	{"second promotion", func(b *failbackBed, _ *cluster.Process) {
		b.Heal()
		b.awaitReturn()
		b.West.Kill()
		b.promoteEast()
	}},
	{"second promotion that loses writes", func(b *failbackBed, holder *cluster.Process) {
		b.Heal()
		b.awaitReturn()
		cluster.SetLinks(b.easternPeers(holder), b.West.Data(), machinetest.Hangs)
		b.set(b.West, b.shop, "doomed")
		b.awaitKey(holder, b.shop, "doomed")
		b.lostWrites(holder) // The list now reflects an entry that the promotion loses.
		holder.Kill()
		b.West.Kill()
		b.promoteEast()
		holder.Start()
		b.set(b.East, b.shop, "again")
		b.awaitKey(holder, b.shop, "again")
	}},
}

// The lost writes come back, although the primary's log now begins at a full sync that came after the loss.
func TestLostRestoreAfterFailback(t *testing.T) {
	shapes := map[string]cluster.Shape{"separate": {Groups: []int{3}}, "servers": {Groups: []int{3}, Metas: 3, Servers: true}}
	for layout, shape := range shapes {
		for _, event := range eventsAfterFailback {
			runFailback(t, layout+" "+event.name, shape, func(b *failbackBed) {
				holder := b.loseEasternWrites()
				b.east = b.East.Metas[slices.IndexFunc(b.East.Metas, func(p *cluster.Process) bool { return p != holder })]
				event.happen(b, holder)
				b.requireRestored(b.east, holder)
			})
		}
	}
	// A periodic refresh of the list, while the west is still there, can help in only one of these cases.
	for _, pause := range []time.Duration{0, 5 * time.Second} {
		runFailback(t, fmt.Sprint("one server after ", pause), cluster.Shape{Groups: []int{1}, Servers: true}, func(b *failbackBed) {
			holder := b.loseEasternWrites()
			time.Sleep(pause)
			b.Heal()
			b.switchBack()
			b.requireRestored(b.east, holder)
		})
	}
}

// Another group's log would have to show whether the keys have changed, so they come back only on request.
func TestLostRestoreAfterAMove(t *testing.T) {
	sizetest.LongOnly(t)
	events := map[string]func(*failbackBed){
		"move":  func(b *failbackBed) { b.east.MoveAndWait("shop", 2) },
		"split": func(b *failbackBed) { b.east.Reshard("shop", 2, 1, 1) },
	}
	for name, happen := range events {
		runFailback(t, name, cluster.Shape{Groups: []int{1, 1}}, func(b *failbackBed) {
			holder := b.loseEasternWrites()
			b.Heal()
			b.switchToEast()
			happen(b)
			b.restoreLost(b.east, holder, 5)
			b.east.RequireExit(lostRestoreOf(holder)+" --overwrite", 0, "2 keys were restored")
			b.awaitKey(holder, b.shop, "eastern")
		})
	}
}

// A restore doesn't succeed while the node has yet to list its lost writes.
func TestLostRestoreBeforeTheList(t *testing.T) {
	sizetest.LongOnly(t)
	runFailback(t, "slow disk", failbackPair, func(b *failbackBed) {
		holder := b.loseEasternWrites()
		holder.Computer.Disk.Syncs.Set(machinetest.Slow)
		b.Heal()
		b.requireRestored(b.west, holder)
	})
}

// If no log reaches back to the loss, the restore says what it has left out.
func TestLostRestoreWithoutALog(t *testing.T) {
	sizetest.LongOnly(t)
	runFailback(t, "only a save", cluster.Shape{Groups: []int{3}}, func(b *failbackBed) {
		holder := b.loseEasternWrites()
		holder.Kill()
		b.Heal()
		b.switchToEast()
		b.West.Kill()
		b.set(b.East, b.shop, "back")
		holder.Start()
		b.awaitKey(holder, b.shop, "back")
		if output := b.restoreLost(b.east, holder, 5); !strings.Contains(output, "diverged-") {
			b.T.Errorf("lost restore doesn't name the save:\n%s", output)
		}
	})
	runFailback(t, "until the west is back", cluster.Shape{Groups: []int{3}}, func(b *failbackBed) {
		holder := b.loseEasternWrites()
		others := b.easternPeers(holder)
		for _, p := range others {
			p.Kill()
		}
		b.Heal()
		b.awaitKey(holder, b.shop, "later")
		holder.Kill()
		time.Sleep(6 * time.Second) // The others get a checkpoint of their own.
		b.set(b.West, b.shop, "between", "and between")
		for _, p := range others {
			p.Start()
		}
		b.switchToEast()
		b.West.Kill()
		b.set(b.East, b.shop, "back")
		holder.Start()
		b.awaitKey(holder, b.shop, "back")
		b.restoreLost(b.east, holder, 5)
		b.West.Start()
		b.West.WaitReady()
		b.requireRestored(b.east, holder)
	})
}
