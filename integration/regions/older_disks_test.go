package regions

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

const (
	lateSecret    = "the-secret-of-a-late-tenant"
	revokedSecret = "the-secret-of-a-revoked-token"
)

// olderDisksBed copies the disks of some nodes, and puts them back after further changes.
type olderDisksBed struct {
	*promotionBed
	copies    map[*cluster.Process]string
	revokedID string
}

func simulateOlderDisks(t *testing.T, name string, shape cluster.Shape, body func(*olderDisksBed)) {
	simulatePromotion(t, name, shape, func(bed *promotionBed) {
		b := &olderDisksBed{promotionBed: bed, copies: map[*cluster.Process]string{}}
		b.revokedID = b.Metas[0].CreateToken("tenant1", revokedSecret)
		time.Sleep(2 * time.Second)
		body(b)
	})
}

func (b *olderDisksBed) copyDisks(nodes []*cluster.Process) {
	for _, p := range nodes {
		b.copies[p] = b.T.TempDir()
		p.CopyFiles(b.copies[p])
	}
}

// change changes the metadata and each group's data in the active region, and waits until all nodes have that.
func (b *olderDisksBed) change(active *cluster.Region) {
	b.run(active.Metas[0], "ns create late --secret "+lateSecret, 0)
	b.run(active.Metas[0], "token revoke tenant1 "+b.revokedID, 0)
	for group, token := range b.tokens {
		b.await(active.Groups[group][0], token, "OK", "SET", "k", "newest")
		for _, p := range slices.Concat(b.East.Groups[group], b.West.Groups[group]) {
			b.await(p, token, "newest", "GET", "k")
		}
	}
	time.Sleep(2 * time.Second)
}

// putBack stops a whole region, puts the copies back, and starts it again.
func (b *olderDisksBed) putBack(region *cluster.Region) {
	region.Kill()
	cluster.Logf("putting the older disks back")
	for p, dir := range b.copies {
		p.RestoreFiles(dir)
	}
	region.Start()
}

// followAdvice runs the commands that atoll status gives for critical problems, until it has none.
func (b *olderDisksBed) followAdvice(asked *cluster.Process) {
	b.T.Helper()
	for range 8 {
		time.Sleep(10 * time.Second)
		found := problems(asked)
		b.T.Logf("the problems: %+v", found)
		if len(found) == 0 || found[0].Severity != "critical" {
			return
		}
		if match := advisedCommand.FindStringSubmatch(found[0].Action); match != nil {
			stdout, stderr, err := asked.CLI(strings.Fields(match[1])...)
			b.T.Logf("atoll %s: %v\n%s%s", match[1], err, stdout, stderr)
		}
	}
	b.T.Fatal("the advice has not brought the cluster back")
}

// requireNewest requires that all nodes have the last changes, and that the active region takes writes.
func (b *olderDisksBed) requireNewest(active *cluster.Region) {
	b.T.Helper()
	for group, token := range b.tokens {
		for _, p := range slices.Concat(b.East.Groups[group], b.West.Groups[group]) {
			b.await(p, token, "newest", "GET", "k")
			b.await(p, lateSecret, "PONG", "PING")
			b.await(p, revokedSecret, "WRONGPASS", "PING")
		}
	}
	for _, p := range []*cluster.Process{b.East.Metas[0], b.West.Metas[0]} {
		p.AwaitOutput("", strings.Fields(checkStatus+",lost_writes")...)
		b.run(p, "region list", 0, active.Name+"    active")
	}
	for group := range b.tokens {
		b.requireWrites(active, group, "newest")
	}
}

// olderParts choose the nodes of a region whose disks are put back. A choice without nodes doesn't apply to the layout.
var olderParts = map[string]func(*cluster.Region) []*cluster.Process{
	"all": (*cluster.Region).All,
	"metadata": func(r *cluster.Region) []*cluster.Process {
		return slices.DeleteFunc(r.All(), func(p *cluster.Process) bool { return p.Kind != "meta" })
	},
	"data": func(r *cluster.Region) []*cluster.Process {
		return slices.DeleteFunc(r.All(), func(p *cluster.Process) bool { return p.Kind != "data" })
	},
	"majority": func(r *cluster.Region) []*cluster.Process { return r.Metas[1:] },
}

