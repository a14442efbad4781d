package sharding

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

var balanceHours = flag.Int("balance.hours", 0, "simulated hours of TestBalanceFromATimer; raise -simulation.timeout too")

// Two timers run a balance at the same instants. The first round evens out the bytes and the second the load. Nothing moves after
// that: neither after an election nor, with -balance.hours 26, when the pins have expired.
func TestBalanceFromATimer(t *testing.T) {
	if *balanceHours == 0 {
		sizetest.LongOnly(t)
	}
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Metas: sizetest.Pick(t, 1, 3), Groups: []int{1, 1}})
		meta, first := c.Metas[0], c.Groups[0]
		for name, size := range map[string]int{"sharded": 4 << 20, "a": 1 << 20, "b": 1 << 20, "c": 1 << 20, "d": 1 << 20} {
			token := first.CreateNamespace(name)
			for _, key := range []string{"a", "b"} { // One in each half of the slots.
				untilSet(first.Nodes[0], token, key, strings.Repeat("x", size/2))
			}
		}
		meta.Reshard("sharded", 2)
		defer startBursts(t, first)()

		moved := map[uint64]bool{}
		wantReasons := map[int][]string{0: {"bytes", "bytes"}, 1: {"commands", "commands"}}
		pauses := []time.Duration{0, 11 * time.Minute, 0}
		if *balanceHours > 0 {
			pauses = append(pauses[:1], slices.Repeat([]time.Duration{time.Hour}, *balanceHours)...)
		}
		for round, pause := range pauses {
			time.Sleep(pause)
			if round%10 == 2 {
				for _, m := range c.Metas {
					m.Stop()
					m.Restart()
				}
			}
			moves, want := balanceTwiceAtOnce(t, c), wantReasons[round]
			if len(moves) != len(want) {
				t.Fatalf("round %d has moved %+v, want moves because of %v", round, moves, want)
			}
			for i, m := range moves {
				if moved[m.ShardID()] || m.Namespace == "sharded" || !strings.Contains(m.Reason, want[i]) {
					t.Fatalf("round %d has moved %+v, after the shards %v", round, m, moved)
				}
				moved[m.ShardID()] = true
			}
		}
		meta.CLIPrints(`SIZE\nsharded .* 1,2 +2 +4\d{6}\n`, "ns", "list", "--sort", "size")
		meta.CLIPrints(`(?s)\nsharded .*\nbusy`, "ns", "list", "--sort", "group")
		largest, err := meta.Admin().NamespacePage(t.Context(), adminapi.NamespaceQuery{Sort: adminapi.SortBytes, Limit: 1})
		if err != nil || largest.Namespaces[0].Name != "sharded" {
			t.Errorf("the largest namespace: %+v, %v", largest, err)
		}
	})
}

// startBursts creates four namespaces that each average 40 commands a second. They take turns, so no single second is typical.
func startBursts(t *testing.T, g *cluster.Group) (stop func()) {
	var bursts []func()
	for i := range 4 {
		client := g.Nodes[0].Redis(g.CreateNamespace(fmt.Sprint("busy", i)))
		bursts = append(bursts, func() {
			pipeline := client.Pipeline()
			for range 800 {
				pipeline.Exists(t.Context(), "key")
			}
			if _, err := pipeline.Exec(t.Context()); err != nil {
				t.Errorf("a burst of namespace %d: %v", i, err)
			}
		})
	}
	turn := 0
	return retry.Every(context.Background(), 5*time.Second, func() {
		bursts[turn%len(bursts)]()
		turn++
	})
}

// balanceTwiceAtOnce returns the moves of both runs, once they are done.
func balanceTwiceAtOnce(t *testing.T, c *cluster.Cluster) []adminapi.PlannedMove {
	var plans [2]adminapi.MovePlan
	var runs sync.WaitGroup
	for i := range plans {
		runs.Go(func() {
			stdout, stderr, err := c.Metas[i%len(c.Metas)].CLI("cluster", "balance", "-o", "json")
			if err == nil {
				err = json.Unmarshal([]byte(stdout), &plans[i])
			}
			if err != nil {
				t.Errorf("%v: %s", err, stderr)
			}
		})
	}
	runs.Wait()
	return slices.Concat(plans[0].Moves, plans[1].Moves)
}
