package regions

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// successionBed tests how metadata nodes move to the Raft log of a promoted region.
type successionBed struct {
	*cluster.Regions
	t        *testing.T
	shape    cluster.Shape
	promoted *cluster.Region
	created  int
}

// promote also accepts the exit code of a promotion that reports absent nodes.
func (b *successionBed) promote(region *cluster.Region) {
	b.t.Helper()
	time.Sleep(5 * time.Second) // Simulated. The nodes give up on their leader.
	stdout, stderr, err := region.Metas[0].CLI("region", "promote", "--accept-loss")
	if err != nil && cluster.ExitCode(err) != 5 {
		b.t.Fatalf("promote %s: %v\n%s%s", region.Name, err, stdout, stderr)
	}
	b.promoted = region
}

func (b *successionBed) startRegion(name string) *cluster.Region {
	region := b.DeclareRegion(name, b.shape)
	region.Start()
	region.WaitReady()
	return region
}

// requireJoined waits until the nodes are in the promoted log, with the right suffrage, and makes a change through each of them.
func (b *successionBed) requireJoined(lists ...[]*cluster.Process) {
	b.t.Helper()
	for _, p := range slices.Concat(lists...) {
		p.RetryUntil("being in the promoted log", func(ctx context.Context) error {
			info, err := p.Admin().Cluster(ctx)
			if err != nil {
				return err
			}
			for _, node := range info.MetadataNodes() {
				if node.NonVoter == (node.Region == b.promoted.Name) {
					return fmt.Errorf("the metadata nodes are %+v", info.MetadataNodes())
				}
			}
			return nil
		})
		b.created++
		name := fmt.Sprint("after-", b.created)
		_, err := p.Admin().CreateNamespace(b.t.Context(), adminapi.CreateNamespace{Name: name})
		cluster.Must(b.t, err)
		_, err = b.promoted.Metas[0].Admin().Namespace(b.t.Context(), name)
		cluster.Must(b.t, err)
		if kept, _ := filepath.Glob(filepath.Join(p.Dir, "meta", "abandoned", "*-salvaged.backup")); len(kept) == 0 {
			b.t.Errorf("%s has not kept its former metadata", p.Computer.Name)
		}
	}
}

func (b *successionBed) requireStopped(nodes ...*cluster.Process) {
	b.t.Helper()
	for _, p := range nodes {
		p.RetryUntil("refusing requests", func(ctx context.Context) error {
			_, err := p.Admin().Namespace(ctx, "default")
			if err == nil || !strings.Contains(err.Error(), "from before a region's promotion") {
				return fmt.Errorf("the answer is %w", err)
			}
			return nil
		})
	}
}

func TestSuccession(t *testing.T) {
	single := cluster.Shape{Groups: []int{1}}
	three := cluster.Shape{Groups: []int{1}, Metas: 3}
	servers := cluster.Shape{Groups: []int{3}, Metas: 3, Servers: true}
	for _, c := range []struct {
		name   string
		run    func(*successionBed)
		shapes []cluster.Shape
	}{
		{"restarted standby", (*successionBed).restartedStandby, []cluster.Shape{single, servers}},
		{"absent peer", (*successionBed).absentPeer, []cluster.Shape{three}},
		{"two promotions missed", (*successionBed).twoPromotionsMissed, []cluster.Shape{single}},
		{"independent promotions", (*successionBed).independentPromotions, []cluster.Shape{single}},
		{"joined on the old branch", (*successionBed).joinedOnOldBranch, []cluster.Shape{three}},
		{"replaced on the old branch", (*successionBed).replacedOnOldBranch, []cluster.Shape{three}},
		{"contact through a data node", (*successionBed).contactThroughDataNode, []cluster.Shape{single, three}},
		{"full disk", (*successionBed).fullDisk, []cluster.Shape{single}},
		{"power cuts", (*successionBed).powerCuts, []cluster.Shape{single}},
	} {
		for _, shape := range c.shapes {
			t.Run(fmt.Sprintf("%s/%d", c.name, max(shape.Metas, 1)), func(t *testing.T) {
				simulation.Run(t, func(t *testing.T) {
					b := &successionBed{Regions: cluster.StartRegions(t, shape), t: t, shape: shape}
					c.run(b)
					b.requireJoined(b.promoted.Metas, b.West.Metas, b.East.Metas)
				})
			})
		}
	}
}

