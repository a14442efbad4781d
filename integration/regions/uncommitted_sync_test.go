package regions

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// uncommittedBed has a node whose full sync has brought a `replicated` write that the group can't commit. It is a standby, because any other
// node would replace the absent member, and commit the write itself.
type uncommittedBed struct {
	*failbackBed
	primary, absent, synced *cluster.Process
}

func runUncommittedSync(t *testing.T, name string, body func(*uncommittedBed)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) {
			r := cluster.StartEast(t, failbackPair)
			b := &uncommittedBed{failbackBed: &failbackBed{Regions: r, east: r.East.Metas[0], west: r.West.Metas[0]}}
			b.primary = r.Groups[0].Primary()
			b.absent = b.easternPeers(b.primary)[0]
			b.synced = r.West.Data()[0]
			r.Groups[0].Update(adminapi.UpdateGroup{MinInSync: 2})
			b.shop = b.east.CreateReplicated("shop")
			b.set(b.East, b.shop, "key")
			b.absent.Kill()
			expectReplyMatch(b.primary, b.shop, "^MAYBE", "SET", "key", "uncommitted")
			b.West.Start()
			for _, p := range b.West.Data() {
				p.WaitLog("the full sync is done")
			}
			body(b)
		})
	})
}

func (b *uncommittedBed) restartAlone() {
	b.primary.Kill()
	b.synced.Kill()
	b.synced.Start()
}

func TestFullSyncHidesUncommittedWrites(t *testing.T) {
	events := map[string]func(*uncommittedBed){
		"restart": func(b *uncommittedBed) {
			b.synced.Kill()
			b.synced.Start()
		},
		"power cut": func(b *uncommittedBed) {
			b.synced.CutPower()
			b.synced.Start()
		},
		"restart without the primary": (*uncommittedBed).restartAlone,
		"reconnection": func(b *uncommittedBed) {
			b.synced.LinkTo(b.primary).Set(machinetest.Fails)
			time.Sleep(2 * time.Second)
			b.synced.LinkTo(b.primary).Set(machinetest.Works)
		},
	}
	for name, happen := range events {
		runUncommittedSync(t, name, func(b *uncommittedBed) {
			stop := b.neverServes([]*cluster.Process{b.synced}, b.shop, "key")
			happen(b)
			time.Sleep(10 * time.Second)
			stop()
			expectReplyMatch(b.synced, b.shop, "^LOADING", "GET", "key")

			b.East.Start()
			b.synced.AwaitReply(b.shop, "GET key", "uncommitted")
			time.Sleep(2 * time.Second) // The log is fsynced.
			b.East.Kill()
			b.synced.CutPower()
			b.synced.Start()
			b.synced.AwaitReply(b.shop, "GET key", "uncommitted") // It has stored that the write is committed.
		})
	}
}

// If the other nodes are gone for good, an operator can still go on from that copy.
func TestUncommittedFullSyncCanBecomePrimary(t *testing.T) {
	sizetest.LongOnly(t)
	runUncommittedSync(t, "group", func(b *uncommittedBed) {
		b.restartAlone()
		b.east.RetryUntil("forcing the node to be primary", func(context.Context) error {
			if _, stderr, err := b.east.CLI("group", "set-primary", "west-data-1", "--accept-loss", "--insist"); err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		})
		b.synced.AwaitReply(b.shop, "GET key", "uncommitted")
	})
	runUncommittedSync(t, "region", func(b *uncommittedBed) {
		b.East.Kill()
		b.restartAlone()
		b.promote()
		b.synced.AwaitReply(b.shop, "GET key", "uncommitted")
	})
}
