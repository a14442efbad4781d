package recovery

import (
	"context"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestRestore loses all three metadata nodes, and rebuilds the service on new machines from a backup. Data nodes that
// saw later revisions follow the new service, no id is used twice, and the restore reports what was lost.
func TestRestore(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.RunBoth(t, func(t *testing.T) {
		first := cluster.NewProcess(t, "meta")
		first.Restart()
		voters := first.JoinVoters(3)
		d := first.StartDataNode()
		d.WaitReady()
		ctx := t.Context()
		kept := first.CreateNamespace("kept")
		d.Answers(kept, "SET k v", "OK")
		live := first.CreateNamespace("live")
		d.Answers(live, "SET k v", "OK")
		first.MustCLI("ns", "delete", "live", "--wait", "60s")
		purged := first.CreateNamespace("purged")
		backup := filepath.Join(t.TempDir(), "backup")
		first.MustCLI("meta", "backup", backup)
		first.MustCLI("ns", "undelete", "live", "--no-token", "--wait", "60s")
		first.CommandFails("file exists", "meta", "backup", backup)
		first.MustCLI("ns", "delete", "purged", "--now", "--wait", "60s")
		first.AwaitTombstones(0)
		lost := first.CreateNamespace("lost") // after the backup
		d.Answers(lost, "SET k v", "OK")
		lostID := cluster.InfoNumber(t, d, lost, "namespace_id")
		floor := cluster.InfoNumber(t, d, first.AdminToken(), "view_revision")
		for _, p := range voters {
			p.Kill()
		}
		d.RequireReplies(kept, "GET k", "v") // It serves without a metadata service.

		rebuilt := cluster.NewProcess(t, "meta")
		restore := []string{
			"meta", "restore", backup, "--data-dir", rebuilt.Dir, "--cluster-addr", rebuilt.ClusterAddr, "--http-addr", rebuilt.HTTPAddr, "--log-level", "error",
		}
		rebuilt.CommandFails("view_revision", restore...)
		out, stderr, err := rebuilt.CLI(append(restore, "--floor", strconv.FormatUint(floor, 10))...)
		if err != nil || !strings.Contains(stderr, "is lost") || !strings.Contains(stderr, "undeleted since: live (") {
			t.Fatalf("restore: %v\n%s%s", err, out, stderr)
		}
		rebuilt.Restart()
		rebuilt.JoinVoters(3)

		// The data node still has its rows, and finds the service at its new address.
		d.Stop()
		d.Args, d.HTTPAddr, d.TokenDir = []string{"--join", rebuilt.ClusterAddr}, rebuilt.HTTPAddr, rebuilt.Dir
		d.Restart()
		cluster.WaitFor(t, func() bool { return cluster.InfoNumber(t, d, rebuilt.AdminToken(), "view_revision") > floor })
		d.RequireReplies(kept, "GET k", "v")
		d.Answers(kept, "SET k w", "OK")
		cluster.WantRefused(t, d, "a namespace that the backup doesn't hold", lost)
		if _, err := d.Do(ctx, purged, "SET", "k", "v"); err == nil || !strings.Contains(err.Error(), "delete the namespace and create it again") {
			t.Errorf("a namespace that was purged after the backup: %v", err)
		}
		rebuilt.MustCLI("ns", "delete", "purged", "--wait", "60s")
		d.Answers(rebuilt.CreateNamespace("purged"), "SET k v", "OK")
		rebuilt.MustCLI("ns", "undelete", "live", "--secret", "a-secret-of-what-is-back", "--wait", "60s")
		d.RequireReplies("a-secret-of-what-is-back", "GET k", "v")
		again := rebuilt.CreateNamespace("lost")
		if id := cluster.InfoNumber(t, d, again, "namespace_id"); id <= lostID || id <= floor {
			t.Errorf("id %d, when %d and revision %d were handed out before", id, lostID, floor)
		}
		d.RequireReplies(again, "DBSIZE", "0")
		if out := rebuilt.MustCLI("audit", "list"); !strings.Contains(out, "restore-cluster") {
			t.Errorf("the audit says nothing of the restore:\n%s", out)
		}
	})
}

// TestRestoreFromBeforeAForcedFailover restores metadata that doesn't know the data nodes' history. The nodes may join
// and keep their data, even with --discard-data. The group continues once the operator forces one of them to be primary.
func TestRestoreFromBeforeAForcedFailover(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		meta := g.Meta
		a := g.Join("--node-id", "a")
		b := g.Join("--node-id", "b")
		token := meta.CreateNamespace("tenant")
		backup := filepath.Join(t.TempDir(), "backup")
		meta.MustCLI("meta", "backup", backup)
		meta.ForceFailover("b")
		b.AwaitReply(token, "SET newest v", "OK")
		a.AwaitReply(token, "GET newest", "v")
		floor := cluster.InfoNumber(t, b, meta.AdminToken(), "view_revision") + 100 // In-sync set changes may add revisions before the kill.
		for _, p := range []*cluster.Process{a, b, meta} {
			p.Kill()
		}

		rebuilt := cluster.StartFromMetadataBackup(t, "meta", backup, floor)
		for id, p := range map[string]*cluster.Process{"a": a, "b": b} {
			p.Args, p.HTTPAddr, p.TokenDir = []string{"--node-id", id, "--join", rebuilt.ClusterAddr, "--discard-data"}, rebuilt.HTTPAddr, rebuilt.Dir
			p.Start()
			p.RetryUntil("waiting for the operator", func(ctx context.Context) error {
				_, nodes, err := rebuilt.FirstGroupAndNodes(ctx)
				if r := nodes[id].Report; err == nil && (r == nil || r.State != "loading" || !strings.Contains(r.Note, "group set-primary 1 NODE --accept-loss")) {
					err = fmt.Errorf("it reports %+v", r)
				}
				return err
			})
		}
		rebuilt.ForceFailover("b")
		b.AwaitReply(token, "SET after v", "OK")
		for _, p := range []*cluster.Process{a, b} {
			p.AwaitReply(token, "GET newest", "v")
			p.AwaitReply(token, "GET after", "v")
		}
	})
}