// olderStories copy some disks of a region, and make changes. They return that region, and the active one.
var olderStories = map[string]func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region){
	"before a switch": func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region) {
		b.copyDisks(part(b.West))
		mustSwitch(b.Metas[0], "west")
		return b.West, b.West
	},
	"former active": func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region) {
		b.copyDisks(part(b.East))
		mustSwitch(b.Metas[0], "west")
		return b.East, b.West
	},
	"active": func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region) {
		b.copyDisks(part(b.East))
		return b.East, b.East
	},
	"standby": func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region) {
		b.copyDisks(part(b.West))
		return b.West, b.East
	},
	"before a promotion": func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region) {
		b.copyDisks(part(b.West))
		b.promoteAndFailBack()
		return b.West, b.West
	},
	"before a failback": func(b *olderDisksBed, part func(*cluster.Region) []*cluster.Process) (older, active *cluster.Region) {
		b.copyDisks(part(b.East))
		b.promoteAndFailBack()
		b.awaitOutput(b.West.Metas[0], "region switch east", "east    active")
		return b.East, b.East
	},
}

func (b *olderDisksBed) promoteAndFailBack() {
	b.East.Kill()
	b.run(b.West.Metas[0], promoteCommand, 0)
	b.East.Start()
	b.East.WaitReady()
}

func TestOlderDisks(t *testing.T) {
	partsOf := map[string][]string{
		"one server": {"all"}, "three servers": {"all", "majority"}, "small": {"all", "metadata", "data"}, "two groups": {"all", "majority"},
	}
	for story, play := range olderStories {
		for layout, parts := range partsOf {
			for _, part := range parts {
				for _, asked := range []string{"east", "west"} {
					simulateOlderDisks(t, fmt.Sprint(story, ",", layout, ",", part, ",", asked), layouts[layout], func(b *olderDisksBed) {
						older, active := play(b, olderParts[part])
						b.change(active)
						b.putBack(older)
						b.followAdvice(map[string]*cluster.Region{"east": b.East, "west": b.West}[asked].Metas[0])
						b.requireNewest(active)
					})
				}
			}
		}
	}
}

// The standby has older disks, and the active region has lost only its metadata node.
func TestPromotionNamesNewerData(t *testing.T) {
	sizetest.LongOnly(t)
	simulateOlderDisks(t, "older standby", layouts["small"], func(b *olderDisksBed) {
		b.copyDisks(b.West.All())
		b.change(b.East)
		b.Metas[0].Kill()
		for _, p := range b.West.Data() {
			for _, source := range b.East.Data() {
				p.LinkTo(source).Set(machinetest.Hangs)
			}
		}
		b.putBack(b.West)
		b.West.Metas[0].AwaitOutput("west-data-", "region", "promote", "--dry-run")
		b.run(b.West.Metas[0], "region promote --dry-run", 0, "of region east has newer writes of group 1")
		b.run(b.West.Metas[0], promoteCommand, 5, "missing: data node data-1 of region east has newer writes of group 1")
	})
	simulatePromotion(t, "a write after the fence", layouts["small"], func(b *promotionBed) {
		primary := b.Groups[0].Primary()
		b.Metas[0].Kill()
		b.at("fenced the data nodes", func() {
			if _, err := primary.Do(b.T.Context(), b.tokens[0], "SET", "k", "dropped"); err != nil {
				b.T.Errorf("the old primary refuses the write: %v", err)
			}
		})
		b.run(b.West.Metas[0], promoteCommand, 5, "has newer writes of group 1")
		b.requireWrites(b.West, 0, "first")
	})
}

// makeTwoStandbys puts back disks from before a switch, so that both regions take themselves for standbys.
func (b *olderDisksBed) makeTwoStandbys(older []*cluster.Process) {
	b.copyDisks(older)
	mustSwitch(b.Metas[0], "west")
	b.change(b.West)
	b.putBack(b.West)
}

