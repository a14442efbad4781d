package recovery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// lostCluster backs up a cluster and kills it. It returns the token of a namespace that was created after the backup,
// and a point in time between the writes of that namespace's keys "first" and "second".
func lostCluster(t *testing.T) (b *cluster.BackedUp, late string, at time.Time) {
	t.Helper()
	b = cluster.StartBackedUp(t)
	b.BackUp()
	late = b.CreateNamespace("late")
	b.Set(late, "first")
	at = cluster.MomentBetween()
	b.Set(late, "second")
	b.FetchAt(cluster.MomentBetween())
	b.Kill()
	return b, late, at
}

// `atoll server --from` starts a server directly from a backup destination.
func TestServerFromBackups(t *testing.T) {
	t.Parallel()
	t.Run("simulation", func(t *testing.T) { simulation.Run(t, checkServerFromBackups) })
	t.Run("real processes", func(t *testing.T) {
		sizetest.MediumOrLong(t)
		cluster.TolerateStalls(t)
		checkServerFromBackups(t)
	})
}

func checkServerFromBackups(t *testing.T) {
	b, late, at := lostCluster(t)
	from := append([]string{"--from", b.Place}, b.Keys...)
	p := cluster.NewProcess(t, "server", from...)
	refuses(p, t, "backup-key", "--from", b.Place)
	refuses(p, t, "nothing was restored: --from-accept-loss", append(from, "--from-at", "now")...)
	if code := cluster.ExitCode(p.ExitErr); code != 5 {
		t.Errorf("the exit code of an incomplete restore is %d", code)
	}
	p.Restart()
	wantKeys(t, p, late, "first", "second")
	p.WaitLog("has no backup schedule")
	p.Answers(late, "SET third v", "OK")
	p.Stop()
	if _, err := os.Stat(filepath.Join(p.Dir, "fetching")); err == nil {
		t.Error("the fetched save is left in the data directory")
	}
	moment := []string{"--from-at", at.Format(time.RFC3339Nano)}
	refuses(p, t, "another point in time", append(from, moment...)...)
	p.Restart() // It now uses its own data, and ignores --from.
	wantKeys(t, p, late, "first", "second", "third")
	p.WaitLog("has no backup schedule")
	p.Kill()

	wantKeys(t, cluster.StartServer(t, append(from, moment...)...), late, "first")
	wantKeys(t, cluster.StartServer(t, append(from, "--from-at", "now", "--from-accept-loss")...), late, "first", "second")
}

// `atoll backup restore` writes the directories of a metadata node and of a data node. Until the restored data node
// runs, no other data node serves or takes its id.
func TestRestoreForSeparateProcesses(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		b, late, _ := lostCluster(t)
		meta := cluster.NewProcess(t, "meta")
		data := cluster.NewProcess(t, "data", "--join", meta.ClusterAddr)
		restore := append([]string{"backup", "restore", b.Place, "--meta-dir", meta.Dir, "--meta-node-id", "meta-1", "--data-dir", data.Dir, "--node-id", "data-1"}, b.Keys...)
		meta.CommandNotes("the point in time reached is", restore...)
		meta.CommandFails("already", restore...)
		meta.Restart()
		meta.WaitLog("has no backup schedule")

		empty := cluster.NewProcess(t, "data")
		refuses(empty, t, "the restored data", "--join", meta.ClusterAddr, "--node-id", "data-1")
		replica := meta.StartDataNode()
		replica.WaitLog("joined the cluster")
		replica.RetryUntil("refusing to serve", func(ctx context.Context) error {
			got, err := replica.Do(ctx, late, "DBSIZE")
			if err == nil {
				t.Fatalf("before the data has arrived, the namespace has %v keys", got)
			}
			if !strings.Contains(err.Error(), "LOADING") {
				return err
			}
			return nil
		})

		data.Args = append(data.Args, "--node-id", "data-1")
		data.Restart()
		wantKeys(t, data, late, "first", "second")
		replica.WaitReady()
		wantKeys(t, replica, late, "first", "second")
		replica.AwaitReply(late, "SET third v", "OK")
		if list, err := meta.Admin().Cluster(t.Context()); err != nil || !strings.Contains(fmt.Sprint(list), meta.ClusterAddr) {
			t.Errorf("the metadata node's address isn't %s: %+v, %v", meta.ClusterAddr, list, err)
		}
	})
}
