package failover

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// replaceData runs `atoll node replace-data` for a stopped node, and returns the directory that its old data was moved
// to.
func replaceData(p *cluster.Process, args ...string) (kept, stderr string, err error) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(append([]string{"node", "replace-data", "--data-dir", p.Dir, "--token", p.AdminToken()}, args...)...)
	if err == nil {
		fields := strings.Fields(stdout)
		kept = fields[len(fields)-1]
	}
	return kept, stderr, err
}

// TestReplaceData corrupts a stopped primary's log. After `atoll node replace-data` the node takes a full sync from the
// new primary.
func TestReplaceData(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 1)
		meta, primary := g.Meta, g.Nodes[0]
		token := meta.CreateNamespace("acme")
		primary.RequireReplies(token, "SET k v", "OK")
		primary.Stop()
		if _, stderr, err := replaceData(primary, "--accept-loss"); err == nil || !strings.Contains(stderr, "it has the only copy") {
			t.Errorf("the only copy: %v, %s", err, stderr)
		}
		primary.Restart()
		replica := g.Join("--node-id", "data-2")
		g.AwaitInSync()
		primary.Stop() // The replica takes over.
		logs, err := filepath.Glob(filepath.Join(primary.Dir, "data", "generations", "*", "log", "*.log"))
		cluster.Must(t, errors.Join(err, os.WriteFile(logs[0], []byte("damage"), 0o600)))
		primary.Start()
		primary.WaitFailure("if another node has a copy, run atoll node replace-data to sync from it")

		kept, stderr, err := replaceData(primary) // This needs no --accept-loss, because the replica is the primary now.
		if err != nil || !strings.Contains(stderr, "which then gets a full sync from data-2") {
			t.Fatalf("%v, %s", err, stderr)
		}
		primary.Restart()
		primary.RequireReplies(token, "GET k", "v", "SET k again", "OK")
		if left := cluster.ReadText(filepath.Join(kept, "data", strings.TrimPrefix(logs[0], filepath.Join(primary.Dir, "data")))); left != "damage" {
			t.Errorf("the log that was put aside has %q", left)
		}
		if _, stderr, err := primary.CLI("debug", "verify", "--data-dir", kept); err == nil || !strings.Contains(stderr, "findings") {
			t.Errorf("the old data has no damage: %v, %s", err, stderr)
		}

		replica.Stop()
		primary.Stop()
		cluster.WaitFor(t, func() bool {
			list, err := meta.Admin().Nodes(t.Context())
			return err == nil && !slices.ContainsFunc(list.Nodes, func(n adminapi.Node) bool { return n.Live })
		})
		_, stderr, err = replaceData(primary)
		// The message depends on whether this node was in sync and took over.
		if err == nil || !strings.Contains(stderr, "the primary of group 1 doesn't answer") && !strings.Contains(stderr, "it has the only copy") {
			t.Errorf("without another node: %v, %s", err, stderr)
		}
	})
}

// TestReplaceDataOfAServer replaces the data of a node whose metadata service is in the same process, and so can't be
// asked. The operator starts the node, and then forces the replica to be primary.
func TestReplaceDataOfAServer(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		server := cluster.StartServer(t, "--node-id", "first")
		server.Stop()
		if _, stderr, err := replaceData(server, "--accept-loss"); err == nil || !strings.Contains(stderr, "it has the only copy") {
			t.Errorf("the only copy: %v, %s", err, stderr)
		}
		server.Restart()
		replica := server.StartDataNode("--node-id", "second")
		replica.WaitReady()
		token := server.CreateNamespace("acme")
		server.RequireReplies(token, "SET k v", "OK")
		replica.AwaitReply(token, "GET k", "v")
		server.Stop()
		if _, stderr, err := replaceData(server); err != nil || !strings.Contains(stderr, "atoll group set-primary --accept-loss") {
			t.Fatalf("%v, %s", err, stderr)
		}
		server.Start()
		server.RetryUntil("led by another", func(context.Context) error {
			_, stderr, err := server.CLI("group", "set-primary", "second", "--accept-loss")
			// The replica may have taken over when the server stopped.
			if err != nil && !strings.Contains(stderr, "is the primary already") {
				return errors.New(stderr)
			}
			return nil
		})
		server.WaitReady()
		server.RequireReplies(token, "GET k", "v")
	})
}
