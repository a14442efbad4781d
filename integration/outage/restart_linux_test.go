package outage

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/workload"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	increments = 100

	// headStart is how long nodes run before the next one starts. It is enough for an election and a failover.
	headStart = 7 * time.Second
)

// ending is a way in which all data nodes end.
type ending func(*bed)

func killed(b *bed)        { b.signalAndWait(b.data, syscall.SIGKILL) }
func stoppedAtOnce(b *bed) { b.signalAndWait(b.data, syscall.SIGTERM) }

// stoppedReplicasFirst leaves the primary no replica to hand its role to.
func stoppedReplicasFirst(b *bed) {
	nodes := b.primaryAndReplicas()
	b.signalAndWait(nodes[1:], syscall.SIGTERM)
	b.signalAndWait(nodes[:1], syscall.SIGTERM)
}

func (b *bed) signalAndWait(nodes []*node, signal syscall.Signal) {
	for _, n := range nodes {
		n.Signal(signal)
	}
	for _, n := range nodes {
		cluster.WaitFor(b.t, func() bool { return !n.Running() })
		if signal == syscall.SIGTERM && n.ExitErr != nil {
			b.t.Errorf("%s ended with %v", n.id, n.ExitErr)
		}
	}
}

// counter is a durable key that was incremented before all data nodes ended.
type counter struct {
	*bed
	nodes   []*node
	clients map[*node]*redis.Client
	copies  map[*node]string // Each node's directory before the first increment.
}

func (b *bed) countAndStop(o order, end ending) *counter {
	token := b.createNamespace("counter", workload.Durable)
	c := &counter{bed: b, nodes: b.settle(o), clients: map[*node]*redis.Client{}, copies: map[*node]string{}}
	for _, n := range c.nodes {
		c.clients[n] = n.client(token)
		b.must(c.clients[n].Set(b.t.Context(), "counter", 0, 0).Err())
		c.copies[n] = b.snapshot(n)
	}
	for range increments {
		b.must(c.clients[c.nodes[0]].Incr(b.t.Context(), "counter").Err())
	}
	end(b)
	b.logf("all data nodes have ended")
	return c
}

// snapshot copies the directory of a paused node, like a volume snapshot. A restart could begin an epoch, which would reveal the copy's age.
func (b *bed) snapshot(n *node) (dir string) {
	dir = b.t.TempDir()
	n.Signal(syscall.SIGSTOP)
	defer n.Signal(syscall.SIGCONT)
	b.must(unix.Waitid(unix.P_PID, n.PID(), nil, unix.WSTOPPED|unix.WNOWAIT, nil))
	mustRun(b.t, "cp", "-a", n.Dir+"/.", dir)
	return dir
}

// rollBack puts a folder of the node's older copy in place. The directories keep their inodes, as on a volume that was rolled back.
func (c *counter) rollBack(n *node, folder string) {
	dir := filepath.Join(n.Dir, folder)
	older := filepath.Join(c.copies[n], folder)
	c.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			return os.Remove(filepath.Join(dir, name))
		}
		if _, err := os.Stat(filepath.Join(older, name)); err == nil {
			return nil
		}
		c.must(os.RemoveAll(filepath.Join(dir, name)))
		return fs.SkipDir
	}))
	mustRun(c.t, "cp", "-a", older+"/.", dir)
	c.logf("%s has an older copy", n.id)
}