// restartedStandby has all nodes lose their note of the committed state, so that they start without a claim.
func (b *successionBed) restartedStandby() {
	b.East.Kill()
	b.West.Kill()
	for _, p := range slices.Concat(b.East.Metas, b.West.Metas) {
		cluster.Must(b.t, os.Remove(filepath.Join(p.Dir, "meta", "committed")))
	}
	b.West.Start()
	b.promote(b.West)
	b.East.Metas[0].Start()
	b.requireJoined(b.East.Metas[:1])
	b.East.Start()
}

func (b *successionBed) absentPeer() {
	b.West.Metas[2].Kill()
	b.Cut()
	b.promote(b.West)
	b.West.Metas[1].Kill() // The new log now needs the vote of the absent node.
	b.West.Metas[2].Start()
	b.requireJoined(b.West.Metas[2:])
	b.West.Start()
	b.Heal()
}

func (b *successionBed) twoPromotionsMissed() {
	north := b.startRegion("north")
	north.Kill()
	b.Cut()
	b.promote(b.West)
	b.Heal()
	b.requireJoined(b.East.Metas)
	b.East.WaitReady()
	b.Cut()
	b.promote(b.East)
	north.Start()
	b.requireJoined(north.Metas)
	b.Heal()
}

func (b *successionBed) independentPromotions() {
	north := b.startRegion("north")
	b.East.Kill()
	cluster.SetLinks(north.All(), b.West.All(), machinetest.Hangs)
	b.promote(b.West)
	b.promote(north) // Its block of revisions is the higher one.
	cluster.SetLinks(north.All(), b.West.All(), machinetest.Works)
	b.East.Start()
	b.requireJoined(b.West.Metas)
	b.West.WaitReady()
}

func (b *successionBed) joinedOnOldBranch() {
	late := b.DeclareRegion("east", cluster.Shape{})
	b.East.Metas = slices.Concat(b.East.Metas, late.Metas)
	b.Cut()
	b.promote(b.West)
	late.Start()
	late.WaitReady()
	b.Heal()
}

func (b *successionBed) replacedOnOldBranch() {
	b.Cut()
	b.promote(b.West)
	replaced := b.East.Metas[2]
	replaced.Wipe()
	replaced.Start()
	replaced.WaitProbe("/readyz", "ok")
	b.Heal()
	replaced.WaitLog("run atoll meta remove in the promoted region")
	b.requireStopped(replaced)
	b.West.Metas[0].MustCLI("meta", "remove", cluster.FlagValue(replaced.Args, "--node-id"))
}

func (b *successionBed) contactThroughDataNode() {
	b.Cut()
	b.promote(b.West)
	cluster.SetLinks(b.East.Data(), b.West.Metas, machinetest.Works)
	b.requireStopped(b.East.Metas...)
	for _, p := range b.East.Metas {
		p.WaitLog("can't join the promoted history yet")
	}
	b.Cut()
	for _, p := range b.East.All() {
		p.CutPower()
	}
	for _, p := range b.East.Metas {
		p.Start()
	}
	b.requireStopped(b.East.Metas...)
	b.Heal()
	b.East.Start()
}

func (b *successionBed) fullDisk() {
	b.Cut()
	b.promote(b.West)
	old := b.East.Metas[0]
	old.Computer.Disk.SetUsedPercent(100)
	b.Heal()
	b.requireStopped(old)
	old.WaitLog("store the fence")
	old.Computer.Disk.SetUsedPercent(10)
}

// powerCuts lets the old node run a little longer each time, until it has moved. A simulated fsync takes a millisecond.
func (b *successionBed) powerCuts() {
	b.East.Kill()
	b.promote(b.West)
	old := b.East.Metas[0]
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(old.Dir, "meta", name))
		return err == nil
	}
	old.Start()
	for deadline := time.Now().Add(time.Minute); !exists("promotion"); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatal("the old node has not heard of the promotion")
		}
	}
	for uptime := time.Millisecond; exists("promotion") || exists("staged"); uptime += time.Millisecond + uptime/20 {
		if uptime > time.Minute {
			b.t.Fatal("the old node doesn't move to the promoted log")
		}
		old.CutPower()
		old.Start()
		time.Sleep(uptime)
	}
	b.East.Start()
}
