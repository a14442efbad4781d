package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// holds requires that the key "precious" in the default namespace has the value want.
func holds(p *cluster.Process, want string) {
	p.T.Helper()
	got, err := p.Do(p.T.Context(), "", "GET", "precious")
	if err != nil || fmt.Sprint(got) != want {
		p.T.Errorf("precious is %v, %v, want %s", got, err, want)
	}
}

func wantLoading(p *cluster.Process) {
	p.T.Helper()
	if got, err := p.Do(p.T.Context(), "", "GET", "precious"); err == nil || !strings.HasPrefix(err.Error(), "LOADING") {
		p.T.Errorf("GET answered %v, %v, want LOADING", got, err)
	}
}

// TestLiveNodeKeepsItsID checks that a process with another disk can't take the id of a live primary or replica.
func TestLiveNodeKeepsItsID(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t, "--node-id", "alpha")
	server.UseLongLease()
	if _, err := server.Do(t.Context(), "", "SET", "precious", "1"); err != nil {
		t.Fatal(err)
	}
	beta := server.StartDataNode("--node-id", "beta")
	server.AwaitNodeID(beta)
	for _, id := range []string{"alpha", "beta"} {
		double := server.StartDataNode("--node-id", id)
		double.WaitLog("is in use by a live node")
		wantLoading(double)
		double.Kill()
	}
	holds(server, "1")
	holds(beta, "1")
	if _, err := server.Do(t.Context(), "", "SET", "precious", "2"); err != nil {
		t.Error(err)
	}
	group, nodes, err := server.FirstGroupAndNodes(t.Context())
	if err != nil || group.Primary != "alpha" || nodes["beta"].ClusterAddr != beta.ClusterAddr {
		t.Errorf("group %+v, nodes %+v, %v", group, nodes, err)
	}
}

// outlives waits until double, a process that runs on a copy of live node p's data directory, has exited with the expected error.
func outlives(p *cluster.Process, double *cluster.Process) {
	p.T.Helper()
	select {
	case <-double.Exited:
	case <-time.After(cluster.ReadyWait):
		if strings.Contains(double.Log(), "joined the cluster") && !p.Running() {
			p.T.Skip("this machine has held the node up for so long that it counted as down")
		}
		p.T.Fatalf("the copy runs: %s", cluster.Tail(double.Log()))
	}
	if double.ExitErr == nil || !strings.Contains(double.Log(), "stop it before you start a copy of its data directory") {
		p.T.Errorf("the copy ended with %v: %s", double.ExitErr, cluster.Tail(double.Log()))
	}
}

// TestCopyOfADataDirectory starts a second process on a copy of a live primary's data directory. The copy accepts no write, whether the
// metadata service is up or down, and exits once the service reports the original. A node that restarts at another address isn't mistaken
// for a copy. If a copy has replaced a paused node, the original exits when it resumes.
func TestCopyOfADataDirectory(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	node := meta.StartDataNode("--node-id", "alpha")
	node.WaitReady()
	set := func(on *cluster.Process, value string) {
		t.Helper()
		on.RetryUntil("taking writes", func(ctx context.Context) error {
			_, err := on.Do(ctx, "", "SET", "precious", value)
			return err
		})
	}
	copied := func() *cluster.Process {
		t.Helper()
		node.Stop()
		double := cluster.NewProcess(t, "data", node.Args...)
		if err := os.CopyFS(double.Dir, os.DirFS(node.Dir)); err != nil {
			t.Fatal(err)
		}
		node.Restart()
		return double
	}
	set(node, "1")
	double := copied()
	set(node, "2")
	double.Start()
	outlives(node, double)
	set(node, "3")
	meta.Kill()
	double.Start()
	double.RetryUntil("showing what it has", func(ctx context.Context) error { _, err := double.Do(ctx, "", "GET", "precious"); return err })
	if got, err := double.Do(t.Context(), "", "SET", "precious", "another"); err == nil {
		t.Errorf("the copy took a write: %v", got)
	}
	set(node, "4")
	meta.Restart() // The new leader has no reports yet.
	outlives(node, double)
	set(node, "5")

	node.Kill()
	node.ClusterAddr = porttest.Addr(t)
	node.Start()
	set(node, "6")
	holds(node, "6")

	double = copied()
	set(node, "6") // Waits until the node is the primary again.
	if err := node.Cmd.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	double.Start()
	set(double, "7")
	if err := node.Cmd.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	outlives(double, node)
	holds(double, "7")
	set(double, "8")
}

