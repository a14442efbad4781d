package integration

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// TestRestore loses all three metadata nodes for good, and rebuilds the service on new machines from a backup: data nodes
// that saw more than the backup holds follow it, no id comes twice, and what was lost since is told.
func TestRestore(t *testing.T) {
	t.Parallel()
	first := newProcess(t, "meta")
	first.start()
	first.waitReady()
	voters := []*process{first}
	for range 2 {
		p := newProcess(t, "meta", "--join", first.cluster)
		p.tokenDir = first.dir
		p.start()
		p.waitReady()
		voters = append(voters, p)
	}
	d := newProcess(t, "data", "--join", first.cluster)
	d.tokenDir, d.httpAddr = first.dir, first.httpAddr
	d.start()
	d.waitReady()
	ctx := t.Context()
	kept := first.createNamespace("kept")
	if _, err := d.do(ctx, kept, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	live := first.createNamespace("live")
	if _, err := d.do(ctx, live, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	first.mustCLI("ns", "delete", "live", "--wait", "10s")
	purged := first.createNamespace("purged")
	backup := filepath.Join(t.TempDir(), "backup")
	first.mustCLI("meta", "backup", backup)
	first.mustCLI("ns", "undelete", "live", "--no-token", "--wait", "10s")
	if _, stderr, err := first.cli("meta", "backup", backup); err == nil || !strings.Contains(stderr, "file exists") {
		t.Errorf("a second backup of that name: %v, %q", err, stderr)
	}
	first.mustCLI("ns", "delete", "purged", "--now", "--wait", "10s")
	first.until("rid of the deleted", func(ctx context.Context) error {
		list, err := first.admin().DeletedNamespaces(ctx)
		if err == nil && len(list) > 0 {
			err = fmt.Errorf("%+v", list)
		}
		return err
	})
	lost := first.createNamespace("lost") // after the backup
	if _, err := d.do(ctx, lost, "SET", "k", "v"); err != nil {
		t.Fatal(err)
	}
	lostID := number(t, d, lost, "namespace_id")
	floor := number(t, d, first.adminToken(), "view_revision")
	for _, p := range voters {
		p.kill()
	}
	if got, err := d.do(ctx, kept, "GET", "k"); err != nil || got != "v" {
		t.Errorf("without a metadata service: %v, %v", got, err)
	}

	rebuilt := newProcess(t, "meta")
	restore := []string{
		"meta", "restore", backup, "--data-dir", rebuilt.dir, "--cluster-addr", rebuilt.cluster, "--http-addr", rebuilt.httpAddr, "--log-level", "error",
	}
	if _, stderr, err := rebuilt.cli(restore...); err == nil || !strings.Contains(stderr, "view_revision") {
		t.Errorf("without a floor: %v, %q", err, stderr)
	}
	out, stderr, err := rebuilt.cli(append(restore, "--floor", strconv.FormatUint(floor, 10))...)
	if err != nil || !strings.Contains(stderr, "is lost") || !strings.Contains(stderr, "undeleted since: live (") {
		t.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	rebuilt.start()
	rebuilt.waitReady()
	for range 2 {
		p := newProcess(t, "meta", "--join", rebuilt.cluster)
		p.tokenDir = rebuilt.dir
		p.start()
		p.waitReady()
	}

	// The data node still has its rows, and finds the service at its new address.
	d.stop()
	d.args, d.httpAddr, d.tokenDir = []string{"--join", rebuilt.cluster}, rebuilt.httpAddr, rebuilt.dir
	d.restart()
	d.until("following the new history", func(context.Context) error {
		if v := number(t, d, rebuilt.adminToken(), "view_revision"); v <= floor {
			return fmt.Errorf("its view is at %d, and was at %d before", v, floor)
		}
		return nil
	})
	if got, err := d.do(ctx, kept, "GET", "k"); err != nil || got != "v" {
		t.Errorf("after the restore: %v, %v", got, err)
	}
	if _, err := d.do(ctx, kept, "SET", "k", "w"); err != nil {
		t.Errorf("a write after the restore: %v", err)
	}
	if _, err := d.do(ctx, lost, "GET", "k"); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("a namespace that the backup doesn't hold: %v", err)
	}
	if _, err := d.do(ctx, purged, "SET", "k", "v"); err == nil || !strings.Contains(err.Error(), "delete the namespace and create it again") {
		t.Errorf("a namespace that was purged after the backup: %v", err)
	}
	rebuilt.mustCLI("ns", "delete", "purged", "--wait", "10s")
	if _, err := d.do(ctx, rebuilt.createNamespace("purged"), "SET", "k", "v"); err != nil {
		t.Errorf("when it was made again: %v", err)
	}
	rebuilt.mustCLI("ns", "undelete", "live", "--secret", "a-secret-of-what-is-back", "--wait", "10s")
	if got, err := d.do(ctx, "a-secret-of-what-is-back", "GET", "k"); err != nil || got != "v" {
		t.Errorf("what was in grace in the backup alone: %v, %v", got, err)
	}
	again := rebuilt.createNamespace("lost")
	if id := number(t, d, again, "namespace_id"); id <= lostID || id <= floor {
		t.Errorf("id %d, when %d and revision %d were handed out before", id, lostID, floor)
	}
	if got, err := d.do(ctx, again, "DBSIZE"); err != nil || got != int64(0) {
		t.Errorf("a namespace made again sees %v keys, %v", got, err)
	}
	if out := rebuilt.mustCLI("audit", "list"); !strings.Contains(out, "restore-cluster") {
		t.Errorf("the audit says nothing of the restore:\n%s", out)
	}
}

// TestRestoreFromBeforeAForcedPromotion: the data nodes hold a history that the backup doesn't know. They are let in, even told to
// discard data that isn't the cluster's, and one of them goes on from its data once the operator says which.
func TestRestoreFromBeforeAForcedPromotion(t *testing.T) {
	t.Parallel()
	meta := newProcess(t, "meta")
	meta.start()
	meta.waitReady()
	a := meta.joinData("--node-id", "a")
	a.waitReady()
	b := meta.joinData("--node-id", "b")
	meta.idOf(b)
	token := meta.createNamespace("tenant")
	backup := filepath.Join(t.TempDir(), "backup")
	meta.mustCLI("meta", "backup", backup)
	meta.forcePromotion("b")
	has := func(p *process, key string) {
		p.until("one that has "+key, func(ctx context.Context) error {
			got, err := p.do(ctx, token, "GET", key)
			if err == nil && got != "v" {
				err = fmt.Errorf("%s is %v", key, got)
			}
			return err
		})
	}
	b.until("the primary", func(ctx context.Context) error {
		_, err := b.do(ctx, token, "SET", "newest", "v")
		return err
	})
	has(a, "newest")
	floor := number(t, b, meta.adminToken(), "view_revision") + 100 // changes of the in-sync set may reach the nodes before the kill
	for _, p := range []*process{a, b, meta} {
		p.kill()
	}

	rebuilt := newProcess(t, "meta")
	if out, stderr, err := rebuilt.cli("meta", "restore", backup, "--data-dir", rebuilt.dir, "--cluster-addr", rebuilt.cluster,
		"--http-addr", rebuilt.httpAddr, "--floor", strconv.FormatUint(floor, 10)); err != nil {
		t.Fatalf("restore: %v\n%s%s", err, out, stderr)
	}
	rebuilt.start()
	rebuilt.waitReady()
	for id, p := range map[string]*process{"a": a, "b": b} {
		p.args, p.httpAddr, p.tokenDir = []string{"--node-id", id, "--join", rebuilt.cluster, "--discard-data"}, rebuilt.httpAddr, rebuilt.dir
		p.start()
		p.until("waiting for the operator", func(ctx context.Context) error {
			_, nodes, err := rebuilt.groupOf(ctx)
			if r := nodes[id].Report; err == nil && (r == nil || r.State != "loading" || !strings.Contains(r.Note, "group promote 1 NODE --accept-loss")) {
				err = fmt.Errorf("it reports %+v", r)
			}
			return err
		})
	}
	rebuilt.forcePromotion("b")
	b.until("the primary again", func(ctx context.Context) error {
		_, err := b.do(ctx, token, "SET", "after", "v")
		return err
	})
	for _, p := range []*process{a, b} {
		has(p, "newest")
		has(p, "after")
	}
}

// number returns a number of INFO.
func number(t *testing.T, p *process, token, field string) uint64 {
	t.Helper()
	text, err := p.do(t.Context(), token, "INFO")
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
