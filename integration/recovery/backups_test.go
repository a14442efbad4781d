package recovery

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestBackups makes encrypted backups of a two-node cluster on an in-process S3 server, and starts a new cluster from
// one. When the node that makes the backups dies, the other node continues without a gap in the log.
func TestBackups(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.RunBoth(t, func(t *testing.T) {
		store := s3mem.New()
		cluster.Must(t, store.CreateBucket("backups"))
		listener, err := cluster.Machine().Listen(t.Context(), "tcp", "127.0.0.1:0")
		cluster.Must(t, err)
		s3 := &httptest.Server{Listener: listener, Config: &http.Server{Handler: gofakes3.New(store).Server()}}
		s3.Start()
		t.Cleanup(s3.Close)
		place := "s3+http://" + listener.Addr().String() + "/backups/atoll"

		key := cluster.NewBackupKey(t)
		args := []string{"--backup-log-every", "1s", "--backup-key", key}
		p := cluster.StartServer(t, args...)
		if !cluster.Simulated() {
			p.UseLongLease()
		}
		replica := p.StartDataNode(args...)
		ctx := t.Context()
		token := p.CreateNamespace("acme")
		c := p.Redis(token)
		set := func(from, to int) {
			for i := from; i < to; i++ {
				cluster.Must(t, c.Set(ctx, fmt.Sprint("k", i), strings.Repeat("v", 1000), 0).Err())
			}
		}
		set(0, 1000)
		primary := p.AwaitNodeID(p)
		awaitBackupReplica(p, replica)
		p.MustCLI("backup", "schedule", "--to", place, "--every", "24h")
		p.MustCLI("backup", "run")
		set(1000, 1100)
		p.MustCLI("backup", "run")
		p.MustCLI("backup", "verify")
		all, err := p.Admin().Backups(ctx)
		cluster.Must(t, err)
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
		p.CommandFails("backup-key", "backup", "fetch", place, filepath.Join(t.TempDir(), "x"))
		startFetched(t, place, "--backup-key", key).RequireReplies(token, "DBSIZE", "1200")
	})
}

// awaitBackupReplica waits until a server's replica serves and is in sync, so that it is chosen to make the backups.
func awaitBackupReplica(server, replica *cluster.Process) (id string) {
	id = server.AwaitNodeID(replica)
	server.RetryUntil("having a replica in sync", func(ctx context.Context) error {
		g, _, err := server.FirstGroupAndNodes(ctx)
		if err == nil && !slices.Contains(g.InSync, id) {
			err = fmt.Errorf("the group is %+v", g)
		}
		return err
	})
	return id
}