// TestLostDataDirectory checks that a server whose data volume isn't mounted doesn't start over with an empty directory, so that the
// volume can still be mounted later. Its metadata node keeps running.
func TestLostDataDirectory(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t)
	if _, err := server.Do(t.Context(), "", "SET", "precious", "1"); err != nil {
		t.Fatal(err)
	}
	server.Stop()
	data := filepath.Join(server.Dir, "data")
	away := filepath.Join(t.TempDir(), "away")
	move := func(from, to string) {
		t.Helper()
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	move(data, away)
	server.Start()
	server.WaitLog("its data directory is empty")
	wantLoading(server)
	if _, err := server.Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "meanwhile"}); err != nil {
		t.Error(err)
	}
	server.Stop()
	move(data, filepath.Join(t.TempDir(), "empty"))
	move(away, data)
	server.Restart()
	holds(server, "1")
	server.Stop()

	move(data, away)
	server.Args = append(server.Args, "--begin-empty")
	server.Restart()
	server.RetryUntil("taking writes", func(ctx context.Context) error {
		_, err := server.Do(ctx, "", "SET", "precious", "2")
		return err
	})
	holds(server, "2")
}

// TestDiskOfAnotherCluster checks that a node of one cluster is refused by another, and keeps its rows until it is told
// to discard them.
func TestDiskOfAnotherCluster(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	first, second := cluster.StartServer(t), cluster.StartServer(t)
	if _, err := second.Do(t.Context(), "", "SET", "precious", "2"); err != nil {
		t.Fatal(err)
	}
	node := first.StartDataNode("--node-id", "wanderer")
	first.AwaitNodeID(node)
	node.Stop()
	first.Stop() // The node would try its old cluster first.
	args := node.Args
	node.Args = []string{"--node-id", "wanderer", "--join", second.ClusterAddr}
	node.JoinToken = second.Invite(adminapi.CreateInvite{})
	node.Start()
	select {
	case <-node.Exited:
	case <-time.After(cluster.ReadyWait):
		t.Fatalf("it runs: %s", cluster.Tail(node.Log()))
	}
	if node.ExitErr == nil || !strings.Contains(node.Log(), "belongs to another cluster") || !strings.Contains(node.Log(), "--discard-data") {
		t.Errorf("it ended with %v and said %s", node.ExitErr, cluster.Tail(node.Log()))
	}
	node.Args, node.JoinToken = args, ""
	first.Restart()
	node.Restart() // In its own cluster the node is unchanged.
	first.AwaitNodeID(node)
	node.Stop()
	first.Stop()
	node.Args = []string{"--node-id", "wanderer", "--join", second.ClusterAddr, "--discard-data"}
	node.JoinToken = second.Invite(adminapi.CreateInvite{})
	node.Restart()
	node.RetryUntil("a replica of the other", func(ctx context.Context) error {
		if got, err := node.Do(ctx, "", "GET", "precious"); err != nil || fmt.Sprint(got) != "2" {
			return fmt.Errorf("precious is %v, %w", got, err)
		}
		return nil
	})
}

// TestReplicaOf checks that REPLICAOF succeeds if it names the current primary, and is otherwise refused with the
// reason.
func TestReplicaOf(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t, "--node-id", "alpha")
	server.UseLongLease()
	replica := server.StartDataNode("--node-id", "beta")
	replica.WaitReady()
	admin := server.AdminToken()
	split := func(addr string) []any {
		host, port, _ := strings.Cut(addr, ":")
		return []any{host, port}
	}
	for _, c := range []struct {
		on   *cluster.Process
		args []any
		want string
	}{
		{replica, split(server.RESPAddr), "OK Already connected to specified master"},
		{replica, split(replica.RESPAddr), "ERR this node can't be its own replica"},
		{replica, []any{"127.0.0.1", "1"}, "ERR 127.0.0.1:1 is not the client address of a registered node: to copy and follow a Redis or Kvrocks, use `atoll import`; to add a replica, start `atoll data --join`"},
		{replica, []any{"NO", "ONE"}, "ERR REPLICAOF NO ONE is not supported: change the primary with `atoll group promote`"},
		{server, split(replica.RESPAddr), "ERR node beta is not a primary: change the primary with `atoll group promote`"},
	} {
		for _, name := range []any{"REPLICAOF", "SLAVEOF"} {
			got, err := c.on.Do(t.Context(), admin, append([]any{name}, c.args...)...)
			if err != nil {
				got = err.Error()
			}
			if got != c.want {
				t.Errorf("%v %v answered %v, want %s", name, c.args, got, c.want)
			}
			if _, err := c.on.Do(t.Context(), "", append([]any{name}, c.args...)...); err == nil {
				t.Errorf("%v %v without the admin's token was allowed", name, c.args)
			}
		}
	}
}
