package recovery

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/searchtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var searchRounds = flag.Int("search.rounds", 1, "how often TestSearchThroughFaults takes each step")

// TestSearchThroughFaults takes two indexes through kills, failovers, moves and restores, in random order. Each step begins during a
// backfill and under writes. Afterwards every node's queries must agree with a scan, and at the end its rows with a rebuild.
// The nodes are real processes, because a backfill takes no simulated time, so no step could interrupt it.
func TestSearchThroughFaults(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	h := &searchHistory{recoveryCluster: startRecoveryCluster(t, 2, 2)}
	h.work = searchtest.Workload{TB: t, Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), Keys: 3500}
	h.connect(h.owner("acme").Primary())
	h.work.CreateIndexes()
	for range 2 * h.work.Keys {
		h.work.Do(h.work.NewDocument()...)
	}
	steps := slices.Repeat([]func(){h.killPrimary, h.failOver, h.move, h.move, h.restore}, *searchRounds)
	for _, i := range h.work.Rand.Perm(len(steps)) {
		t.Log("step", i%5)
		h.work.Must("FT.DROPINDEX", []string{searchtest.HashIndex, searchtest.JSONIndex}[h.work.Rand.IntN(2)])
		h.work.CreateIndexes()
		h.work.Must("WAIT", "1", "0")
		h.underWrites(steps[i])
		h.checkAllNodes()
	}
	cluster.KillAndVerifyStores(h.groups...)
}

// TestPendingIndexUpdatesThroughFaults begins each step right after the deletion of a document whose index rows take many transactions.
func TestPendingIndexUpdatesThroughFaults(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	const indexes = 6
	h := &searchHistory{recoveryCluster: startRecoveryCluster(t, 2, 2), work: searchtest.Workload{TB: t}}
	h.connect(h.owner("acme").Primary())
	for i := range indexes {
		h.work.Must("FT.CREATE", fmt.Sprint(i), "PREFIX", "1", "large", "SCHEMA", "tags", "TAG")
	}
	var tags strings.Builder
	for i := range 40_000 {
		fmt.Fprint(&tags, i, ",")
	}
	for _, step := range []func(){func() {}, h.killPrimary, h.failOver, h.move, h.restore} {
		h.connect(h.owner("acme").Primary())
		h.work.Must("HSET", "large", "tags", tags.String())
		h.work.Must("WAIT", "1", "0")
		h.work.Must("DEL", "large")
		h.work.Must("WAIT", "1", "0")
		step()
		h.client("acme")
		for _, node := range h.owner("acme").Nodes {
			h.connect(node)
			cluster.WaitFor(t, func() bool { return h.work.Do("SET", "other:mark", "x")[0] == "OK" })
			if got := h.work.Must("FT.SEARCH", fmt.Sprint(indexes-1), "@tags:{9999}", "NOCONTENT"); got[0] != "0" {
				t.Errorf("a query finds %q", got)
			}
		}
		cluster.WaitFor(t, func() bool { return h.work.Info(fmt.Sprint(indexes-1), "total_index_memory_sz_mb") == "0" })
	}
	cluster.KillAndVerifyStores(h.groups...)
}

