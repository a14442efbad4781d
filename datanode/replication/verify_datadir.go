package replication

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// VerifyConfig configures Verify. Every field must be set.
type VerifyConfig struct {
	FS      vfs.FS
	Dir     string
	HadData bool // Whether the node has recorded that it has a store.
	Options func(dir string) store.Options
	Check   store.Check
}

// Verify checks the files CURRENT, primary.json and standbys.json and the current store of a stopped node, without changing them. It
// skips the stores of unfinished full syncs, which the node discards if they are damaged. Findings go to c.Check. An
// error means that the check itself failed.
func Verify(ctx context.Context, c VerifyConfig) (store.Verified, error) {
	d := generation.Dir{FS: c.FS, Root: c.Dir}
	say := func(path, what string, all bool) {
		c.Check.Say(replog.Finding{File: path, Offset: -1, What: what, All: all})
	}
	if b, err := diskfile.Read(c.FS, d.Path(legacyFile)); err == nil {
		if note, err := parseLegacyNote(b); err != nil {
			say(d.Path(legacyFile), err.Error(), false)
		} else if note == (legacyNote{}) {
			say(d.Path(legacyFile), "the file can't be read; if this node is the primary, it will ask for a new epoch at its next start", false)
		}
	} else if !errors.Is(err, os.ErrNotExist) {
		say(d.Path(legacyFile), err.Error(), false)
	}
	progress := standby.File{FS: c.FS, Dir: c.Dir}
	if err := progress.Load(new(standby.Table)); err != nil {
		say(d.Path(standby.FileName), fmt.Sprintf("%v; the node starts without this file, and an absent standby may then need a full sync", err), false)
	}
	names, err := c.FS.List(d.Path(generation.StoresDir))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return store.Verified{}, fmt.Errorf("list the store directories: %w", err)
	}
	for _, name := range names {
		if _, err := strconv.ParseUint(name, 10, 64); err != nil {
			say(d.Path(generation.StoresDir, name), "unexpected file or directory", false)
		}
	}
	n, err := d.Current()
	switch {
	case err != nil:
		say(d.Path(generation.CurrentFile), err.Error(), true)
		return store.Verified{}, nil
	case n == 0 && c.HadData:
		say(d.Path(generation.CurrentFile), "it is missing, though this node has held data", true)
		return store.Verified{}, nil
	case n == 0:
		return store.Verified{}, nil
	}
	dir := d.StorePath(n)
	inside, err := c.FS.List(dir)
	if err != nil {
		say(dir, fmt.Sprintf("the file %s names this directory as the current store, but it can't be read: %v", generation.CurrentFile, err), true)
		return store.Verified{}, nil
	}
	for _, name := range inside {
		plain := strings.TrimSuffix(name, ".tmp")
		if !store.Owns(name) && plain != manifestFile && plain != uncommittedFile {
			say(c.FS.PathJoin(dir, name), "unexpected file or directory", false)
		}
	}
	return store.Verify(ctx, c.Options(dir), c.Check)
}

// Owns reports whether a name in a data node's directory belongs to this package, including the directories of stores
// and snapshots.
func Owns(name string) bool {
	switch strings.TrimSuffix(name, ".tmp") {
	case generation.StoresDir, generation.CheckpointsDir, generation.CurrentFile, legacyFile, voteFile, leaderFile, standby.FileName:
		return true
	}
	return save.Owns(strings.TrimSuffix(name, ".tmp"))
}

// IsSaves reports whether a name in a data node's directory is the directory of the snapshots that SAVE and BGSAVE
// make.
func IsSaves(name string) bool { return name == save.RequestedDir }
