package regions

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var failbackPair = cluster.Shape{Groups: []int{2}}

func runFailback(t *testing.T, name string, shape cluster.Shape, body func(*failbackBed)) {
	t.Run(name, func(t *testing.T) {
		simulation.Run(t, func(t *testing.T) { body(startFailbackBed(t, shape)) })
	})
}

func TestFailbackWithoutLoss(t *testing.T) {
	runFailback(t, "killed", failbackPair, func(b *failbackBed) {
		b.East.Kill()
		b.promote()
		b.East.Start()
		b.awaitReturn()
		if lost, err := b.west.Admin().LostChanges(b.T.Context()); err != nil || len(lost.Changes) > 0 {
			b.T.Errorf("lost changes: %v, %v", lost, err)
		}
		for _, p := range b.East.Data() {
			if strings.Contains(p.Log(), "diverged=true") {
				b.T.Errorf("%s has taken a full sync", p.Computer.Name)
			}
		}
		b.switchBack()
	})
}

func TestFailbackAfterPartition(t *testing.T) {
	runFailback(t, "separate", failbackPair, failBackAfterPartition)
	runFailback(t, "servers", cluster.Shape{Groups: []int{3}, Metas: 3, Servers: true}, failBackAfterPartition)
}

func failBackAfterPartition(b *failbackBed) {
	b.Cut()
	b.promote()
	b.set(b.East, b.shop, "eastern")
	b.set(b.East, b.east.CreateNamespace("lab"), "sample")
	b.run(b.east, "token revoke shop "+b.leakedID)
	stop := b.neverServes(b.East.Data(), leakedSecret, "common")
	b.Heal()
	b.awaitReturn()
	stop()
	if _, err := b.West.Data()[0].Do(b.T.Context(), leakedSecret, "GET", "common"); err == nil {
		b.T.Error("the revoked token works in the west")
	}
	b.requireLost("eastern")
	b.awaitOutput("status", "namespace lab was created", b.leakedID)
	b.awaitOutput("lost list", "shop", "id:")

	holder := b.East.Data()[0]
	restore := "lost restore " + cluster.FlagValue(holder.Args, "--node-id") + " --namespace "
	lab := b.west.CreateNamespace("lab")
	b.run(b.west, restore+b.lostWrites(holder).Keys[1].Namespace+" --into lab")
	b.awaitKey(holder, lab, "sample")
	b.run(b.west, restore+"shop")
	b.awaitKey(holder, b.shop, "eastern")

	b.awaitOutput("region lost-changes", "lab")
	b.awaitOutput("region lost-changes --dismiss", "lab")
	b.awaitOutput("audit list", "repeat-revocations", "dismiss-lost-changes")
	b.switchBack()
	if status, _, _ := b.east.CLI("status"); strings.Contains(status, "lab was created") {
		b.T.Errorf("a dismissed change is listed:\n%s", status)
	}
}

// Only the nodes that return first can tell the service of a revocation.
func TestFailbackKeepsRevocations(t *testing.T) {
	runFailback(t, "data nodes", failbackPair, func(b *failbackBed) {
		b.Cut()
		b.run(b.east, "token revoke shop "+b.leakedID)
		b.East.Kill()
		b.promote()
		b.Heal()
		defer b.neverServes(b.East.Data(), leakedSecret, "common")()
		for _, p := range b.East.Data() {
			p.Start()
			b.awaitKey(p, b.shop, "western")
		}
	})
	runFailback(t, "metadata node", failbackPair, func(b *failbackBed) {
		leaked, err := cluster.NewAdminClient(b.east.HTTPAddr, leakedSecret)
		cluster.Must(b.T, err)
		accepts := func(ctx context.Context, _ *cluster.Process) bool {
			_, err := leaked.Namespace(ctx, "shop")
			return err == nil
		}
		if !accepts(b.T.Context(), b.east) {
			b.T.Fatal("the token doesn't work before its revocation")
		}
		b.Cut()
		b.run(b.east, "token revoke shop "+b.leakedID)
		b.East.Kill()
		b.promote()
		b.east.Start()
		defer b.never("accepts a revoked token", b.East.Metas, accepts)()
		b.Heal()
		b.awaitOutput("region lost-changes", b.leakedID)
		b.east.MustCLI("ns", "list")
	})
	runFailback(t, "absent standby", failbackPair, func(b *failbackBed) {
		absent := b.West.Data()[1:]
		cluster.SetLinks(b.East.All(), b.West.All()[:2], machinetest.Hangs)
		b.run(b.east, "token revoke shop "+b.leakedID)
		b.set(b.East, b.shop, "eastern")
		b.awaitKey(absent[0], b.shop, "eastern")
		absent[0].Kill()
		b.East.Kill()
		b.promote()
		defer b.neverServes(absent, leakedSecret, "common")()
		absent[0].Start()
		b.awaitKey(absent[0], b.shop, "western")
		b.awaitOutput("lost list", "shop")
	})
}

