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
	"github.com/atolldb/atoll/internal/testkit/programtest"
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
	b := &searchBed{recoveryCluster: startRecoveryCluster(t, 2, 2)}
	b.work = searchtest.Workload{TB: t, Rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), Keys: 3500}
	b.connect(b.owner("acme").Primary())
	b.work.CreateIndexes()
	for range 2 * b.work.Keys {
		b.work.Do(b.work.NewDocument()...)
	}
	steps := slices.Repeat([]func(){b.killPrimary, b.failOver, b.move, b.move, b.restore}, *searchRounds)
	for _, i := range b.work.Rand.Perm(len(steps)) {
		t.Log("step", i%5)
		b.work.Must("FT.DROPINDEX", []string{searchtest.HashIndex, searchtest.JSONIndex}[b.work.Rand.IntN(2)])
		b.work.CreateIndexes()
		b.work.Must("WAIT", "1", "0")
		b.underWrites(steps[i])
		b.checkAllNodes()
	}
	cluster.KillAndVerifyStores(b.groups...)
}

// TestPendingIndexUpdatesThroughFaults begins each step right after the deletion of a document whose index rows take many transactions.
func TestPendingIndexUpdatesThroughFaults(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	const indexes = 6
	b := &searchBed{recoveryCluster: startRecoveryCluster(t, 2, 2), work: searchtest.Workload{TB: t}}
	b.connect(b.owner("acme").Primary())
	for i := range indexes {
		b.work.Must("FT.CREATE", fmt.Sprint(i), "PREFIX", "1", "large", "SCHEMA", "tags", "TAG")
	}
	var tags strings.Builder
	for i := range 40_000 {
		fmt.Fprint(&tags, i, ",")
	}
	for _, step := range []func(){func() {}, b.killPrimary, b.failOver, b.move, b.restore} {
		b.connect(b.owner("acme").Primary())
		b.work.Must("HSET", "large", "tags", tags.String())
		b.work.Must("WAIT", "1", "0")
		b.work.Must("DEL", "large")
		b.work.Must("WAIT", "1", "0")
		step()
		b.client("acme")
		for _, node := range b.owner("acme").Nodes {
			b.connect(node)
			cluster.WaitFor(t, func() bool { return b.work.Do("SET", "other:mark", "x")[0] == "OK" })
			if got := b.work.Must("FT.SEARCH", fmt.Sprint(indexes-1), "@tags:{9999}", "NOCONTENT"); got[0] != "0" {
				t.Errorf("a query finds %q", got)
			}
		}
		cluster.WaitFor(t, func() bool { return b.work.Info(fmt.Sprint(indexes-1), "total_index_memory_sz_mb") == "0" })
	}
	cluster.KillAndVerifyStores(b.groups...)
}

