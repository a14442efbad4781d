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
)

// refusesBackup runs a backup command, and requires that it fails with a message that contains want.
func refusesBackup(p *cluster.Process, want string, args ...string) {
	p.T.Helper()
	if _, stderr, err := p.CLI(append([]string{"backup"}, args...)...); err == nil || !strings.Contains(stderr, want) {
		p.T.Errorf("backup %v: %v, and stderr lacks %q: %s", args, err, want, stderr)
	}
}

// An unusable backup destination is refused when it is scheduled. If its volume is unmounted later, every backup
// command fails, also after a restart.
func TestBackupDestinationIsChecked(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	p, dir := cluster.StartServer(t, "--backup-log-every", "1s"), t.TempDir()
	mount, foreign, file := filepath.Join(dir, "mnt"), filepath.Join(dir, "foreign"), filepath.Join(dir, "foreign", "cluster")
	if err := errors.Join(os.Mkdir(mount, 0o700), os.Mkdir(foreign, 0o700), os.WriteFile(file, []byte("0123"), 0o600)); err != nil {
		t.Fatal(err)
	}
	refusesBackup(p, "no such file", "schedule", "--to", filepath.Join(dir, "missing"))
	refusesBackup(p, "not a directory", "schedule", "--to", file)
	refusesBackup(p, "another cluster", "schedule", "--to", foreign)
	if all, err := p.Admin().Backups(t.Context()); err != nil || all.Schedule != nil {
		t.Errorf("after the refusals the schedule is %+v, %v", all.Schedule, err)
	}
	p.MustCLI("backup", "schedule", "--to", mount)
	p.MustCLI("backup", "run")

	p.Stop()
	if err := errors.Join(os.Rename(mount, mount+".volume"), os.Mkdir(mount, 0o700)); err != nil {
		t.Fatal(err)
	}
	p.Restart()
	awaitBackupNode(p)
	for _, args := range [][]string{{"run"}, {"list"}, {"verify"}, {"schedule", "--to", mount + "/"}} {
		refusesBackup(p, "mount the right volume there", args...)
	}
	p.WaitLog("can't store the log")
	if left := cluster.FilesBelow(t, mount); len(left) > 0 {
		t.Errorf("the mount point has %v", left)
	}
	p.MustCLI("backup", "schedule", "--off")
	p.MustCLI("backup", "schedule", "--to", mount)
	p.MustCLI("backup", "run")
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
	sizetest.LongOnly(t)
	t.Parallel()
	p, place := cluster.StartServer(t), t.TempDir()
	plain := p.Args
	p.Args = append(plain[:len(plain):len(plain)], "--backup-key", strings.TrimSpace(p.MustCLI("backup", "key")))
	p.Stop()
	p.Restart()
	p.MustCLI("backup", "schedule", "--to", place)
	awaitBackupNode(p)
	p.MustCLI("backup", "run")
	p.Args = plain
	p.Stop()
	p.Restart()
	awaitBackupNode(p)
	p.CreateNamespace("acme")
	refusesBackup(p, "no backup-key", "run")
	refusesBackup(p, "no backup-key", "schedule", "--to", place)
	p.WaitLog("can't store the log")
	for _, name := range cluster.FilesBelow(t, place) {
		if !strings.HasSuffix(name, ".age") && filepath.Base(name) != "cluster" && !strings.Contains(name, "/partial/") {
			t.Errorf("%s isn't encrypted", name)
		}
	}
}

// A new key works with the same destination. A new backup is made at once, because the log that is encrypted with the
// new key needs a base backup that this key can read.
func TestBackupWithANewKey(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	p, place := cluster.StartServer(t), t.TempDir()
	plain, token := slices.Clip(p.Args), p.CreateNamespace("acme")
	var key string
	for i := range 2 {
		key = strings.TrimSpace(p.MustCLI("backup", "key"))
		p.Stop()
		p.Args = append(plain, "--backup-key", key, "--backup-log-every", "1s")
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
	dir := filepath.Join(t.TempDir(), "fetched")
	if _, stderr, err := p.CLI("backup", "fetch", place, dir, "--backup-key", key); err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	if got, err := cluster.StartServer(t, "--from", dir).Do(t.Context(), token, "GET", "k"); err != nil || got != "1" {
		t.Errorf("the backup has %v: %v", got, err)
	}
}

// The data directory is rolled back to a copy, so that table numbers and log indexes repeat. Every backup must still
// have its own data.
func TestBackupAfterDirectoryRollback(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	p, place, saved := cluster.StartServer(t), t.TempDir(), filepath.Join(t.TempDir(), "copy")
	token := p.CreateNamespace("acme")
	p.MustCLI("backup", "schedule", "--to", place, "--keep", "100")
	p.Stop()
	if err := os.CopyFS(saved, os.DirFS(p.Dir)); err != nil {
		t.Fatal(err)
	}
	values := map[string]string{} // By backup name.
	for life := range 2 {
		p.Restart()
		awaitBackupNode(p)
		for i := range 2 {
			value := fmt.Sprint(life, i)
			if _, err := p.Do(t.Context(), token, "SET", "k", value); err != nil {
				t.Fatal(err)
			}
			stdout, stderr, err := p.CLI("backup", "run") // It may warn that the archived log is ahead.
			if err != nil {
				t.Fatalf("%v: %s", err, stderr)
			}
			values[strings.Fields(stdout)[3]] = value
		}
		p.Stop()
		if err := errors.Join(os.RemoveAll(p.Dir), os.CopyFS(p.Dir, os.DirFS(saved))); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range values {
		dir := filepath.Join(t.TempDir(), "fetched")
		if _, stderr, err := p.CLI("backup", "fetch", place, dir, "--name", name); err != nil {
			t.Fatalf("%s: %v: %s", name, err, stderr)
		}
		restored := cluster.StartServer(t, "--from", dir)
		if got, err := restored.Do(t.Context(), token, "GET", "k"); err != nil || got != want {
			t.Errorf("%s has %v, want %s: %v", name, got, want, err)
		}
		restored.Stop()
	}
}
