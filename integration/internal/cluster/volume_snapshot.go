package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// CopyFiles copies the directory of a running simulated node atomically, like a snapshot of its volume.
func (p *Process) CopyFiles(to string) {
	time.Sleep(time.Nanosecond) // The clock advances only when all other goroutines wait, and stands still during the copy.
	if err := copyTree(p.Dir, to); err != nil {
		p.T.Error(err)
	}
}

// RestoreFiles puts a copy back while the node is down. The directories keep their inodes, as on a volume that is rolled back.
func (p *Process) RestoreFiles(from string) {
	if err := errors.Join(p.Computer.Disk.SyncAll(), clearTree(p.Dir, from), copyTree(from, p.Dir)); err != nil {
		p.T.Error(err)
	}
}

// clearTree removes everything in dir except for the directories that model has too.
func clearTree(dir, model string) error {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		name := filepath.Join(dir, entry.Name())
		counterpart := filepath.Join(model, entry.Name())
		if _, missing := os.Stat(counterpart); missing == nil && entry.IsDir() {
			err = errors.Join(err, clearTree(name, counterpart))
		} else {
			err = errors.Join(err, os.RemoveAll(name))
		}
	}
	return err
}

// copyTree keeps the files private, unlike os.CopyFS.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := to + strings.TrimPrefix(name, from)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		return os.WriteFile(target, content, 0o600)
	})
}
