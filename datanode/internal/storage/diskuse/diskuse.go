// Package diskuse measures how much disk space each part of a data node's directory takes.
package diskuse

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Part is a kind of file in a data node's directory.
type Part int

// The parts of the directory. Saves (snapshots) consist of hard links to the files of the live store, so each file is
// counted only in the first part that contains it. A part's size is thus the space that it adds to the earlier parts.
const (
	Data       Part = iota // Pebble's files.
	Log                    // The replication log.
	LostWrites             // Writes that a failover lost, preserved for the operator.
	Saves                  // Manual and scheduled saves, with their log.
	Other
	parts
)

// Bytes is the allocated space by Part.
type Bytes [parts]uint64

const blockBytes = 512 // The unit of Stat_t.Blocks.

// Measure walks a data node's directory. Files that are removed meanwhile are skipped.
func Measure(ctx context.Context, m machine.Machine, dir string) (Bytes, error) {
	type inode struct{ device, number uint64 }
	var total Bytes
	counted := map[inode]Part{}
	root := dir + string(filepath.Separator) // The trailing separator makes WalkDir follow dir if it is a symbolic link.
	err := m.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		switch {
		// Skip files that were just removed, and unreadable directories.
		case path != root && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)):
			return nil
		case err != nil:
			return err
		case entry.IsDir() && machine.IsSystemEntry(entry.Name()):
			return fs.SkipDir
		}
		stat, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			return errors.ErrUnsupported
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return err
		}
		id, part, size := inode{uint64(stat.Dev), stat.Ino}, partOf(name), uint64(stat.Blocks)*blockBytes //nolint:unconvert // Dev is an int32 on macOS
		if first, seen := counted[id]; seen {
			if first <= part {
				return nil
			}
			total[first] -= min(size, total[first]) // The file may have grown since it was counted.
		}
		counted[id] = part
		total[part] += size
		return ctx.Err()
	})
	if err != nil {
		return Bytes{}, fmt.Errorf("measure disk use: %w", err)
	}
	return total, nil
}

// partOf classifies a path below the directory, whose layout package replication defines.
func partOf(name string) Part {
	elems := append(strings.Split(filepath.ToSlash(name), "/"), "", "")
	switch top, kind := elems[0], elems[1]; {
	case top == "generations" && elems[2] == "log":
		return Log
	case top == "generations":
		return Data
	case top == "saves" && (strings.HasPrefix(kind, "lost-") || strings.HasPrefix(kind, "diverged-") || strings.HasPrefix(kind, "replaced-")):
		return LostWrites
	case top == "saves", top == "autosaves":
		return Saves
	}
	return Other
}
