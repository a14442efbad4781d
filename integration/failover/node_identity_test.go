package failover

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestLiveNodeKeepsItsID checks that a process with another disk can't take the id of a live primary or replica.
func TestLiveNodeKeepsItsID(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t, "--node-id", "alpha")
		server.RequireReplies("", "SET precious 1", "OK")
		beta := server.StartDataNode("--node-id", "beta")
		server.AwaitNodeID(beta)
		for _, id := range []string{"alpha", "beta"} {
			double := server.StartDataNode("--node-id", id)
			double.WaitLog("is in use by a live node")
			double.WantLoading()
			double.Kill()
		}
		server.RequireReplies("", "GET precious", "1")
		beta.RequireReplies("", "GET precious", "1")
		server.RequireReplies("", "SET precious 2", "OK")
		group, nodes, err := server.FirstGroupAndNodes(t.Context())
		if err != nil || group.Primary != "alpha" || nodes["beta"].ClusterAddr != beta.ClusterAddr {
			t.Errorf("group %+v, nodes %+v, %v", group, nodes, err)
		}
	})
}

// TestReachableNodeKeepsItsID cuts a node off in one direction, so that it sends no reports but still answers the metadata leader.
// No other process may take its id, and confirm changes that the node has not applied.
func TestReachableNodeKeepsItsID(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 2)
		node := g.Nodes[1]
		empty := cluster.NewProcess(t, "data", append([]string{"--node-id", g.IDs[1]}, node.Args...)...)
		clone := cluster.NewProcess(t, "data", node.Args...)
		node.Stop()
		cluster.Must(t, os.CopyFS(clone.Dir, os.DirFS(node.Dir)))
		node.Restart()
		node.AwaitReply("", "SET precious 1", "OK")
		node.LinkTo(g.Meta).Set(machinetest.Hangs)
		time.Sleep(10 * time.Second) // Its last report expires.

		clone.Start()
		clone.WaitFailure("may still be running")
		empty.Start()
		empty.WaitLog("is in use by a live node")
		reply, err := g.Meta.Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "late"}, adminapi.WaitApplied(time.Second))
		if err != nil || len(reply.LaggingNodes) != 1 {
			t.Errorf("the lagging nodes are %v, and the error is %v; want the node that is cut off", reply.LaggingNodes, err)
		}
	})
}

// TestCopyOfADataDirectory starts a second process on a copy of a live primary's data directory. The copy accepts no write, whether the
// metadata service is up or down, and exits once the service reports the original. A node that restarts at another address isn't mistaken
// for a copy. If a copy has replaced a paused node, the original exits when it resumes.
func TestCopyOfADataDirectory(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		const refusal = "stop it before you start a copy of its data directory"
		g := cluster.StartGroup(t, 1)
		meta, node := g.Meta, g.Nodes[0]
		copied := func() *cluster.Process {
			t.Helper()
			node.Stop()
			double := cluster.NewProcess(t, "data", node.Args...)
			cluster.Must(t, os.CopyFS(double.Dir, os.DirFS(node.Dir)))
			node.Restart()
			return double
		}
		node.AwaitReply("", "SET precious 1", "OK")
		double := copied()
		node.AwaitReply("", "SET precious 2", "OK")
		double.Start()
		double.WaitFailure(refusal)
		node.AwaitReply("", "SET precious 3", "OK")
		meta.Kill()
		double.Start()
		double.AwaitReply("", "GET precious", "1")
		if got, err := double.Do(t.Context(), "", "SET", "precious", "another"); err == nil {
			t.Errorf("the copy took a write: %v", got)
		}
		node.AwaitReply("", "SET precious 4", "OK")
		meta.Restart() // The new leader has no reports yet.
		double.WaitFailure(refusal)
		node.AwaitReply("", "SET precious 5", "OK")

		node.Kill()
		node.ClusterAddr = porttest.Addr(t)
		node.Start()
		node.AwaitReply("", "SET precious 6", "OK")
		node.RequireReplies("", "GET precious", "6")

		node.Kill()
		node.Args = append(node.Args, "--advertise-host", "localhost") // The node answers heartbeats at its old address too.
		node.Start()
		cluster.WaitFor(t, func() bool {
			_, nodes, err := meta.FirstGroupAndNodes(t.Context())
			return err == nil && strings.HasPrefix(nodes[g.IDs[0]].ClusterAddr, "localhost:")
		})

		double = copied()
		node.AwaitReply("", "SET precious 6", "OK") // Waits until the node is the primary again.
		node.Signal(syscall.SIGSTOP)
		paused := time.Now()
		double.Start()
		double.WaitLog("joined the cluster")
		if waited := time.Since(paused); waited > 4500*time.Millisecond {
			t.Errorf("the copy has joined after %v, want 3 s and at most one retry", waited)
		}
		double.AwaitReply("", "SET precious 7", "OK")
		node.Signal(syscall.SIGCONT)
		node.WaitFailure(refusal)
		double.RequireReplies("", "GET precious", "7")
		double.AwaitReply("", "SET precious 8", "OK")
	})
}

