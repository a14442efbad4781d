package integration

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestPromoteLosesNothing switches the primary back and forth while clients write through both nodes. In the end both nodes must have
// every acknowledged write.
func TestPromoteLosesNothing(t *testing.T) {
	t.Parallel()
	cluster.TolerateStalls(t)
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	a := meta.StartDataNode()
	a.WaitReady()
	meta.UseLongLease()
	b := meta.StartDataNode()
	b.WaitReady()
	ids := []string{meta.AwaitNodeID(a), meta.AwaitNodeID(b)}
	token := meta.CreateNamespace("tenant")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	var writers []*cluster.Writer
	for i := range 4 {
		w := &cluster.Writer{Name: fmt.Sprint("w", i), Nodes: []*redis.Client{a.Redis(token), b.Redis(token)}}
		writers = append(writers, w)
		wg.Go(func() { w.Run(ctx) })
	}
	for round := range 4 {
		target := ids[(round+1)%2]
		before := writers[0].AckedCount()
		cluster.WaitFor(t, func() bool { return writers[0].AckedCount() > before+20 })
		meta.Promote(target)
		before = writers[0].AckedCount()
		cluster.WaitFor(t, func() bool { return writers[0].AckedCount() > before+20 }) // Writes continue.
	}
	cancel()
	wg.Wait()
	for _, node := range []*cluster.Process{a, b} {
		c := node.Redis(token)
		total := 0
		for _, w := range writers {
			total += len(w.Acked)
			for _, key := range w.Acked {
				cluster.WaitFor(t, func() bool { return c.Exists(context.Background(), key).Val() == 1 })
			}
		}
		t.Logf("%d acknowledged writes are on %s", total, node.RESPAddr)
	}
}

// TestPromoteWithoutThePrimary runs with failover off. A promotion is refused while the primary is silent, unless the
// operator accepts the loss. The old primary then comes back as a replica.
func TestPromoteWithoutThePrimary(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	a := meta.StartDataNode()
	a.WaitReady()
	silent := meta.AwaitNodeID(a)
	meta.MustCLI("group", "update", "1", "--failover", "off") // before there is a node that could take over
	b := meta.StartDataNode()
	b.WaitReady()
	target := meta.AwaitNodeID(b)
	token := meta.CreateNamespace("tenant")
	ca, cb := a.Redis(token), b.Redis(token)
	ctx := t.Context()
	if err := ca.Set(ctx, "before", "1", 0).Err(); err != nil {
		t.Fatal(err)
	}
	cluster.WaitFor(t, func() bool { return cb.Get(ctx, "before").Val() == "1" })
	a.Signal(syscall.SIGSTOP)
	cluster.WaitFor(t, func() bool { // until the primary's reports are too old
		n, err := meta.Admin().Node(ctx, silent)
		return err == nil && !n.Live
	})
	if _, stderr, err := meta.CLI("group", "promote", target); err == nil || !strings.Contains(stderr, silent) {
		t.Fatalf("a promotion beside a silent primary: %v, %s", err, stderr)
	}
	if _, err := meta.Admin().Promote(ctx, 1, adminapi.Promote{Target: target, AcceptLoss: true}); err != nil {
		t.Fatal(err)
	}
	a.Kill()
	cluster.WaitFor(t, func() bool { return cb.Set(ctx, "after", "2", 0).Err() == nil })
	a.Start()
	cluster.WaitFor(t, func() bool { return ca.Get(ctx, "after").Val() == "2" && ca.Get(ctx, "before").Val() == "1" })
	// The old primary forwards writes to the new one.
	cluster.WaitFor(t, func() bool { return ca.Set(ctx, "through", "3", 0).Err() == nil })
	cluster.WaitFor(t, func() bool { return cb.Get(ctx, "through").Val() == "3" })
}

// TestLargeValuesAreForwarded sends a large write through a replica, and reads a large reply back.
func TestLargeValuesAreForwarded(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	server := cluster.StartServer(t)
	server.UseLongLease()
	replica := server.StartDataNode()
	server.AwaitNodeID(replica)
	token := server.CreateNamespace("tenant")
	c := replica.Redis(token)
	value := strings.Repeat("v", 20<<20)
	if err := c.Set(t.Context(), "k", value, 0).Err(); err != nil {
		t.Fatal(err)
	}
	if got, err := c.GetDel(t.Context(), "k").Result(); err != nil || got != value {
		t.Errorf("%d bytes came back, %v", len(got), err)
	}
}

// TestPromoteAfterPrimaryExits runs with failover off. `atoll group promote` replaces a primary whose process has
// exited, and loses no replicated write.
func TestPromoteAfterPrimaryExits(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	g := cluster.StartGroup(t, 3)
	meta, nodes := g.Meta, g.Nodes
	const token = "secret-of-the-replicated-namespace"
	meta.RetryUntil("taking replicated writes", func(context.Context) error {
		_, _, err := meta.CLI("ns", "create", "tenant", "--durability", "replicated", "--secret", token)
		return err
	})
	g.AwaitInSync()
	meta.MustCLI("group", "update", "1", "--failover", "off")
	c := nodes[0].Redis(token)
	cluster.Must(t, c.Set(t.Context(), "k", "v", 0).Err())
	nodes[0].Kill()
	g.Await("noticing the kill", func(s adminapi.GroupStatus) bool { return s.Stuck != "" })
	meta.MustCLI("group", "promote")
	for _, n := range nodes[1:] {
		if got, err := n.Redis(token).Append(t.Context(), "k", "").Result(); got != 1 || err != nil {
			t.Errorf("the row has %d bytes: %v", got, err)
		}
	}
}
