package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestRestore loses all three metadata nodes, and rebuilds the service on new machines from a backup. Data nodes that
// saw later revisions follow the new service, no id is used twice, and the restore reports what was lost.
func TestRestore(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	first := cluster.NewProcess(t, "meta")
	first.Start()
	first.WaitReady()
	voters := []*cluster.Process{first}
	for range 2 {
		p := cluster.NewProcess(t, "meta", "--join", first.ClusterAddr)
		p.TokenDir = first.Dir
		p.Start()
		p.WaitReady()
		voters = append(voters, p)
	}
	d := cluster.NewProcess(t, "data", "--join", first.ClusterAddr)
	d.TokenDir, d.HTTPAddr = first.Dir, first.HTTPAddr
	d.Start()
	d.WaitReady()
	ctx := t.Context()
	kept := first.CreateNamespace("kept")
	if _, err := d.Do(ctx, kept, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	live := first.CreateNamespace("live")
	if _, err := d.Do(ctx, live, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	first.MustCLI("ns", "delete", "live", "--wait", "60s")
	purged := first.CreateNamespace("purged")
	backup := filepath.Join(t.TempDir(), "backup")
	first.MustCLI("meta", "backup", backup)
	first.MustCLI("ns", "undelete", "live", "--no-token", "--wait", "60s")
	if _, stderr, err := first.CLI("meta", "backup", backup); err == nil || !strings.Contains(stderr, "file exists") {
		t.Errorf("a second backup of that name: %v, %q", err, stderr)
	}
	first.MustCLI("ns", "delete", "purged", "--now", "--wait", "60s")
	first.RetryUntil("rid of the deleted", func(ctx context.Context) error {
		list, err := first.Admin().DeletedNamespaces(ctx)
		if err == nil && len(list) > 0 {
			err = fmt.Errorf("%+v", list)
		}
		return err
	})
	lost := first.CreateNamespace("lost") // after the backup
	if _, err := d.Do(ctx, lost, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	lostID := number(t, d, lost, "namespace_id")
	floor := number(t, d, first.AdminToken(), "view_revision")
	for _, p := range voters {
		p.Kill()
	}
	if got, err := d.Do(ctx, kept, "GET", "k"); err != nil || got != "v" {
		t.Errorf("without a metadata service: %v, %v", got, err)
	}

	rebuilt := cluster.NewProcess(t, "meta")
	restore := []string{
		"meta", "restore", backup, "--data-dir", rebuilt.Dir, "--cluster-addr", rebuilt.ClusterAddr, "--http-addr", rebuilt.HTTPAddr, "--log-level", "error",
	}
	if _, stderr, err := rebuilt.CLI(restore...); err == nil || !strings.Contains(stderr, "view_revision") {
		t.Errorf("without a floor: %v, %q", err, stderr)
	}
	out, stderr, err := rebuilt.CLI(append(restore, "--floor", strconv.FormatUint(floor, 10))...)
	if err != nil || !strings.Contains(stderr, "is lost") || !strings.Contains(stderr, "undeleted since: live (") {
		t.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	rebuilt.Start()
	rebuilt.WaitReady()
	for range 2 {
		p := cluster.NewProcess(t, "meta", "--join", rebuilt.ClusterAddr)
		p.TokenDir = rebuilt.Dir
		p.Start()
		p.WaitReady()
	}

	// The data node still has its rows, and finds the service at its new address.
	d.Stop()
	d.Args, d.HTTPAddr, d.TokenDir = []string{"--join", rebuilt.ClusterAddr}, rebuilt.HTTPAddr, rebuilt.Dir
	d.Restart()
	d.RetryUntil("following the new history", func(context.Context) error {
		if v := number(t, d, rebuilt.AdminToken(), "view_revision"); v <= floor {
			return fmt.Errorf("its view is at %d, and was at %d before", v, floor)
		}
		return nil
	})
	if got, err := d.Do(ctx, kept, "GET", "k"); err != nil || got != "v" {
		t.Errorf("after the restore: %v, %v", got, err)
	}
	if _, err := d.Do(ctx, kept, "SET", "k", "w"); err != nil {
		t.Errorf("a write after the restore: %v", err)
	}
	if _, err := d.Do(ctx, lost, "GET", "k"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("a namespace that the backup doesn't hold: %v", err)
	}
	if _, err := d.Do(ctx, purged, "SET", "k", "v"); err == nil || !strings.Contains(err.Error(), "delete the namespace and create it again") {
		t.Errorf("a namespace that was purged after the backup: %v", err)
	}
	rebuilt.MustCLI("ns", "delete", "purged", "--wait", "60s")
	if _, err := d.Do(ctx, rebuilt.CreateNamespace("purged"), "SET", "k", "v"); err != nil {
		t.Errorf("when it was made again: %v", err)
	}
	rebuilt.MustCLI("ns", "undelete", "live", "--secret", "a-secret-of-what-is-back", "--wait", "60s")
	if got, err := d.Do(ctx, "a-secret-of-what-is-back", "GET", "k"); err != nil || got != "v" {
		t.Errorf("what was in grace in the backup alone: %v, %v", got, err)
	}
	again := rebuilt.CreateNamespace("lost")
	if id := number(t, d, again, "namespace_id"); id <= lostID || id <= floor {
		t.Errorf("id %d, when %d and revision %d were handed out before", id, lostID, floor)
	}
	if got, err := d.Do(ctx, again, "DBSIZE"); err != nil || got != int64(0) {
		t.Errorf("a namespace made again sees %v keys, %v", got, err)
	}
	if out := rebuilt.MustCLI("audit", "list"); !strings.Contains(out, "restore-cluster") {
		t.Errorf("the audit says nothing of the restore:\n%s", out)
	}
}

// TestRestoreFromBeforeAForcedPromotion restores metadata that doesn't know the data nodes' history. The nodes may join
// and keep their data, even with --discard-data. The group continues once the operator promotes one of them.
func TestRestoreFromBeforeAForcedPromotion(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	meta := cluster.NewProcess(t, "meta")
	meta.Start()
	meta.WaitReady()
	a := meta.StartDataNode("--node-id", "a")
	a.WaitReady()
	b := meta.StartDataNode("--node-id", "b")
	meta.AwaitNodeID(b)
	token := meta.CreateNamespace("tenant")
	backup := filepath.Join(t.TempDir(), "backup")
	meta.MustCLI("meta", "backup", backup)
	forcePromotion(meta, "b")
	has := func(p *cluster.Process, key string) {
		p.RetryUntil("one that has "+key, func(ctx context.Context) error {
			got, err := p.Do(ctx, token, "GET", key)
			if err == nil && got != "v" {
				err = fmt.Errorf("%s is %v", key, got)
			}
			return err
		})
	}
	b.RetryUntil("the primary", func(ctx context.Context) error {
		_, err := b.Do(ctx, token, "SET", "newest", "v")
		return err
	})
	has(a, "newest")
	floor := number(t, b, meta.AdminToken(), "view_revision") + 100 // In-sync set changes may add revisions before the kill.
	for _, p := range []*cluster.Process{a, b, meta} {
		p.Kill()
	}

	rebuilt := cluster.NewProcess(t, "meta")
	if out, stderr, err := rebuilt.CLI("meta", "restore", backup, "--data-dir", rebuilt.Dir, "--cluster-addr", rebuilt.ClusterAddr,
		"--http-addr", rebuilt.HTTPAddr, "--floor", strconv.FormatUint(floor, 10)); err != nil {
		t.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	rebuilt.Start()
	rebuilt.WaitReady()
	for id, p := range map[string]*cluster.Process{"a": a, "b": b} {
		p.Args, p.HTTPAddr, p.TokenDir = []string{"--node-id", id, "--join", rebuilt.ClusterAddr, "--discard-data"}, rebuilt.HTTPAddr, rebuilt.Dir
		p.Start()
		p.RetryUntil("waiting for the operator", func(ctx context.Context) error {
			_, nodes, err := rebuilt.FirstGroupAndNodes(ctx)
			if r := nodes[id].Report; err == nil && (r == nil || r.State != "loading" || !strings.Contains(r.Note, "group promote 1 NODE --accept-loss")) {
				err = fmt.Errorf("it reports %+v", r)
			}
			return err
		})
	}
	forcePromotion(rebuilt, "b")
	b.RetryUntil("the primary again", func(ctx context.Context) error {
		_, err := b.Do(ctx, token, "SET", "after", "v")
		return err
	})
	for _, p := range []*cluster.Process{a, b} {
		has(p, "newest")
		has(p, "after")
	}
}

// number returns a numeric field of INFO.
func number(t *testing.T, p *cluster.Process, token, field string) uint64 {
	t.Helper()
	text, err := p.Do(t.Context(), token, "INFO")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^` + field + `:(\d+)`).FindStringSubmatch(fmt.Sprint(text))
	if m == nil {
		t.Fatalf("no %s in INFO", field)
	}
	n, err := strconv.ParseUint(m[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