func TestTwoStandbys(t *testing.T) {
	sizetest.LongOnly(t)
	for _, name := range []string{"east", "west"} {
		simulateOlderDisks(t, "promotion of the "+name, layouts["one server"], func(b *olderDisksBed) {
			region := map[string]*cluster.Region{"east": b.East, "west": b.West}[name]
			b.makeTwoStandbys(b.West.All())
			awaitAdvice(region.Metas[0], "metadata_outdated")
			b.run(region.Metas[0], promoteCommand, 0, "older disks")
			b.requireNewest(region)
			b.run(region.Metas[0], "audit list", 0, "promote-region")
		})
	}
	simulateOlderDisks(t, "recovery of servers", layouts["one server"], func(b *olderDisksBed) {
		b.makeTwoStandbys(b.West.All())
		b.run(b.West.Metas[0], "meta recover", 5, "group 1 continues with a standby's data")
		b.requireWrites(b.West, 0, "newest")
		if audit := b.West.Metas[0].MustCLI("audit", "list"); !strings.Contains(audit, "recover-metadata") || strings.Contains(audit, "promote-region") {
			b.T.Errorf("the recovery is not audited as one:\n%s", audit)
		}
	})
	simulateOlderDisks(t, "long link", layouts["small"], func(b *olderDisksBed) {
		b.Delay(400 * time.Millisecond)
		b.makeTwoStandbys(b.West.All())
		b.run(b.East.Metas[0], awaitAdvice(b.East.Metas[0], "metadata_outdated"), 5)
		b.requireWrites(b.West, 0, "newest")
	})
	simulateOlderDisks(t, "each region has a newer group", cluster.Shape{Groups: []int{1, 1}}, func(b *olderDisksBed) {
		b.copyDisks(slices.Concat(b.West.Metas, b.West.Groups[0]))
		mustSwitch(b.Metas[0], "west")
		b.change(b.West)
		b.Cut()
		b.await(b.West.Groups[1][0], b.tokens[1], "OK", "SET", "unsent", "yes")
		b.putBack(b.West)
		for _, manner := range []machinetest.Manner{machinetest.Fails, machinetest.Works} { // What was on its way is dropped.
			cluster.SetLinks(b.East.All(), b.West.All(), manner)
		}
		b.run(b.East.Metas[0], awaitAdvice(b.East.Metas[0], "metadata_outdated"), 5, "group 1 continues with a standby's data")
		b.requireNewest(b.West)
		b.await(b.East.Groups[1][0], b.tokens[1], "yes", "GET", "unsent")
		b.run(b.West.Metas[0], "audit list", 0, "late")
	})
	simulateOlderDisks(t, "refusals", layouts["small"], func(b *olderDisksBed) {
		east, west := b.East.Metas[0], b.West.Metas[0]
		const former = "the-secret-of-a-former-admin"
		b.run(east, "token create default --role admin --secret "+former, 0)
		time.Sleep(2 * time.Second)
		b.copyDisks(b.West.All())
		b.run(east, "token revoke default "+former, 0)
		b.makeTwoStandbys(nil)
		command := awaitAdvice(west, "metadata_outdated")
		b.run(west, command+" --token "+former, 1, "revoked")
		b.run(east, command+" --token "+b.tokens[0], 1, "role admin")
		b.run(west, command+" --from-node meta-1", 1, "omit --from-node")
		b.run(east, command+" --dry-run", 0, "nothing was changed")
		for _, p := range b.East.Data() {
			p.Kill()
		}
		b.run(west, command, 1, "data node data-1", "--accept-loss")
		if b.countLines(b.West.All(), "fenced") > 0 {
			b.T.Error("a node was fenced")
		}
		b.East.Start()
		time.Sleep(3 * time.Second)
		b.run(west, command, 5)
		b.requireNewest(b.West)
	})
	for _, step := range []string{"fenced the metadata nodes", "fenced the data nodes", "STEP_ACCEPT", "began the new history"} {
		simulateOlderDisks(t, "crash at "+step, layouts["three servers"], func(b *olderDisksBed) {
			west := b.West.Metas[0]
			b.makeTwoStandbys(b.West.All())
			command := awaitAdvice(west, "metadata_outdated")
			cluster.Must(b.T, west.Computer.Disk.SyncAll())
			b.at(step, func() { go west.Signal(os.Kill) })
			b.run(west, command, 1)
			west.CutPower()
			west.Start()
			b.followAdvice(west)
			b.requireNewest(b.West)
		})
	}
}
