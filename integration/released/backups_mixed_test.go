package released

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// Before format version 3, backup objects are named by their content. So the released and the current program must be able to alternate on
// one backup destination: each verifies and prunes the other's backups, and the released program restores all of them.
func TestUpgradeWithBackups(t *testing.T) {
	if !*upgrades {
		t.Skip("needs -upgrade: it builds the released program")
	}
	old, place := release{"8e4d95e", 2}.build(t), t.TempDir()
	start := func(p *cluster.Process, program string) *cluster.Process {
		p.Program = program
		p.Start()
		p.WaitReady()
		return p
	}
	meta := start(cluster.NewProcess(t, "meta"), old)
	var data []*cluster.Process
	for i, program := range []string{old, ""} {
		p := cluster.NewProcess(t, "data", "--node-id", fmt.Sprint("data-", i), "--join", meta.ClusterAddr)
		p.TokenDir, p.HTTPAddr = meta.Dir, meta.HTTPAddr
		data = append(data, start(p, program))
	}
	token := meta.CreateNamespace("acme")
	meta.MustCLI("backup", "schedule", "--to", place, "--keep", "3", "--keep-daily", "0", "--keep-weekly", "0")
	for turn, i := range []int{1, 0, 1, 0} {
		id, other := fmt.Sprint("data-", i), data[1-i]
		meta.SwitchOverWithRetries(id)
		other.Stop()
		meta.RetryUntil(id+" makes the backups", func(ctx context.Context) error {
			all, err := meta.Admin().Backups(ctx)
			if err == nil && all.State.Node != id {
				err = fmt.Errorf("%s does", all.State.Node)
			}
			return err
		})
		for _, name := range cluster.FilesBelow(t, place) { // Age the files, so that the sweep after a node's first backup can delete them.
			_ = os.Chtimes(name, time.Time{}, time.Now().Add(-72*time.Hour)) // it may be gone by now
		}
		for range 2 {
			data[i].RetryUntil("written to", func(ctx context.Context) error {
				_, err := data[i].Do(ctx, token, "SET", "k", turn)
				return err
			})
			meta.MustCLI("backup", "run")
		}
		all, err := meta.Admin().Backups(t.Context())
		if err != nil || turn > 0 && len(all.Backups) != 3 {
			t.Fatalf("%s has left %+v, %v", id, all.Backups, err)
		}
		for n, b := range all.Backups {
			meta.MustCLI("backup", "verify", b.Name)
			dir := filepath.Join(t.TempDir(), "fetched")
			fetch := exec.Command(old, "backup", "fetch", place, dir, "--name", b.Name)
			fetch.Env = cluster.Environ()
			if out, err := fetch.CombinedOutput(); err != nil {
				t.Fatalf("fetch %s: %v: %s", b.Name, err, out)
			}
			if n == 0 { // the newest
				restored := start(cluster.NewProcess(t, "server", "--from", dir), old)
				if got, err := restored.Do(t.Context(), token, "GET", "k"); err != nil || got != fmt.Sprint(turn) {
					t.Errorf("%s of %s has %v, want %d: %v", b.Name, id, got, turn, err)
				}
				restored.Stop()
			}
		}
		other.Restart()
	}
}
