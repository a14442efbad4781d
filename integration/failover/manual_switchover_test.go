package failover

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestSwitchoverLosesNothing switches the primary back and forth while clients write through both nodes. In the end both nodes must have
// every acknowledged write. `atoll group status` shows that nothing was lost, whereas the loss after a killed primary is unknown.
func TestSwitchoverLosesNothing(t *testing.T) {
	t.Parallel()
	t.Run("simulation", func(t *testing.T) { simulation.Run(t, checkSwitchoversLoseNothing) })
	t.Run("real processes", func(t *testing.T) {
		sizetest.MediumOrLong(t)
		cluster.TolerateStalls(t)
		checkSwitchoversLoseNothing(t)
	})
}

func checkSwitchoversLoseNothing(t *testing.T) {
	g := cluster.StartGroup(t, 2)
	token := g.CreateNamespace("tenant")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	var writers []*cluster.Writer
	for i := range 4 {
		w := &cluster.Writer{Name: fmt.Sprint("w", i), Nodes: []*redis.Client{g.Nodes[0].Redis(token), g.Nodes[1].Redis(token)}}
		writers = append(writers, w)
		wg.Go(func() { w.Run(ctx) })
	}
	for round := range sizetest.Pick(t, 2, 4) {
		before := writers[0].AckedCount()
		cluster.WaitFor(t, func() bool { return writers[0].AckedCount() > before+20 })
		g.Meta.SwitchOverTo(g.IDs[(round+1)%2])
		before = writers[0].AckedCount()
		cluster.WaitFor(t, func() bool { return writers[0].AckedCount() > before+20 }) // Writes continue.
	}
	cancel()
	wg.Wait()
	for _, node := range g.Nodes {
		for _, w := range writers {
			c := node.Redis(token)
			cluster.WaitFor(t, func() bool { return c.Exists(t.Context(), w.Acked...).Val() == int64(len(w.Acked)) })
		}
	}
	g.Meta.AwaitOutput(` 0 +planned: `, "group", "status")
	g.Nodes[g.AwaitInSync()].Kill()
	g.Meta.AwaitOutput(` unknown +(gone|silent): `, "group", "status")
}

// TestSwitchoverWithoutThePrimary runs with failover off. A switchover is refused while the primary is silent, unless the
// operator accepts the loss. The old primary then comes back as a replica.
func TestSwitchoverWithoutThePrimary(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		g.Meta.MustCLI("group", "update", "1", "--failover", "off")
		token := g.CreateNamespace("tenant")
		a, b := g.Nodes[0], g.Nodes[1]
		a.RequireReplies(token, "SET before 1", "OK")
		b.AwaitReply(token, "GET before", "1")
		a.Signal(syscall.SIGSTOP)
		cluster.WaitFor(t, func() bool { // until the primary's reports are too old
			n, err := g.Meta.Admin().Node(t.Context(), g.IDs[0])
			return err == nil && !n.Live
		})
		if _, stderr, err := g.Meta.CLI("group", "set-primary", g.IDs[1]); err == nil || !strings.Contains(stderr, g.IDs[0]) {
			t.Fatalf("a switchover beside a silent primary: %v, %s", err, stderr)
		}
		g.Meta.ForceFailover(g.IDs[1])
		a.Kill()
		b.AwaitReply(token, "SET after 2", "OK")
		a.Start()
		a.AwaitReply(token, "MGET before after", "[1 2]")
		a.RequireReplies(token, "SET through 3", "OK") // The old primary forwards writes to the new one.
		b.RequireReplies(token, "GET through", "3")
	})
}

// TestSwitchoverAfterPrimaryExits runs with failover off. `atoll group set-primary` replaces a primary whose process has
// exited, and loses no replicated write.
func TestSwitchoverAfterPrimaryExits(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		meta, nodes := g.Meta, g.Nodes
		token := meta.CreateReplicated("tenant")
		g.AwaitInSync()
		meta.MustCLI("group", "update", "1", "--failover", "off")
		nodes[0].RequireReplies(token, "SET k v", "OK")
		nodes[0].Kill()
		g.Await("noticing the kill", func(s adminapi.GroupStatus) bool { return s.Stuck != "" })
		meta.MustCLI("group", "set-primary")
		for _, n := range nodes[1:] {
			n.RequireReplies(token, "GETSET k v", "v") // A write, so the primary answers.
		}
	})
}
