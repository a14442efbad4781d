package regions

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var (
	promotionSmall = cluster.Shape{Groups: []int{2}}
	promotionLarge = cluster.Shape{Groups: []int{2}, Metas: 3}
)

func TestPromotion(t *testing.T) {
	losses := map[string]func(*promotionBed){
		"killed": func(b *promotionBed) { b.East.Kill() },
		"cut":    func(b *promotionBed) { b.Cut() },
		"restarted": func(b *promotionBed) {
			b.Cut()
			b.West.Kill()
			b.West.Start()
			for _, p := range b.West.Metas {
				cluster.WaitFor(b.T, func() bool {
					_, _, err := p.CLI("region", "promote", "--dry-run")
					return err == nil
				})
			}
		},
	}
	shapes := map[string]cluster.Shape{"separate": {Groups: []int{2, 2}}, "servers": {Groups: []int{3}, Metas: 3, Servers: true}}
	for loss, lose := range losses {
		for layout, shape := range shapes {
			simulatePromotion(t, layout+" "+loss, shape, func(b *promotionBed) {
				west := b.West.Metas[0]
				b.run(b.Metas[0], "group update 1 --failover-after 47s --wait 10s", 0)
				lose(b)
				fullSyncs := b.countLines(b.West.Data(), "a full sync is needed")
				b.run(west, promoteCommand, 0, "all groups take writes", time.Now().UTC().Format(time.DateOnly))
				for group := range b.Groups {
					b.requireWrites(b.West, group, "first")
				}
				if b.countLines(b.West.Data(), "a full sync is needed") != fullSyncs {
					b.T.Error("a node took a full sync")
				}
				b.run(west, "group status 1", 0, "47s")
				b.run(west, "audit list", 0, "promote-region")
				b.run(west, "region promote --dry-run", 0, "already promoted", "nothing was changed")
				if strings.Contains(west.MustCLI("audit", "list"), "repeat-region-promotion") {
					b.T.Error("a dry run was audited as a promotion")
				}
				b.run(b.West.Metas[len(b.West.Metas)-1], promoteCommand, 0, "already promoted")
			})
		}
	}
}

func TestPromotionRefusals(t *testing.T) {
	simulatePromotion(t, "nothing changes", promotionLarge, func(b *promotionBed) {
		west := b.West.Metas[0]
		b.run(west, promoteCommand, 1, "region east still answers", "atoll region switch west")
		b.run(west, "region promote --dry-run", 1, "west-data-", "would be refused")
		b.run(b.Metas[0], promoteCommand, 1, "in the active region east")
		b.Cut()
		b.run(west, "region promote", 1, "--accept-loss")
		b.run(west, promoteCommand+" north", 1, "is in region west")
		b.run(west, promoteCommand+" --token not-a-token-of-this-cluster", 1, "unknown")
		b.run(west, promoteCommand+" --token "+b.tokens[0], 1, "role admin")
		b.run(west, "region promote --dry-run", 0, "nothing was changed")
		b.West.Metas[1].Kill()
		b.West.Metas[2].Kill()
		b.run(west, promoteCommand, 1, "majority")
		b.Heal()
		b.set(0, "second", b.West.Data()...)
		if b.countLines(b.West.All(), "fenced") > 0 {
			b.T.Error("a node was fenced")
		}
	})
	simulatePromotion(t, "a data node with a full disk", promotionSmall, func(b *promotionBed) {
		b.Cut()
		disk := &b.West.Data()[0].Computer.Disk
		b.at("fenced the metadata nodes", func() { disk.SetUsedPercent(100) })
		b.run(b.West.Metas[0], promoteCommand, 1, "west-data-1", "no space")
		disk.SetUsedPercent(0)
		b.Heal()
		b.set(0, "second", b.West.Data()...)
	})
	simulatePromotion(t, "survivors without a quorum", promotionLarge, func(b *promotionBed) {
		b.Metas[1].Kill()
		b.Metas[2].Kill()
		b.West.Metas[2].Kill()
		b.run(b.West.Metas[0], promoteCommand, 0, "is still a primary")
		b.requireWrites(b.West, 0, "first")
	})
}