// TestLargeDropThroughFaults sends FT.DROPINDEX DD through a replica, and interrupts its steps. The tenant's settings stay too.
func TestLargeDropThroughFaults(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	const batches, batchKeys = 25, 1000
	const fill = "for i = 1, ARGV[2] do redis.call('HSET', 'doc:' .. ARGV[1] .. ':' .. i .. string.rep('x', 4000), 'n', i) end return 1"
	h := &searchHistory{recoveryCluster: startRecoveryCluster(t, 2, 2), work: searchtest.Workload{TB: t}}
	h.connect(h.owner("acme").Primary())
	h.work.Must("FT.CONFIG", "SET", "DEFAULT_DIALECT", "3")
	for _, fault := range []func(){func() {}, h.killPrimary, h.move} {
		h.work.Must("FT.CREATE", "i", "PREFIX", "1", "doc:", "SCHEMA", "n", "NUMERIC")
		for batch := range batches {
			h.work.Must("EVAL", fill, "0", fmt.Sprint(batch), fmt.Sprint(batchKeys))
		}
		h.work.Must("WAIT", "1", "0")
		group := h.owner("acme")
		client := cluster.OpenSession(t, group.Nodes[1-slices.Index(group.Nodes, group.Primary())], h.tokens["acme"])
		cluster.Must(t, client.Send("FT.DROPINDEX", "i", "DD"))
		cluster.WaitFor(t, func() bool { return h.work.Must("DBSIZE")[0] != fmt.Sprint(batches*batchKeys) })
		t.Log("keys before the fault:", h.work.Must("DBSIZE"))
		fault()
		reply, err := client.Reply()
		t.Log(reply, err)
		h.client("acme")
		h.connect(h.owner("acme").Primary())
		if err != nil || strings.HasPrefix(reply[0], "-MAYBE ") {
			h.work.Do("FT.DROPINDEX", "i", "DD")
		}
		got := slices.Concat(h.work.Must("KEYS", "doc:*"), h.work.Do("FT.INFO", "i"), h.work.Must("FT.CONFIG", "GET", "DEFAULT_DIALECT"))
		if want := []string{"-Unknown index name", "DEFAULT_DIALECT", "3"}; !slices.Equal(got, want) {
			t.Fatalf("after the reply %q: got %.40q, want %q", reply, got[:min(len(got), 5)], want)
		}
	}
	cluster.KillAndVerifyStores(h.groups...)
}

type searchHistory struct {
	*recoveryCluster
	work searchtest.Workload
}

func (h *searchHistory) connect(node *cluster.Process) {
	c := cluster.OpenSession(h.T, node, h.tokens["acme"])
	h.work.Do = func(args ...string) []string {
		reply, err := c.Do(args...)
		cluster.Must(h.T, err)
		return reply
	}
}

// underWrites runs a step while a client writes, until it has finished or has lost its connection.
func (h *searchHistory) underWrites(step func()) {
	c := cluster.OpenSession(h.T, h.owner("acme").Primary(), h.tokens["acme"])
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for i := range 1000 {
			write := h.work.Write()
			if i%20 == 0 {
				write = h.work.ExpiringWrite()
			}
			if _, err := c.Do(write...); err != nil {
				return
			}
			time.Sleep(time.Millisecond) // This spreads the writes over the step.
		}
	})
	step()
}

func (h *searchHistory) killPrimary() {
	primary := h.owner("acme").Primary()
	primary.Kill()
	primary.Restart()
}

func (h *searchHistory) failOver() {
	node := h.loseWrites(func(c *redis.Client) { cluster.Must(h.T, c.HSet(h.Context(), "doc:lost", "tags", "red").Err()) })
	h.succeed("lost", "restore", node, "--overwrite")
	h.succeed("lost", "remove", node, "--yes")
}

func (h *searchHistory) restore() {
	h.succeed("ns", "restore", "acme", "--at", restorePoint())
}

// checkAllNodes leaves the workload connected to the last node, which may be a replica.
func (h *searchHistory) checkAllNodes() {
	h.client("acme")
	time.Sleep(2 * searchtest.ShortTTL * time.Millisecond)
	for _, node := range h.owner("acme").Nodes {
		h.connect(node)
		// After a write of its own, a replica's session sees all earlier writes.
		cluster.WaitFor(h.T, func() bool { return h.work.Do("SET", "other:mark", "x")[0] == "OK" })
		cluster.WaitFor(h.T, func() bool {
			return h.work.Info(searchtest.HashIndex, "indexing") == "0" && h.work.Info(searchtest.JSONIndex, "indexing") == "0"
		})
		h.work.Check(30)
	}
}
