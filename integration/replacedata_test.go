package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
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
	sizetest.LongOnly(t)
	t.Parallel()
	ctx := t.Context()
	meta := cluster.NewProcess(t, "meta")
	meta.Restart()
	primary := meta.StartDataNode("--node-id", "data-1")
	primary.WaitReady()
	token := meta.CreateNamespace("acme")
	_, err := primary.Do(ctx, token, "SET", "k", "v")
	cluster.Must(t, err)
	primary.Stop()
	if _, stderr, err := replaceData(primary, "--accept-loss"); err == nil || !strings.Contains(stderr, "it has the only copy") {
		t.Errorf("the only copy: %v, %s", err, stderr)
	}
	primary.Restart()
	replica := meta.StartDataNode("--node-id", "data-2")
	replica.WaitReady()
	replica.RetryUntil("holding the key", func(ctx context.Context) error {
		_, err := replica.Do(ctx, token, "GET", "k")
		return err
	})
	// Otherwise the replica can't take over when the primary stops.
	meta.RetryUntil("with both in sync", func(ctx context.Context) error {
		g, _, err := meta.FirstGroupAndNodes(ctx)
		if len(g.InSync) != 2 {
			err = errors.Join(err, fmt.Errorf("in sync are %v", g.InSync))
		}
		return err
	})
	primary.Stop()
	// The stopping node doesn't wait indefinitely for the switchover.
	meta.RetryUntil("led by the replica", func(ctx context.Context) error {
		g, _, err := meta.FirstGroupAndNodes(ctx)
		if g.Primary != "data-2" {
			err = errors.Join(err, fmt.Errorf("the primary is %s", g.Primary))
		}
		return err
	})
	logs, err := filepath.Glob(filepath.Join(primary.Dir, "data", "generations", "*", "log", "*.log"))
	cluster.Must(t, errors.Join(err, os.WriteFile(logs[0], []byte("damage"), 0o600)))
	primary.Start()
	primary.WaitFailure("if another node has a copy, run atoll node replace-data to sync from it")

	kept, stderr, err := replaceData(primary) // This needs no --accept-loss, because the replica is the primary now.
	if err != nil || !strings.Contains(stderr, "which then gets a full sync from data-2") {
		t.Fatalf("%v, %s", err, stderr)
	}
	primary.Restart()
	if got, err := primary.Do(ctx, token, "GET", "k"); err != nil || got != "v" {
		t.Errorf("the node has %v, %v", got, err)
	}
	if _, err := primary.Do(ctx, token, "SET", "k", "again"); err != nil {
		t.Error(err)
	}
	if left := cluster.ReadText(filepath.Join(kept, "data", strings.TrimPrefix(logs[0], filepath.Join(primary.Dir, "data")))); left != "damage" {
		t.Errorf("the log that was put aside has %q", left)
	}
	if out, stderr, err := primary.CLI("debug", "verify", "--data-dir", kept); err == nil || !strings.Contains(stderr, "findings") {
		t.Errorf("what was put aside has no damage: %v\n%s%s", err, out, stderr)
	}

	replica.Stop()
	primary.Stop()
	meta.RetryUntil("without live nodes", func(ctx context.Context) error {
		list, err := meta.Admin().Nodes(ctx)
		if err == nil && slices.ContainsFunc(list.Nodes, func(n adminapi.Node) bool { return n.Live }) {
			err = errors.New("one is live")
		}
		return err
	})
	_, stderr, err = replaceData(primary)
	// The message depends on whether this node was in sync and took over.
	if err == nil || !strings.Contains(stderr, "the primary of group 1 doesn't answer") && !strings.Contains(stderr, "it has the only copy") {
		t.Errorf("without another node: %v, %s", err, stderr)
	}
}

// TestReplaceDataOfAServer replaces the data of a node whose metadata service is in the same process, and so can't be
// asked. The operator starts the node, and then promotes the replica.
func TestReplaceDataOfAServer(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t, "--node-id", "first")
	server.Stop()
	if _, stderr, err := replaceData(server, "--accept-loss"); err == nil || !strings.Contains(stderr, "it has the only copy") {
		t.Errorf("the only copy: %v, %s", err, stderr)
	}
	server.Restart()
	replica := server.StartDataNode("--node-id", "second")
	replica.WaitReady()
	token := server.CreateNamespace("acme")
	_, err := server.Do(t.Context(), token, "SET", "k", "v")
	cluster.Must(t, err)
	replica.RetryUntil("holding the key", func(ctx context.Context) error {
		_, err := replica.Do(ctx, token, "GET", "k")
		return err
	})
	server.Stop()
	if _, stderr, err := replaceData(server); err != nil || !strings.Contains(stderr, "atoll group promote --accept-loss") {
		t.Fatalf("%v, %s", err, stderr)
	}
	server.Start()
	server.RetryUntil("led by another", func(context.Context) error {
		_, stderr, err := server.CLI("group", "promote", "second", "--accept-loss")
		// The replica may have taken over when the server stopped.
		if err != nil && !strings.Contains(stderr, "is the primary already") {
			return errors.New(stderr)
		}
		return nil
	})
	server.WaitReady()
	if got, err := server.Do(t.Context(), token, "GET", "k"); err != nil || got != "v" {
		t.Errorf("the node has %v, %v", got, err)
	}
}