func TestPromotionTakesTheNewest(t *testing.T) {
	simulatePromotion(t, "view and log", promotionSmall, func(b *promotionBed) {
		east, west, current := b.Metas[0], b.West.Metas[0], b.West.Data()[1]
		const secret = "the-secret-of-a-former-admin"
		former, err := east.Admin().CreateToken(b.T.Context(), "default", adminapi.CreateToken{Role: "admin", Secret: secret})
		cluster.Must(b.T, err)
		b.run(west, "ns list --token "+secret, 0)
		cluster.SetLinks(b.East.All(), b.West.Metas, machinetest.Hangs)
		b.run(east, "token revoke default "+former.Token.ID, 0)
		late := east.CreateNamespace("late")
		cluster.SetLinks(b.East.All(), b.West.Data()[:1], machinetest.Hangs)
		b.set(0, "second", current)
		b.await(current, late, "PONG", "PING")
		b.East.Kill()
		b.run(west, promoteCommand+" --token "+secret, 1, "revoked")
		if b.countLines(b.West.All(), "fenced") > 0 {
			b.T.Error("a revoked token has fenced a node")
		}
		b.run(west, promoteCommand, 0, "of node west-data-")
		b.requireWrites(b.West, 0, "second")
		b.await(current, late, "OK", "SET", "k", "v")
		b.run(west, "ns list --token "+secret, 1, "revoked")
	})
	simulatePromotion(t, "an absent standby", promotionSmall, func(b *promotionBed) {
		west, absent := b.West.Metas[0], b.West.Data()[1]
		cluster.SetLinks(b.East.All(), []*cluster.Process{west, b.West.Data()[0]}, machinetest.Hangs)
		b.run(b.Metas[0], "ns create late --wait 0s", 0)
		b.set(0, "second", absent)
		absent.Kill()
		b.East.Kill()
		b.run(west, promoteCommand, 5, "west-data-2 doesn't answer", "atoll group update 1 --min-insync 1")
		b.run(west, "group update 1 --min-insync 1 --wait 1s", 0)
		b.requireWrites(b.West, 0, "first")
		absent.Start()
		b.await(absent, b.tokens[0], "first", "GET", "k")
		b.awaitOutput(west, "lost show west-data-2", "tenant1")
	})
}

// The link breaks while the entries of a large transaction are on their way.
func TestPromotionTearsNoTransaction(t *testing.T) {
	const script = `for i = 1, 40 do redis.call('SET', 'part' .. i, string.rep('x', 500000)) end return 1`
	for _, delay := range []time.Duration{100 * time.Millisecond, 300 * time.Millisecond, 3 * time.Second} {
		simulatePromotion(t, delay.String(), promotionSmall, func(b *promotionBed) {
			_, err := b.Groups[0].Primary().Do(b.T.Context(), b.tokens[0], "EVAL", script, 0)
			cluster.Must(b.T, err)
			time.Sleep(delay)
			b.Cut()
			b.run(b.West.Metas[0], promoteCommand, 0)
			for _, p := range b.West.Data() {
				keys, err := p.Redis(b.tokens[0]).Keys(b.T.Context(), "part*").Result()
				b.T.Logf("%s has %d keys of the transaction", p.Computer.Name, len(keys))
				if err != nil || len(keys)%40 != 0 {
					b.T.Errorf("the transaction is torn: %v", err)
				}
			}
		})
	}
}

func TestPromotionAfterACrash(t *testing.T) {
	for _, step := range []string{"surveyed the nodes", "fenced the metadata nodes", "fenced the data nodes", "made the plan", "STEP_ACCEPT", "began the new history"} {
		for _, victim := range []string{"west-meta-1", "west-data-1"} {
			simulatePromotion(t, victim+" "+step, promotionLarge, func(b *promotionBed) {
				nodes := b.West.All()
				p := nodes[slices.IndexFunc(nodes, func(p *cluster.Process) bool { return p.Computer.Name == victim })]
				cluster.Must(b.T, p.Computer.Disk.SyncAll())
				b.East.Kill()
				b.at(step, func() { go p.Signal(os.Kill) })
				if _, _, err := b.West.Metas[0].CLI(strings.Fields(promoteCommand)...); err == nil {
					b.T.Fatal("the command has reported a success")
				}
				p.CutPower()
				p.Start()
				b.run(b.West.Metas[1], promoteCommand, 0)
				b.requireWrites(b.West, 0, "first")
			})
		}
	}
}

// The coordinator crashes, and the other region returns.
func TestPromotionFence(t *testing.T) {
	sizetest.LongOnly(t)
	simulatePromotion(t, "holds until it is lifted", promotionLarge, func(b *promotionBed) {
		coordinator := b.West.Metas[0]
		b.Cut()
		b.at("fenced the data nodes", func() { go coordinator.Signal(os.Kill) })
		b.run(coordinator, promoteCommand, 1, "repeat the command")
		coordinator.Kill()
		b.West.Start()
		b.Heal()
		b.set(0, "second")
		time.Sleep(30 * time.Second) // Nodes without a fence would catch up.
		b.await(b.West.Data()[1], b.tokens[0], "first", "GET", "k")
		b.West.Data()[0].CutPower()
		b.West.Start()
		b.run(b.Metas[0], "ns create late --wait 10s", 0, "not yet applied by west-data-1, west-data-2")
		b.run(b.West.Metas[1], "status", 1, "node west-meta-1 has begun to promote its region", "run atoll region promote --accept-loss again")
		b.run(b.West.Metas[1], promoteCommand, 1, "still answers", "was undone")
		b.set(0, "third", b.West.Data()...)
		b.West.WaitReady()
	})
}

