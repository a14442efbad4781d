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
)

// refusesBackup runs a backup command that must fail with a text.
func refusesBackup(p *process, want string, args ...string) {
	p.t.Helper()
	if _, stderr, err := p.cli(append([]string{"backup"}, args...)...); err == nil || !strings.Contains(stderr, want) {
		p.t.Errorf("backup %v: %v, and stderr lacks %q: %s", args, err, want, stderr)
	}
}

func filesBelow(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// A place that can't be used is refused when it is scheduled. A volume that is gone later fails every command, also after a restart.
func TestBackupPlaceIsTried(t *testing.T) {
	t.Parallel()
	p, dir := startServer(t, "--backup-log-every", "1s"), t.TempDir()
	mount, foreign, file := filepath.Join(dir, "mnt"), filepath.Join(dir, "foreign"), filepath.Join(dir, "foreign", "cluster")
	if err := errors.Join(os.Mkdir(mount, 0o700), os.Mkdir(foreign, 0o700), os.WriteFile(file, []byte("0123"), 0o600)); err != nil {
		t.Fatal(err)
	}
	refusesBackup(p, "no such file", "schedule", "--to", filepath.Join(dir, "missing"))
	refusesBackup(p, "not a directory", "schedule", "--to", file)
	refusesBackup(p, "another cluster", "schedule", "--to", foreign)
	if all, err := p.admin().Backups(t.Context()); err != nil || all.Schedule != nil {
		t.Errorf("after the refusals the schedule is %+v, %v", all.Schedule, err)
	}
	p.mustCLI("backup", "schedule", "--to", mount)
	p.mustCLI("backup", "run")

	p.stop()
	if err := errors.Join(os.Rename(mount, mount+".volume"), os.Mkdir(mount, 0o700)); err != nil {
		t.Fatal(err)
	}
	p.restart()
	awaitBackupNode(p)
	for _, args := range [][]string{{"run"}, {"list"}, {"verify"}, {"schedule", "--to", mount + "/"}} {
		refusesBackup(p, "mount what belongs there", args...)
	}
	p.waitLog("can't store the log")
	if left := filesBelow(t, mount); len(left) > 0 {
		t.Errorf("the mount point has %v", left)
	}
	p.mustCLI("backup", "schedule", "--off")
	p.mustCLI("backup", "schedule", "--to", mount)
	p.mustCLI("backup", "run")
}

// awaitBackupNode waits until a data node answers questions about backups, if only with a refusal.
func awaitBackupNode(p *process) {
	p.until("a data node to answer", func(ctx context.Context) error {
		if _, err := p.admin().Backups(ctx); err != nil && !strings.Contains(err.Error(), "mount what") {
			return err
		}
		return nil
	})
}

// A node that has lost its key adds nothing to encrypted backups.
func TestBackupWithoutTheKey(t *testing.T) {
	t.Parallel()
	p, place := startServer(t), t.TempDir()
	plain := p.args
	p.args = append(plain[:len(plain):len(plain)], "--backup-key", strings.TrimSpace(p.mustCLI("backup", "key")))
	p.stop()
	p.restart()
	p.mustCLI("backup", "schedule", "--to", place)
	awaitBackupNode(p)
	p.mustCLI("backup", "run")
	p.args = plain
	p.stop()
	p.restart()
	awaitBackupNode(p)
	p.createNamespace("acme")
	refusesBackup(p, "no backup-key", "run")
	refusesBackup(p, "no backup-key", "schedule", "--to", place)
	p.waitLog("can't store the log")
	for _, name := range filesBelow(t, place) {
		if !strings.HasSuffix(name, ".age") && filepath.Base(name) != "cluster" && !strings.Contains(name, "/partial/") {
			t.Errorf("%s isn't encrypted", name)
		}
	}
}

// A new key works in the same place. A backup follows at once, since the log with the new key continues no backup that this key reads.
func TestBackupWithANewKey(t *testing.T) {
	t.Parallel()
	p, place := startServer(t), t.TempDir()
	plain, token := slices.Clip(p.args), p.createNamespace("acme")
	var key string
	for i := range 2 {
		key = strings.TrimSpace(p.mustCLI("backup", "key"))
		p.stop()
		p.args = append(plain, "--backup-key", key, "--backup-log-every", "1s")
		p.restart()
		p.mustCLI("backup", "schedule", "--to", place)
		p.until("a backup with the key", func(ctx context.Context) error {
			if _, err := p.do(ctx, token, "SET", "k", i); err != nil {
				return err
			}
			all, err := p.admin().Backups(ctx)
			if err == nil && (len(all.Backups) <= i || all.State.Running || len(all.Log) == 0) { // without a stored log, every start brings a backup
				err = fmt.Errorf("there is %+v", all)
			}
			return err
		})
	}
	p.mustCLI("backup", "verify")
	dir := filepath.Join(t.TempDir(), "fetched")
	if _, stderr, err := p.cli("backup", "fetch", place, dir, "--backup-key", key); err != nil {
		t.Fatalf("%v: %s", err, stderr)
	}
	if got, err := startServer(t, "--from", dir).do(t.Context(), token, "GET", "k"); err != nil || got != "1" {
		t.Errorf("the backup has %v: %v", got, err)
	}
}

// A data directory is put back from a copy, so that table numbers and indexes repeat. Every backup still has its own data.
func TestBackupAfterDirectoryIsPutBack(t *testing.T) {
	t.Parallel()
	p, place, saved := startServer(t), t.TempDir(), filepath.Join(t.TempDir(), "copy")
	token := p.createNamespace("acme")
	p.mustCLI("backup", "schedule", "--to", place, "--keep", "100")
	p.stop()
	if err := os.CopyFS(saved, os.DirFS(p.dir)); err != nil {
		t.Fatal(err)
	}
	values := map[string]string{} // by backup
	for life := range 2 {
		p.restart()
		awaitBackupNode(p)
		for i := range 2 {
			value := fmt.Sprint(life, i)
			if _, err := p.do(t.Context(), token, "SET", "k", value); err != nil {
				t.Fatal(err)
			}
			stdout, stderr, err := p.cli("backup", "run") // it may warn that the stored log is ahead
			if err != nil {
				t.Fatalf("%v: %s", err, stderr)
			}
			values[strings.Fields(stdout)[3]] = value
		}
		p.stop()
		if err := errors.Join(os.RemoveAll(p.dir), os.CopyFS(p.dir, os.DirFS(saved))); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range values {
		dir := filepath.Join(t.TempDir(), "fetched")
		if _, stderr, err := p.cli("backup", "fetch", place, dir, "--name", name); err != nil {
			t.Fatalf("%s: %v: %s", name, err, stderr)
		}
		restored := startServer(t, "--from", dir)
		if got, err := restored.do(t.Context(), token, "GET", "k"); err != nil || got != want {
			t.Errorf("%s has %v, want %s: %v", name, got, want, err)
		}
		restored.stop()
	}
}