// TestLargeDropThroughFaults sends FT.DROPINDEX DD through a replica, and interrupts its steps. The tenant's settings stay too.
func TestLargeDropThroughFaults(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	const batchKeys = 1000
	batches := 25
	var nodeArgs []string
	if programtest.Race() {
		// The last step is as large as the memory budget allows. With the default budget, it would come close to its time limit.
		batches, nodeArgs = 8, []string{"--memory", "512MiB"}
	}
	const fill = "for i = 1, ARGV[2] do redis.call('HSET', 'doc:' .. ARGV[1] .. ':' .. i .. string.rep('x', 4000), 'n', i) end return 1"
	b := &searchBed{recoveryCluster: startRecoveryClusterWithArgs(t, nodeArgs, 2, 2), work: searchtest.Workload{TB: t}}
	b.connect(b.owner("acme").Primary())
	b.work.Must("FT.CONFIG", "SET", "DEFAULT_DIALECT", "3")
	for _, fault := range []func(){func() {}, b.killPrimary, b.move} {
		b.work.Must("FT.CREATE", "i", "PREFIX", "1", "doc:", "SCHEMA", "n", "NUMERIC")
		for batch := range batches {
			b.work.Must("EVAL", fill, "0", fmt.Sprint(batch), fmt.Sprint(batchKeys))
		}
		b.work.Must("WAIT", "1", "0")
		group := b.owner("acme")
		client := cluster.OpenSession(t, group.Nodes[1-slices.Index(group.Nodes, group.Primary())], b.tokens["acme"])
		cluster.Must(t, client.Send("FT.DROPINDEX", "i", "DD"))
		cluster.WaitFor(t, func() bool { return b.work.Must("DBSIZE")[0] != fmt.Sprint(batches*batchKeys) })
		t.Log("keys before the fault:", b.work.Must("DBSIZE"))
		fault()
		reply, err := client.Reply()
		t.Log(reply, err)
		b.client("acme")
		b.connect(b.owner("acme").Primary())
		if err != nil || strings.HasPrefix(reply[0], "-MAYBE ") {
			t.Log("repeated:", b.work.Do("FT.DROPINDEX", "i", "DD"))
		}
		got := slices.Concat(b.work.Must("KEYS", "doc:*"), b.work.Do("FT.INFO", "i"), b.work.Must("FT.CONFIG", "GET", "DEFAULT_DIALECT"))
		if want := []string{"-Unknown index name", "DEFAULT_DIALECT", "3"}; !slices.Equal(got, want) {
			t.Fatalf("after the reply %q: got %.40q, want %q", reply, got[:min(len(got), 5)], want)
		}
	}
	cluster.KillAndVerifyStores(b.groups...)
}

type searchBed struct {
	*recoveryCluster
	work searchtest.Workload
}

func (b *searchBed) connect(node *cluster.Process) {
	c := cluster.OpenSession(b.T, node, b.tokens["acme"])
	b.work.Do = func(args ...string) []string {
		reply, err := c.Do(args...)
		cluster.Must(b.T, err)
		return reply
	}
}

// underWrites runs a step while a client writes, until it has finished or has lost its connection.
func (b *searchBed) underWrites(step func()) {
	c := cluster.OpenSession(b.T, b.owner("acme").Primary(), b.tokens["acme"])
	var writer sync.WaitGroup
	defer writer.Wait()
	writer.Go(func() {
		for i := range 1000 {
			write := b.work.Write()
			if i%20 == 0 {
				write = b.work.ExpiringWrite()
			}
			if _, err := c.Do(write...); err != nil {
				return
			}
			time.Sleep(time.Millisecond) // This spreads the writes over the step.
		}
	})
	step()
}

func (b *searchBed) killPrimary() {
	primary := b.owner("acme").Primary()
	primary.Kill()
	primary.Restart()
}

func (b *searchBed) failOver() {
	node := b.loseWrites(func(c *redis.Client) { cluster.Must(b.T, c.HSet(b.Context(), "doc:lost", "tags", "red").Err()) })
	b.succeed("lost", "restore", node, "--overwrite")
	b.succeed("lost", "remove", node, "--yes")
}

func (b *searchBed) restore() {
	b.succeed("ns", "restore", "acme", "--at", restorePoint())
}

// checkAllNodes leaves the workload connected to the last node, which may be a replica.
func (b *searchBed) checkAllNodes() {
	b.client("acme")
	time.Sleep(2 * searchtest.ShortTTL * time.Millisecond)
	for _, node := range b.owner("acme").Nodes {
		b.connect(node)
		// After a write of its own, a replica's session sees all earlier writes.
		cluster.WaitFor(b.T, func() bool { return b.work.Do("SET", "other:mark", "x")[0] == "OK" })
		cluster.WaitFor(b.T, func() bool {
			return b.work.Info(searchtest.HashIndex, "indexing") == "0" && b.work.Info(searchtest.JSONIndex, "indexing") == "0"
		})
		b.work.Check(30)
	}
}