func TestTwoPromotionsAtOnce(t *testing.T) {
	sizetest.LongOnly(t)
	for _, second := range []int{0, 1} {
		for _, step := range []string{"surveyed the nodes", "at once"} {
			simulatePromotion(t, fmt.Sprint(second, " ", step), promotionLarge, func(b *promotionBed) {
				b.East.Kill()
				var commands sync.WaitGroup
				outputs := make([]string, 2)
				start := func(i, node int) {
					commands.Go(func() { _, outputs[i], _ = b.West.Metas[node].CLI(strings.Fields(promoteCommand)...) })
				}
				if step == "at once" {
					start(1, second)
				} else {
					b.at(step, func() { start(1, second) })
				}
				start(0, 0)
				commands.Wait()
				b.T.Logf("%q", outputs)
				b.requireWrites(b.West, 0, "first")
				if count := strings.Count(b.West.Metas[2].MustCLI("audit", "list"), "promote-region"); count != 1 {
					b.T.Errorf("%d promotions took effect", count)
				}
			})
		}
	}
}

func TestPromotionWithoutAStandby(t *testing.T) {
	for _, returning := range []string{"data-2", "west-data-2"} {
		simulatePromotion(t, returning, cluster.Shape{Groups: []int{1, 1}}, func(b *promotionBed) {
			west := b.West.Metas[0]
			b.West.Groups[1][0].Kill()
			b.East.Kill()
			b.run(west, promoteCommand, 5, "group 2 has no usable data")
			b.requireWrites(b.West, 0, "first")
			p := b.East.Groups[1][0]
			if returning == "west-data-2" {
				p = b.West.Groups[1][0]
			}
			p.Start()
			b.awaitOutput(west, "node show "+returning, "waiting for its group's data")
			b.await(p, b.tokens[1], "LOADING", "GET", "k")
			b.run(west, "status", 0, "atoll group set-primary 2 NODE --accept-loss")
			b.forcePrimary(2, p)
			b.await(p, b.tokens[1], "first", "GETSET", "k", "first")
		})
	}
}

func TestPromotionAmidASwitch(t *testing.T) {
	for moment, line := range switchMoments {
		for _, name := range []string{"east", "west"} {
			simulatePromotion(t, name+" "+moment, promotionLarge, func(b *promotionBed) {
				survivor := map[string]*cluster.Region{"east": b.East, "west": b.West}[name]
				cut := make(chan struct{})
				b.at(line, func() {
					b.Cut()
					close(cut)
				})
				b.run(b.Metas[0], "region switch west --no-wait", 0)
				<-cut
				_, stderr, err := survivor.Metas[0].CLI(strings.Fields(promoteCommand)...)
				b.T.Log(stderr)
				if err != nil && !strings.Contains(stderr, "is in the active region west") { // The switch may have ended by itself.
					b.T.Fatal(err)
				}
				b.requireWrites(survivor, 0, "first")
			})
		}
	}
}

func TestPromotionCorners(t *testing.T) {
	simulatePromotion(t, "the new primary is lost at once", cluster.Shape{Groups: []int{3}}, func(b *promotionBed) {
		west, chosen := b.West.Metas[0], b.West.Data()[0]
		b.East.Kill()
		b.at("made the plan", func() { go chosen.Signal(os.Kill) })
		b.run(west, promoteCommand, 5, "west-data-1 has not begun to lead")
		b.run(west, "group set-primary 1 west-data-2 --accept-loss --insist", 0)
		b.await(b.West.Data()[1], b.tokens[0], "first", "GETSET", "k", "first")
	})
	simulatePromotion(t, "amid a full sync", promotionSmall, func(b *promotionBed) {
		syncing := b.West.Data()[0]
		syncing.Kill()
		syncing.Wipe()
		cut := make(chan struct{})
		b.at("a full sync is needed", func() {
			b.Cut()
			close(cut)
		})
		syncing.Start()
		<-cut
		b.run(b.West.Metas[0], promoteCommand, 0, "has not finished its first full sync")
		b.requireWrites(b.West, 0, "first")
	})
	simulatePromotion(t, "one region after another", promotionSmall, func(b *promotionBed) {
		north := b.DeclareRegion("north", promotionSmall)
		north.Start()
		north.WaitReady()
		active := b.East
		for _, next := range []*cluster.Region{b.West, north, b.East} {
			value := "from " + active.Name
			b.await(active.Data()[0], b.tokens[0], "first", "GET", "k")
			for _, p := range active.Data() {
				_, _ = p.Do(b.T.Context(), b.tokens[0], "SET", "mark", value) // One of them is the primary.
			}
			for _, p := range next.Data() {
				b.await(p, b.tokens[0], value, "GET", "mark")
			}
			next.WaitReady()
			active.Kill()
			b.run(next.Metas[0], promoteCommand, 0)
			b.requireWrites(next, 0, "first")
			active.Start()
			active = next
		}
	})
}