// TestLostDataDirectory checks that a server whose data volume isn't mounted doesn't start over with an empty directory, so that the
// volume can still be mounted later. Its metadata node keeps running.
func TestLostDataDirectory(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t)
		server.RequireReplies("", "SET precious 1", "OK")
		server.Stop()
		data := filepath.Join(server.Dir, "data")
		away := filepath.Join(t.TempDir(), "away")
		cluster.Must(t, os.Rename(data, away))
		server.Start()
		server.WaitLog("its data directory is empty")
		server.WantLoading()
		if _, err := server.Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "meanwhile"}); err != nil {
			t.Error(err)
		}
		server.Stop()
		cluster.Must(t, os.Rename(data, filepath.Join(t.TempDir(), "empty")))
		cluster.Must(t, os.Rename(away, data))
		server.Restart()
		server.RequireReplies("", "GET precious", "1")
		server.Stop()

		cluster.Must(t, os.Rename(data, away))
		server.Args = append(server.Args, "--begin-empty")
		server.Restart()
		server.AwaitReply("", "SET precious 2", "OK")
		server.RequireReplies("", "GET precious", "2")
	})
}

// TestDiskOfAnotherCluster checks that a node of one cluster is refused by another, and keeps its rows until it is told
// to discard them.
func TestDiskOfAnotherCluster(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		first, second := cluster.StartServer(t), cluster.StartServer(t)
		second.RequireReplies("", "SET precious 2", "OK")
		node := first.StartDataNode("--node-id", "wanderer")
		first.AwaitNodeID(node)
		node.Stop()
		first.Stop() // The node would try its old cluster first.
		args := node.Args
		node.Args = []string{"--node-id", "wanderer", "--join", second.ClusterAddr}
		node.JoinToken = second.Invite(adminapi.CreateInvite{})
		node.Start()
		node.WaitFailure("belongs to another cluster")
		node.WaitLog("--discard-data")
		node.Args, node.JoinToken = args, ""
		first.Restart()
		node.Restart() // In its own cluster the node is unchanged.
		first.AwaitNodeID(node)
		node.Stop()
		first.Stop()
		node.Args = []string{"--node-id", "wanderer", "--join", second.ClusterAddr, "--discard-data"}
		node.JoinToken = second.Invite(adminapi.CreateInvite{})
		node.Restart()
		node.AwaitReply("", "GET precious", "2")
	})
}

// TestReplicaOf checks that REPLICAOF succeeds if it names the current primary, and is otherwise refused with the
// reason.
func TestReplicaOf(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server, replica, _ := cluster.StartPair(t, "--node-id", "beta")
		for _, c := range []struct {
			on           *cluster.Process
			target, want string
		}{
			{replica, server.RESPAddr, "OK Already connected to specified master"},
			{replica, replica.RESPAddr, "ERR this node can't be its own replica"},
			{replica, "127.0.0.1:1", "ERR 127.0.0.1:1 is not the client address of a registered node: to copy and follow a Redis or Kvrocks, use `atoll import`; to add a replica, start `atoll data --join`"},
			{replica, "NO ONE", "ERR REPLICAOF NO ONE is not supported: change the primary with `atoll group set-primary`"},
			{server, replica.RESPAddr, "ERR node beta is not a primary: change the primary with `atoll group set-primary`"},
		} {
			for _, name := range []string{"REPLICAOF ", "SLAVEOF "} {
				command := name + strings.Replace(c.target, ":", " ", 1)
				c.on.RequireReplies(server.AdminToken(), command, c.want)
				cluster.OpenSession(t, c.on, "").Expect(command, "-ERR admin permission required")
			}
		}
	})
}