func TestFailbackStopsOverAnyLink(t *testing.T) {
	kinds := map[string]func(*cluster.Region) []*cluster.Process{
		"meta": func(r *cluster.Region) []*cluster.Process { return r.Metas },
		"data": func(r *cluster.Region) []*cluster.Process { return r.Groups[1] },
	}
	for _, link := range []string{"meta-meta", "meta-data", "data-meta", "data-data"} {
		runFailback(t, link, cluster.Shape{Groups: []int{2, 1}}, func(b *failbackBed) {
			b.Cut()
			b.promote()
			b.set(b.East, b.shop, "eastern")
			eastern, western, _ := strings.Cut(link, "-")
			cluster.SetLinks(kinds[eastern](b.East), kinds[western](b.West), machinetest.Works)
			time.Sleep(10 * time.Second) // The promised bound, in simulated time.
			b.requireEastStopped()
			b.Cut()
			b.east.Kill() // It must not be what stops the others again.
			for _, p := range b.East.Data() {
				p.CutPower()
			}
			for _, p := range b.East.Data() {
				p.Start()
			}
			time.Sleep(15 * time.Second) // A node would have given up joining by now, and serve its stored view.
			b.requireEastStopped()
			stop := b.neverServes(b.East.Groups[0], b.shop, "eastern")
			b.East.Start()
			b.Heal()
			b.awaitReturn()
			stop()
			b.requireLost("eastern")
		})
	}
}

func (b *failbackBed) requireEastStopped() {
	b.T.Helper()
	for _, p := range b.East.Groups[0] {
		expectReplyMatch(p, b.shop, "^LOADING", "GET", "common")
		expectReplyMatch(p, b.shop, "^LOADING", "SET", "late", "late")
	}
}

// eventsApart are what can happen while the regions have no contact.
var eventsApart = []struct {
	name      string
	happen    func(*failbackBed)
	keepsSave bool // No list names the keys that a move or a split has brought.
}{
	{name: "failover", happen: func(b *failbackBed) {
		b.Groups[0].Primary().Kill()
		b.set(b.East, b.shop, "meanwhile")
		b.East.Start()
	}},
	{name: "forced failover", happen: forceEasternFailover},
	{name: "move", keepsSave: true, happen: func(b *failbackBed) { b.run(b.east, "ns move shop --to 2 --force") }},
	{name: "split", keepsSave: true, happen: func(b *failbackBed) { b.east.Reshard("shop", 2, 1, 1) }},
	{name: "new node", happen: func(b *failbackBed) {
		b.East.Groups[0] = append(b.East.Groups[0], b.addEasternNode("1"))
	}},
	{name: "the west restarts", happen: func(b *failbackBed) { // Its primary is then chosen among unverified disks.
		b.West.Kill()
		b.West.Start()
		b.set(b.West, b.shop, "western")
	}},
}