// touch adds 0 to the counter until that succeeds or the limit has passed. It needs a primary like any write, but is safe to repeat.
func (c *counter) touch(via *node, limit time.Duration) (value int64, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), limit)
	defer cancel()
	for {
		value, err = c.clients[via].IncrBy(ctx, "counter", 0).Result()
		if err == nil || ctx.Err() != nil {
			return value, err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// requireNext waits until the group serves, and checks the reply to the next INCR.
func (c *counter) requireNext(via *node, want int64) {
	c.t.Helper()
	began := time.Now()
	_, err := c.touch(via, cluster.ReadyWait)
	if err != nil {
		c.t.Fatalf("the group doesn't serve: %v; it is %+v", err, c.group())
	}
	got, err := c.clients[via].Incr(c.t.Context(), "counter").Result()
	if err != nil || got != want {
		c.t.Fatalf("INCR through %s gives %d, %v; want %d", via.id, got, err, want)
	}
	c.logf("INCR gives %d after %.2f s", got, time.Since(began).Seconds())
}

// requireRejoined waits until all nodes are in sync, and have the counter's value.
func (c *counter) requireRejoined(want int64) {
	c.t.Helper()
	c.awaitInSync()
	for _, n := range c.nodes {
		n.RetryUntil("serving the counter", func(ctx context.Context) error {
			got, err := c.clients[n].Get(ctx, "counter").Int64()
			if err == nil && got != want {
				return fmt.Errorf("%s has %d, want %d", n.id, got, want)
			}
			return err
		})
	}
}

// oneOlderDisk starts the node with the older copy first, and the others one by one. No `durable` increment may be lost.
func oneOlderDisk(o order, end ending) func(*bed) {
	return func(b *bed) {
		c := b.countAndStop(o, end)
		older := c.nodes[0]
		c.rollBack(older, ".")
		for _, n := range c.nodes[:2] {
			n.Start()
			value, err := c.touch(older, headStart)
			if err == nil && value != increments {
				b.t.Errorf("after the start of %s, a write finds the counter at %d", n.id, value)
			}
		}
		c.nodes[2].Start()
		c.requireNext(older, increments+1)
		c.requireRejoined(increments + 1)
	}
}

// twoOlderDisks lets two nodes with older copies serve, before the only node with the increments returns.
// The group must then stop, and the command that status names must bring the increments back.
func twoOlderDisks(o order) func(*bed) {
	return func(b *bed) {
		c := b.countAndStop(o, killed)
		for _, n := range c.nodes[:2] {
			c.rollBack(n, "data") // Older metadata on two of three servers is another fault, with another remedy.
			n.Start()
		}
		c.requireNext(c.nodes[0], 1)
		newer := c.nodes[2]
		newer.Start()
		problem := b.awaitProblem(c.nodes[0], func(p adminapi.ClusterProblem) bool { return p.Code == "newer_data" })
		command := regexp.MustCompile(`atoll group set-primary (1 )?` + newer.id + ` --accept-loss`).FindString(problem.Action)
		if problem.Severity != "critical" || command == "" {
			b.t.Fatalf("want a critical problem whose action makes %s the primary", newer.id)
		}
		time.Sleep(workload.FailoverAfter) // The primary may serve until its lease ends.
		for _, n := range c.nodes {
			if value, err := c.touch(n, 2*time.Second); err == nil {
				b.t.Errorf("the group has not stopped: a write through %s finds the counter at %d", n.id, value)
			}
		}
		stdout, stderr, err := b.metas[0].CLI(strings.Fields(command)[1:]...)
		b.logf("%s: %s%s", command, stdout, stderr)
		b.must(err)
		c.requireNext(newer, increments+1)
		c.requireRejoined(increments + 1)
		b.retryAdmin(func(ctx context.Context, a *adminapi.Client) error {
			status, err := a.Problems(ctx)
			if status.Verdict == "critical" {
				return fmt.Errorf("after the forced failover, the status is %+v", status)
			}
			return err
		})
	}
}

// twoReturn requires that two of three killed nodes serve without the third, and have lost no increment.
func twoReturn(o order) func(*bed) {
	return func(b *bed) {
		c := b.countAndStop(o, killed)
		c.nodes[0].Start()
		c.nodes[1].Start()
		c.requireNext(c.nodes[0], increments+1)
		c.nodes[2].Start()
		c.requireRejoined(increments + 1)
	}
}

// oneReturns requires that a single node waits, and that one critical problem names both other nodes and the override.
func oneReturns(o order) func(*bed) {
	return func(b *bed) {
		c := b.countAndStop(o, killed)
		first := c.nodes[0]
		first.Start()
		if _, err := c.touch(first, headStart); err == nil {
			b.t.Error("a single node has acknowledged a durable write")
		}
		b.awaitProblem(first, func(p adminapi.ClusterProblem) bool {
			if b.layout == servers {
				return p.Code == "no_metadata_leader" // A single server first waits for a majority of Raft, and knows nothing about the group.
			}
			text := p.Summary + " " + p.Action
			namesBoth := strings.Contains(text, c.nodes[1].id) && strings.Contains(text, c.nodes[2].id)
			return p.Severity == "critical" && namesBoth && strings.Contains(text, "--accept-loss")
		})
		c.nodes[1].Start()
		c.requireNext(first, increments+1)
	}
}
