package regions

import (
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestFalseClaimOfAPromotion(t *testing.T) {
	// announce restarts a data node with a stored claim, which it then announces to all nodes.
	announce := func(t *testing.T, p *cluster.Process) {
		p.Kill()
		files, _ := filepath.Glob(filepath.Join(p.Dir, "*", membership.IdentityFile))
		if len(files) != 1 {
			t.Fatalf("the identity files are %v", files)
		}
		identity, err := membership.OpenIdentity(filepath.Dir(files[0]), cluster.FlagValue(p.Args, "--node-id"))
		cluster.Must(t, err)
		claim := lineagetest.Claim("M900000000-900000001")
		claim.ClusterId = identity.ClusterID()
		cluster.Must(t, identity.RecordSuccessor(claim))
		p.Start()
	}
	simulatePromotion(t, "promoting the active region ends the stop", promotionLarge, func(b *promotionBed) {
		b.set(0, "second")
		announce(b.T, b.West.Data()[0])
		for _, p := range b.East.Metas {
			p.WaitLog("has stopped serving after a region's promotion")
		}
		b.await(b.East.Data()[0], b.tokens[0], "LOADING", "GET", "k")
		b.run(b.East.Metas[0], promoteCommand, 0, "all groups take writes")
		b.requireWrites(b.East, 0, "second")
		b.set(0, "third", b.West.Data()...)
		b.West.WaitReady()
	})
}

func TestMissedRelease(t *testing.T) {
	sizetest.LongOnly(t)
	simulatePromotion(t, "is repeated after a switch", cluster.Shape{Groups: []int{3}}, func(b *promotionBed) {
		west := b.West.Metas[0]
		absent := b.West.Data()[2:]
		b.Cut()
		b.at("fenced the data nodes", func() { cluster.SetLinks(absent, b.West.Metas, machinetest.Hangs) })
		b.run(west, promoteCommand, 1, "may stay fenced")
		absent[0].Kill()
		cluster.SetLinks(absent, b.West.Metas, machinetest.Works)
		b.Heal()
		b.set(0, "second", b.West.Data()[:2]...)
		b.awaitOutput(west, "ns list", "tenant1")
		mustSwitch(west, "west")
		west.Kill()
		b.West.Start()
		b.await(absent[0], b.tokens[0], "second", "GET", "k")
	})
}

func TestFoundingWithAListedStandbyAdmitsDataNodes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		d := cluster.Declare(t, "meta", 2, 1)
		d.Metas[0].SetFlag("--bootstrap-expect", "1")
		d.Metas[1].SetFlag("--bootstrap-expect", "0")
		d.Metas[1].Args = append(d.Metas[1].Args, "--region", "west")
		d.Data[0].SetFlag("--bootstrap-expect", "0")
		d.Data[0].SetFlag("--join", d.Metas[0].ClusterAddr)
		d.StartAll()
	})
}
