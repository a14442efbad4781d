package sharding

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A primary drops stale copies while its in-sync replica is down, and is then replaced by that replica. The copies must
// still be listed, so that the new primary drops them too.
func TestDropSurvivesFailover(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		source := cluster.StartGroup(t, 2, "--delete-grace", "0")
		meta := source.Meta
		other := meta.AddGroup(t, 1, nil)
		primary := source.AwaitInSync()
		// A revived copy is reported as stray only if a move has brought it. Any other would stay on the disk unnoticed.
		tokens := map[string]string{"arrived": other.CreateNamespace("arrived"), "native": source.CreateNamespace("native")}
		old, replica := source.Nodes[primary], source.Nodes[1-primary]
		for _, token := range tokens {
			untilSet(old, token, "key", "value")
		}
		meta.MoveAndWait("arrived", 1, "--force")
		replica.AwaitValue(tokens["arrived"], "key", "value")
		meta.AwaitOutput(`drop-stale-copy`, "audit", "list") // A move back could otherwise overtake the report of this drop.
		replica.LinkTo(old).Set(machinetest.Fails)
		meta.MoveAndWait("arrived", 2, "--force")
		meta.MoveAndWait("native", 2, "--force")
		untilDrops := func(p *cluster.Process) {
			t.Helper()
			cluster.WaitFor(t, func() bool { return strings.Count(p.Log(), "dropped a stale copy") == len(tokens) })
		}
		untilDrops(old)

		old.Kill()
		replica.LinkTo(old).Set(machinetest.Works)
		untilDrops(replica)
		old.Start()                                                     // It is still in the in-sync set.
		meta.AwaitOutput(`(?s)(drop-stale-copy.*){3}`, "audit", "list") // The first was that of the other group.
		meta.MoveAndWait("arrived", 1, "--force")
		replica.AwaitValue(tokens["arrived"], "key", "value")
	})
}

// The metadata leader is killed during a drain, while some moves run and the others are queued. Its successor finishes all of them without
// another request, and no acknowledged write is lost.
func TestDrainSurvivesLeaderChange(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Metas: 3, Groups: []int{1, 1}})
		metas, drained := c.Metas, c.Groups[1]
		names, tokens := []string{"a", "b", "c", "d"}, map[string]string{}
		ballast := strings.Repeat("0123456789", 20_000) // takes three seconds at the lowest rate
		for _, name := range names {
			tokens[name] = drained.CreateNamespace(name)
			untilSet(drained.Nodes[0], tokens[name], "ballast", ballast)
		}
		finishWrites := writeThrough(t, tokens["a"], c.Data[0])

		metas[0].AwaitOutput(`(?s)(\n[a-d] +2 +1 .*){4}`, "group", "evacuate", "2", "--dry-run")
		metas[0].MustCLI("group", "evacuate", "2", "--rate", "64KiB", "--no-wait")
		metas[0].AwaitMoves("copying", func(moves []adminapi.Move) bool {
			return slices.ContainsFunc(moves, func(m adminapi.Move) bool { return m.Progress != nil })
		})
		info, err := metas[0].Admin().Cluster(t.Context())
		cluster.Must(t, err)
		leader := slices.IndexFunc(metas, func(p *cluster.Process) bool { return cluster.FlagValue(p.Args, "--node-id") == info.LeaderID })
		metas[leader].Kill()

		survivor := metas[(leader+1)%len(metas)]
		survivor.AwaitMoves("finishing the drain", func(moves []adminapi.Move) bool {
			return len(moves) == len(names) && !slices.ContainsFunc(moves, func(m adminapi.Move) bool { return m.State != adminapi.MoveDone || m.To != 1 })
		})
		drained.Nodes[0].Kill()
		for _, name := range names {
			c.Data[0].AwaitValue(tokens[name], "ballast", ballast)
		}
		finishWrites(c.Data[0])
	})
}

// writeThrough writes new keys through the nodes in turn. The returned function waits for further acknowledgements, stops the writes, and
// checks that the owner has each acknowledged key.
func writeThrough(t *testing.T, token string, nodes ...*cluster.Process) (finish func(owner *cluster.Process)) {
	w := &cluster.Writer{Name: fmt.Sprint(time.Now().UnixMilli())}
	for _, node := range nodes {
		w.Nodes = append(w.Nodes, node.Redis(token))
	}
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { w.Run(ctx) })
	t.Cleanup(writer.Wait)
	return func(owner *cluster.Process) {
		t.Helper()
		before := w.AckedCount()
		cluster.WaitFor(t, func() bool { return w.AckedCount() > before+len(nodes) })
		stop()
		writer.Wait()
		if n, err := owner.Redis(token).Exists(t.Context(), w.Acked...).Result(); int(n) != len(w.Acked) {
			t.Fatalf("%d of %d acknowledged writes are left: %v", n, len(w.Acked), err)
		}
	}
}

// Either primary is killed while the rows are copied, between the arrival and the switch, or after the switch. The move
// ends all the same, and no acknowledged write is lost.
func TestMoveSurvivesKills(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := startGroupsInSync(t, 2, 2)
		token := groups[0].Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, Durability: "replicated"})
		untilSet(groups[0].Primary(), token, "ballast", strings.Repeat("0123456789", 100_000))
		for _, step := range sizetest.Pick(t, []string{"arrived"}, []string{"copying", "arrived", "switched"}) {
			for i, from := range groups { // Group 1 is first the source, and then the target.
				to := groups[1-i]
				t.Logf("killing the primary of group 1 in a move to group %d: %s", to.ID, step)
				finishWrites := writeThrough(t, token, slices.Concat(from.Nodes, to.Nodes)...)
				killDuringMove(from, to, groups[0].Primary(), step)
				finishWrites(to.Primary())
			}
		}
		cluster.KillAndVerifyStores(groups...)
	})
}

func killDuringMove(from, to *cluster.Group, victim *cluster.Process, step string) {
	const sending, arrived = "sending a namespace", "the copy of a namespace is complete"
	meta := from.Meta
	source, target := from.Primary(), to.Primary()
	sent, arrivals := strings.Count(source.Log(), sending), strings.Count(target.Log(), arrived)
	done := func(moves []adminapi.Move) bool { return moves[0].State == adminapi.MoveDone }
	meta.AwaitOutput("acme", "ns", "move", "acme", "--to", fmt.Sprint(to.ID), "--rate", "1MiB", "--no-wait")
	cluster.WaitFor(from.T, func() bool { return strings.Count(source.Log(), sending) > sent })
	switch step {
	case "arrived": // Without the metadata service, the move stops just before the switch.
		meta.Signal(syscall.SIGSTOP)
		cluster.WaitFor(from.T, func() bool { return strings.Count(target.Log(), arrived) > arrivals })
	case "switched":
		meta.AwaitMoves("switching", done)
	}
	victim.Kill()
	meta.Signal(syscall.SIGCONT)
	victim.Restart()
	meta.AwaitMoves("ending the move", done)
	from.AwaitInSync()
	to.AwaitInSync()
}
