package speed

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedGroup measures what two replicas cost their primary, and which nodes need a full sync after a failover. All
// nodes share this machine's processors and disk.
func testSpeedGroup(t *testing.T) {
	t.Run("replicas", testSpeedReplicas)
	t.Run("durability", testSpeedDurability)
	t.Run("replicated", testSpeedReplicated)
	t.Run("failover", testSpeedFailover)
	t.Run("wait", testSpeedWait)
}

// benchSet measures SET, without filling or warming.
func benchSet(p *cluster.Process, args ...string) []benchLine {
	p.T.Helper()
	return bench(p, append([]string{
		"--a", p.RESPAddr, "--workloads", "set", "--keys", strconv.Itoa(*speedBenchKeys), "--fill=false", "--warm=false",
		"--rounds", strconv.Itoa(*speedRounds), "--duration", speedRun.String(),
	}, args...)...)
}

// testSpeedReplicas compares `async` SETs on a primary with two replicas and on one without any. It then reports how far the replicas fall
// behind pipelined SETs.
func testSpeedReplicas(t *testing.T) {
	g, alone := cluster.StartGroup(t, 3), cluster.StartGroup(t, 1).Nodes[0]
	p := g.Nodes[g.AwaitInSync()]
	w := table(t, "SET, async\ttwo replicas\tnone\tratio\ttarget")
	for _, l := range benchSet(p, "--a-token", p.AdminToken(), "--b", alone.RESPAddr, "--b-token", alone.AdminToken(), "--pipelines", "1,16", "--warm=true") {
		fmt.Fprintf(w, "-P %d, the primary's cpu_us\t%.2f\t%.2f\t%.2f\tat most 1.25\n", l.Pipeline, l.A.CPU, l.B.CPU, l.A.CPU/l.B.CPU)
		fmt.Fprintf(w, "-P %d, commands/s\t%.0f\t%.0f\t%.2f (%.2f-%.2f)\t\n", l.Pipeline, l.A.Rate, l.B.Rate, l.Ratio.Median, l.Ratio.Least, l.Ratio.Most)
	}
	alone.Kill()

	first, _, _ := catchUp(g, p)
	long := time.Duration(*speedRounds) * *speedRun
	rate := benchSet(p, "--pipelines", "16", "--rounds", "1", "--duration", long.String())[0].A.Rate
	last, behind, took := catchUp(g, p)
	w = table(t, "SET -P 16 for\tcommands/s\tentries\tthe last replica is behind by\tand has applied them after")
	fmt.Fprintf(w, "%v\t%.0f\t%.0f\t%.0f\t%v\n", long, rate, last-first, behind, took.Round(time.Millisecond))
}

// catchUp waits until the replicas have applied the primary's log. It returns the log's last index, the largest replica lag in entries, and
// how long it waited.
func catchUp(g *cluster.Group, primary *cluster.Process) (index, behind float64, took time.Duration) {
	began := time.Now()
	index = infoNumber(g.T, primary, "replication", "master_repl_offset")
	cluster.WaitFor(g.T, func() bool {
		least := index
		for _, n := range g.Nodes {
			if n != primary {
				least = min(least, infoNumber(g.T, n, "replication", "slave_repl_offset"))
			}
		}
		behind = max(behind, index-least)
		return least == index
	})
	return index, behind, time.Since(began)
}

// testSpeedDurability compares `replicated` with `async` SETs on 200 connections, and counts the `durable` writes that share an fsync.
func testSpeedDurability(t *testing.T) {
	g := cluster.StartGroup(t, 3)
	p := g.Nodes[g.AwaitInSync()]
	const secret = "the-secret-of-"
	for _, name := range []string{"async", "replicated", "durable"} {
		g.Meta.MustCLI("ns", "create", name, "--durability", name, "--secret", secret+name)
	}
	w := table(t, "SET, 200 connections, two replicas\tmeasured\ttarget")
	l := benchSet(p, "--connections", "200", "--pipelines", "1", "--a-token", secret+"replicated", "--b", p.RESPAddr, "--b-token", secret+"async")[0]
	fmt.Fprintf(w, "replicated/s, async/s\t%.0f, %.0f: %.2f (%.2f-%.2f)\tat least 0.60\n", l.A.Rate, l.B.Rate, l.Ratio.Median, l.Ratio.Least, l.Ratio.Most)

	catchUp(g, p)
	var before []float64
	for _, n := range g.Nodes {
		before = append(before, infoNumber(t, n, "persistence", "log_fsyncs"))
	}
	long := time.Duration(*speedRounds) * *speedRun // one round, whose rate gives the number of writes
	rate := benchSet(p, "--connections", "200", "--pipelines", "1", "--a-token", secret+"durable", "--rounds", "1", "--duration", long.String())[0].A.Rate
	fmt.Fprintf(w, "durable/s\t%.0f\t\n", rate)
	for i, n := range g.Nodes {
		role := "a replica"
		if n == p {
			role = "the primary"
		}
		syncs := infoNumber(t, n, "persistence", "log_fsyncs") - before[i]
		fmt.Fprintf(w, "durable writes an fsync of %s\t%.0f\tat least 20\n", role, rate*long.Seconds()/max(syncs, 1))
	}
}

// testSpeedFailover kills a primary with -speed.restart-keys keys, at rest and under load, and reports the full syncs that follow.
func testSpeedFailover(t *testing.T) {
	g := cluster.StartGroup(t, 3)
	p, keys := g.Nodes[g.AwaitInSync()], strconv.Itoa(*speedRestartKeys)
	benchSet(p, "--keys", keys, "--fill=true", "--pipelines", "16", "--rounds", "1", "--duration", "100ms")
	catchUp(g, p)
	w := table(t, "SIGKILL of the primary, "+keys+" keys\tnode\twas in sync\tfull syncs")
	reportFailover(g, w, "at rest")

	p = g.Nodes[g.AwaitInSync()]
	from := infoNumber(t, p, "replication", "master_repl_offset")
	var load sync.WaitGroup
	defer load.Wait()
	load.Go(func() { // the load ends when the primary is killed
		_, _, _ = p.CLI("bench", "--a", p.RESPAddr, "--keys", keys, "--workloads", "set", "--pipelines", "16", "--rounds", "1", "--duration", "1m", "--fill=false", "--warm=false")
	})
	cluster.WaitFor(t, func() bool { return infoNumber(t, p, "replication", "master_repl_offset") > from+100 })
	time.Sleep(*speedRun) // not for ordering: the kill may come at any point of the load
	reportFailover(g, w, "under SET -P 16")
}

// reportFailover kills and restarts the primary, waits until all nodes are in sync, and prints how many full syncs each node needed.
func reportFailover(g *cluster.Group, w io.Writer, when string) {
	syncs := func(p *cluster.Process) (n int) {
		for _, name := range p.LogFiles {
			n += strings.Count(cluster.ReadText(name), "a full sync is needed")
		}
		return n
	}
	var before []int
	for _, n := range g.Nodes {
		before = append(before, syncs(n))
	}
	was, _, err := g.Meta.FirstGroupAndNodes(g.T.Context())
	if err != nil {
		g.T.Fatal(err)
	}
	former := slices.Index(g.IDs, was.Primary)
	next := g.KillPrimary(former)
	g.Nodes[former].Restart()
	g.AwaitInSync()
	for i, n := range g.Nodes {
		role := "replica"
		switch i {
		case former:
			role = "former primary"
		case next:
			role = "new primary"
		}
		fmt.Fprintf(w, "%s\t%s\t%t\t%d\n", when, role, slices.Contains(was.InSync, g.IDs[i]), syncs(n)-before[i])
	}
}
