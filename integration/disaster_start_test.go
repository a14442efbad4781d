package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// lostCluster returns a cluster that is gone, with the token of a namespace that it created and wrote to after its backup, and a moment
// between that namespace's keys "first" and "second".
func lostCluster(t *testing.T) (b *backedUp, late string, at time.Time) {
	t.Helper()
	b = startBackedUp(t)
	b.backUp()
	late = b.createNamespace("late")
	b.set(late, "first")
	at = momentBetween()
	b.set(late, "second")
	b.fetchAt(momentBetween())
	b.kill()
	return b, late, at
}

// One command leads from a place to a running server.
func TestServerFromAPlace(t *testing.T) {
	t.Parallel()
	b, late, at := lostCluster(t)
	from := append([]string{"--from", b.place}, b.keys...)
	p := newProcess(t, "server", from...)
	p.refuses(t, "backup-key", "--from", b.place)
	p.refuses(t, "nothing was restored: --from-accept-loss", append(from, "--from-at", "now")...)
	if code := p.cmd.ProcessState.ExitCode(); code != 5 {
		t.Errorf("the exit code of an incomplete restore is %d", code)
	}
	p.restart()
	wantKeys(t, p, late, "first", "second")
	p.waitLog("has no backup schedule")
	_, err := p.do(t.Context(), late, "SET", "third", "v")
	must(t, err)
	p.stop()
	if _, err := os.Stat(filepath.Join(p.dir, "fetching")); err == nil {
		t.Error("the fetched save is left in the data directory")
	}
	moment := []string{"--from-at", at.Format(time.RFC3339Nano)}
	p.refuses(t, "another moment", append(from, moment...)...)
	p.restart() // with its own data
	wantKeys(t, p, late, "first", "second", "third")
	p.waitLog("has no backup schedule")
	p.kill()

	wantKeys(t, startServer(t, append(from, moment...)...), late, "first")
	wantKeys(t, startServer(t, append(from, "--from-at", "now", "--from-accept-loss")...), late, "first", "second")
}

// backup restore writes the directories of separate processes. Until the data node with the rows runs, no other one serves, or takes its place.
func TestRestoreForSeparateProcesses(t *testing.T) {
	t.Parallel()
	b, late, _ := lostCluster(t)
	meta := newProcess(t, "meta")
	data := newProcess(t, "data", "--join", meta.cluster)
	restore := append([]string{"backup", "restore", b.place, "--meta-dir", meta.dir, "--meta-node-id", "meta-1", "--data-dir", data.dir, "--node-id", "data-1"}, b.keys...)
	if _, stderr, err := meta.cli(restore...); err != nil || !strings.Contains(stderr, "the moment reached is") {
		t.Fatalf("%v\n%s", err, stderr)
	}
	if _, stderr, err := meta.cli(restore...); err == nil || !strings.Contains(stderr, "already") {
		t.Errorf("a second restore into the same directories: %v\n%s", err, stderr)
	}
	meta.restart()
	meta.waitLog("has no backup schedule")

	empty := newProcess(t, "data")
	empty.refuses(t, "the restored data", "--join", meta.cluster, "--node-id", "data-1")
	replica := meta.joinData()
	replica.waitLog("joined the cluster")
	replica.until("refusing to serve", func(ctx context.Context) error {
		got, err := replica.do(ctx, late, "DBSIZE")
		if err == nil {
			t.Fatalf("before the data has arrived, the namespace has %v keys", got)
		}
		if !strings.Contains(err.Error(), "LOADING") {
			return err
		}
		return nil
	})

	data.args = append(data.args, "--node-id", "data-1")
	data.restart()
	wantKeys(t, data, late, "first", "second")
	replica.waitReady()
	wantKeys(t, replica, late, "first", "second")
	replica.until("taking writes", func(ctx context.Context) error {
		_, err := replica.do(ctx, late, "SET", "third", "v")
		return err
	})
	if list, err := meta.admin().Cluster(t.Context()); err != nil || !strings.Contains(fmt.Sprint(list), meta.cluster) {
		t.Errorf("the metadata node's address isn't %s: %+v, %v", meta.cluster, list, err)
	}
}
