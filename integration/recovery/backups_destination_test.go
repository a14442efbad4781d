package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// An unusable backup destination is refused when it is scheduled. If its volume is unmounted later, every backup
// command fails, also after a restart.
func TestBackupDestinationIsChecked(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p, dir := cluster.StartServer(t, "--backup-log-every", "1s"), t.TempDir()
		mount, foreign, file := filepath.Join(dir, "mnt"), filepath.Join(dir, "foreign"), filepath.Join(dir, "foreign", "cluster")
		cluster.Must(t, errors.Join(os.Mkdir(mount, 0o700), os.Mkdir(foreign, 0o700), os.WriteFile(file, []byte("0123"), 0o600)))
		p.CommandFails("no such file", "backup", "schedule", "--to", filepath.Join(dir, "missing"))
		p.CommandFails("not a directory", "backup", "schedule", "--to", file)
		p.CommandFails("another cluster", "backup", "schedule", "--to", foreign)
		if all, err := p.Admin().Backups(t.Context()); err != nil || all.Schedule != nil {
			t.Errorf("after the refusals the schedule is %+v, %v", all.Schedule, err)
		}
		p.MustCLI("backup", "schedule", "--to", mount)
		p.MustCLI("backup", "run")

		p.Stop()
		cluster.Must(t, errors.Join(os.Rename(mount, mount+".volume"), os.Mkdir(mount, 0o700)))
		p.Restart()
		awaitBackupNode(p)
		for _, args := range [][]string{{"run"}, {"list"}, {"verify"}, {"schedule", "--to", mount + "/"}} {
			p.CommandFails("mount the right volume there", append([]string{"backup"}, args...)...)
		}
		p.WaitLog("can't store the log")
		if left := cluster.FilesBelow(t, mount); len(left) > 0 {
			t.Errorf("the mount point has %v", left)
		}
		p.MustCLI("backup", "schedule", "--off")
		p.MustCLI("backup", "schedule", "--to", mount)
		p.MustCLI("backup", "run")
	})
}

// awaitBackupNode waits until a data node answers requests about backups, even if only with an error.
func awaitBackupNode(p *cluster.Process) {
	p.RetryUntil("a data node to answer", func(ctx context.Context) error {
		if _, err := p.Admin().Backups(ctx); err != nil && !strings.Contains(err.Error(), "mount the right volume") {
			return err
		}
		return nil
	})
}

// A node that has lost its backup key doesn't write plaintext next to encrypted backups.
func TestBackupWithoutTheKey(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		place := t.TempDir()
		p := cluster.StartServer(t, "--backup-key", cluster.NewBackupKey(t))
		p.MustCLI("backup", "schedule", "--to", place)
		awaitBackupNode(p)
		p.MustCLI("backup", "run")
		p.Args = nil
		p.Stop()
		p.Restart()
		awaitBackupNode(p)
		p.CreateNamespace("acme")
		p.CommandFails("no backup-key", "backup", "run")
		p.CommandFails("no backup-key", "backup", "schedule", "--to", place)
		p.WaitLog("can't store the log")
		for _, name := range cluster.FilesBelow(t, place) {
			if !strings.HasSuffix(name, ".age") && filepath.Base(name) != "cluster" && !strings.Contains(name, "/partial/") {
				t.Errorf("%s isn't encrypted", name)
			}
		}
	})
}

// A new key works with the same destination. A new backup is made at once, because the log that is encrypted with the
// new key needs a base backup that this key can read.
func TestBackupWithANewKey(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p, place := cluster.StartServer(t), t.TempDir()
		token := p.CreateNamespace("acme")
		var key string
		for i := range 2 {
			key = cluster.NewBackupKey(t)
			p.Stop()
			p.Args = []string{"--backup-key", key, "--backup-log-every", "1s"}
			p.Restart()
			p.MustCLI("backup", "schedule", "--to", place)
			p.RetryUntil("a backup with the key", func(ctx context.Context) error {
				if _, err := p.Do(ctx, token, "SET", "k", i); err != nil {
					return err
				}
				all, err := p.Admin().Backups(ctx)
				// Without an archived log, every start makes a backup.
				if err == nil && (len(all.Backups) <= i || all.State.Running || len(all.Log) == 0) {
					err = fmt.Errorf("there is %+v", all)
				}
				return err
			})
		}
		p.MustCLI("backup", "verify")
		startFetched(t, place, "--backup-key", key).RequireReplies(token, "GET k", "1")
	})
}

// The data directory is rolled back to a copy, so that table numbers and log indexes repeat. Every backup must still
// have its own data.
func TestBackupAfterDirectoryRollback(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		p, place, saved := cluster.StartServer(t), t.TempDir(), filepath.Join(t.TempDir(), "copy")
		token := p.CreateNamespace("acme")
		p.MustCLI("backup", "schedule", "--to", place, "--keep", "100")
		p.Stop()
		cluster.Must(t, os.CopyFS(saved, os.DirFS(p.Dir)))
		values := map[string]string{} // By backup name.
		for life := range 2 {
			p.Restart()
			awaitBackupNode(p)
			for i := range 2 {
				value := fmt.Sprint(life, "-", i)
				p.Answers(token, "SET k "+value, "OK")
				stdout := p.CommandSucceeds("backup", "run") // It may warn that the archived log is ahead.
				values[strings.Fields(stdout)[3]] = value
			}
			p.Stop()
			cluster.Must(t, errors.Join(os.RemoveAll(p.Dir), os.CopyFS(p.Dir, os.DirFS(saved))))
		}
		for name, want := range values {
			restored := startFetched(t, place, "--name", name)
			restored.RequireReplies(token, "GET k", want)
			restored.Stop()
		}
	})
}