func forceEasternFailover(b *failbackBed) {
	b.east.DisableFailover()
	b.Groups[0].Primary().Kill()
	survivor := b.East.Data()[slices.IndexFunc(b.East.Data(), (*cluster.Process).Running)]
	b.run(b.east, "group set-primary 1 "+cluster.FlagValue(survivor.Args, "--node-id")+" --accept-loss")
	b.East.Start()
}

func (b *failbackBed) addEasternNode(group string) *cluster.Process {
	p := b.AddDataNode("--group", group, "--region", "east")
	cluster.SetLinks([]*cluster.Process{p}, b.West.All(), machinetest.Hangs)
	p.Start()
	p.WaitProbe("/readyz", "ok")
	return p
}

func TestFailbackAfterEvents(t *testing.T) {
	for _, event := range eventsApart {
		runFailback(t, event.name, cluster.Shape{Groups: []int{3, 1}}, func(b *failbackBed) {
			b.Cut()
			b.promote()
			b.set(b.East, b.shop, "before")
			event.happen(b)
			b.set(b.East, b.shop, "after")
			b.Heal()
			b.awaitReturn()
			b.requireLost("before", "after")
			hasSave := func(p *cluster.Process) bool {
				return slices.ContainsFunc(b.lostWrites(p).Lists, func(l adminapi.LostList) bool { return l.Save != "" })
			}
			if slices.ContainsFunc(b.East.Data(), hasSave) != event.keepsSave {
				b.T.Errorf("want a save: %v", event.keepsSave)
			}
			b.switchBack()
		})
	}
}

func TestFailbackOfLostRecords(t *testing.T) {
	runFailback(t, "purge", failbackPair, func(b *failbackBed) {
		b.Cut()
		b.promote()
		b.run(b.east, "ns delete shop --now")
		b.shop = "a-secret-from-after-the-promotion"
		b.run(b.west, "token create shop --secret "+b.shop)
		b.Heal()
		b.awaitReturn()
		b.awaitKey(b.East.Data()[0], b.shop, "common")
		b.awaitOutput("region lost-changes", "shop was deleted", b.leakedID)
	})
	runFailback(t, "group", failbackPair, func(b *failbackBed) {
		b.Cut()
		b.promote()
		b.run(b.east, "group create")
		p := b.addEasternNode("2")
		b.Heal()
		cluster.SetLinks([]*cluster.Process{p}, b.West.All(), machinetest.Works)
		p.WaitFailure("has lost this node's group")
		b.awaitOutput("region lost-changes", "group 2 was created")
	})
	runFailback(t, "replication history", cluster.Shape{Groups: []int{3}}, func(b *failbackBed) {
		b.Cut()
		b.promote()
		forceEasternFailover(b)
		b.set(b.East, b.shop, "eastern")
		b.East.Kill() // The nodes must join with a history id that the service doesn't know.
		b.Heal()
		b.East.Start()
		b.awaitReturn()
		b.requireLost("eastern")
	})
}

func TestFailbackSyncsOneNodeAtATime(t *testing.T) {
	sizetest.LongOnly(t)
	runFailback(t, "slow", cluster.Shape{Groups: []int{2}, Args: []string{"--sync-rate", "64KiB"}}, func(b *failbackBed) {
		b.Cut()
		b.promote()
		b.set(b.East, b.shop, "eastern")
		value := make([]byte, 2560<<10) // 40 seconds, which is longer than a silent stream may last.
		rand.Read(value)
		_, err := b.West.Data()[0].Do(b.T.Context(), b.shop, "SET", "large", value)
		cluster.Must(b.T, err)
		b.Heal()
		hasSynced := func(p *cluster.Process) bool {
			_, err := p.Do(b.T.Context(), b.shop, "GET", "western")
			return err == nil
		}
		apart := 0
		for range 120 {
			time.Sleep(time.Second)
			if hasSynced(b.East.Data()[0]) != hasSynced(b.East.Data()[1]) {
				apart++
			}
		}
		if apart < 30 {
			b.T.Errorf("the full syncs ended %d seconds apart", apart)
		}
		b.awaitReturn()
	})
}
