package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/programtest"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestBackups makes encrypted backups of a two-node cluster on an in-process S3 server, and starts a new cluster from
// one. When the node that makes the backups dies, the other node continues without a gap in the log.
func TestBackups(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	store := s3mem.New()
	if err := store.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	s3 := httptest.NewServer(gofakes3.New(store).Server())
	defer s3.Close()
	place := strings.Replace(s3.URL, "http://", "s3+http://", 1) + "/backups/atoll"

	out, err := exec.Command(programtest.Path(t), "backup", "key").Output()
	if err != nil {
		t.Fatal(err)
	}
	key := strings.TrimSpace(string(out))
	args := []string{"--backup-log-every", "1s", "--backup-key", key}
	p := cluster.StartServer(t, args...)
	p.UseLongLease()
	replica := p.StartDataNode(args...)
	ctx := t.Context()
	token := p.CreateNamespace("acme")
	c := p.Redis(token)
	set := func(from, to int) {
		for i := from; i < to; i++ {
			if err := c.Set(ctx, fmt.Sprint("k", i), strings.Repeat("v", 1000), 0).Err(); err != nil {
				t.Fatal(err)
			}
		}
	}
	set(0, 1000)
	primary := ""
	p.RetryUntil("the replica to be in sync", func(ctx context.Context) error {
		g, _, err := p.FirstGroupAndNodes(ctx)
		primary = g.Primary
		if err == nil && len(g.InSync) != 2 {
			err = errors.New("it isn't")
		}
		return err
	})
	p.AwaitNodeID(replica) // The leader picks the backup node among the nodes that report as serving.
	p.MustCLI("backup", "schedule", "--to", place, "--every", "24h")
	p.MustCLI("backup", "run")
	set(1000, 1100)
	p.MustCLI("backup", "run")
	p.MustCLI("backup", "verify")
	all, err := p.Admin().Backups(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if len(all.Backups) < 2 || all.Backups[0].KeyID == "" || all.State.Node == primary {
		t.Errorf("the replica has made %+v", all)
	}
	for tries := 3; ; tries-- { // Retry, because after a compaction two backups share no sstable.
		last, err := p.Admin().ShowBackup(ctx, "latest")
		if err == nil && last.NewBytes < last.Bytes && last.NewBytes > 0 {
			break
		}
		if tries == 0 {
			t.Fatalf("the last one is %+v, %v", last, err)
		}
		p.MustCLI("backup", "run")
	}

	cluster.WaitFor(t, func() bool {
		all, err = p.Admin().Backups(ctx)
		return err == nil && len(all.Log) > 0
	})
	replica.Kill()
	set(1100, 1200)
	before := all.Log[0].Last
	p.RetryUntil("the other node to go on with the log", func(ctx context.Context) error {
		all, err := p.Admin().Backups(ctx)
		if err == nil && (all.State.Node != primary || len(all.Log) != 1 || all.Log[0].Last < before+100) {
			err = fmt.Errorf("there is %+v of %s", all.Log, all.State.Node)
		}
		return err
	})
	p.MustCLI("backup", "run")
	dir := filepath.Join(t.TempDir(), "fetched")
	if _, stderr, err := p.CLI("backup", "fetch", place, dir, "--backup-key", key); err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	if _, stderr, err := p.CLI("backup", "fetch", place, filepath.Join(t.TempDir(), "x")); err == nil || !strings.Contains(stderr, "backup-key") {
		t.Errorf("without the key: %s", stderr)
	}
	restored := cluster.StartServer(t, "--from", dir)
	if n, err := restored.Redis(token).DBSize(ctx).Result(); err != nil || n != 1200 {
		t.Errorf("the new cluster has %d keys, %v", n, err)
	}
}
