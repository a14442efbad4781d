package recovery

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// restartWithClockAhead stops the nodes for much longer than the tests' grace periods. To them, that is a restart with a clock that is ahead.
func restartWithClockAhead(nodes ...*cluster.Process) {
	time.Sleep(time.Second) // A new node saves its clock in the background.
	for _, p := range nodes {
		p.Stop()
	}
	time.Sleep(20 * time.Minute)
	for _, p := range nodes {
		p.Restart()
	}
	time.Sleep(10 * time.Second) // Background deletion has its chance.
}

func TestUnflushAfterAClockJump(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t, "--flush-grace", "1m")
		token := server.CreateNamespace("acme")
		server.AwaitReply(token, "SET k v", "OK")
		server.RequireReplies(token, "FLUSHALL", "OK")
		restartWithClockAhead(server)
		server.MustCLI("ns", "unflush", "acme")
		server.RequireReplies(token, "GET k", "v")
	})
}

func TestStaleCopySurvivesAClockJump(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		const dropped = "dropped a stale copy"
		c := cluster.Start(t, cluster.Shape{Groups: []int{1, 1}, Prepare: func(p *cluster.Process) {
			if p.Kind == "meta" {
				p.Args = append(p.Args, "--delete-grace", "40s")
			}
		}})
		source := c.Data[0]
		token := c.Metas[0].CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1})
		source.AwaitReply(token, "SET k v", "OK")
		c.Metas[0].MoveAndWait("acme", 2, "--force")
		restartWithClockAhead(c.All()...)
		if strings.Contains(source.Log(), dropped) {
			t.Error("the copy was dropped early")
		}
		source.WaitLog(dropped)
	})
}

func TestUndeleteAfterAClockJump(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t, "--delete-grace", "40s")
		for _, name := range []string{"wanted", "unwanted"} {
			server.CreateNamespace(name)
			server.MustCLI("ns", "delete", name, "--yes")
		}
		restartWithClockAhead(server)
		server.MustCLI("ns", "undelete", "wanted")
		server.WaitLog("deleted namespaces whose grace is over")
	})
}
