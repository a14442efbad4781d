package backupjob

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// createSubdirectory creates a missing directory destination, if its parent is a destination of this cluster. Elsewhere a missing directory
// may mean that a volume isn't mounted, but here the parent's claim proves that it is. It does nothing for any other destination.
func (b *Scheduler) createSubdirectory(ctx context.Context, destination string) error {
	if !filepath.IsAbs(destination) {
		return nil
	}
	if _, err := b.cfg.Machine.Stat(destination); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	parent := filepath.Dir(filepath.Clean(destination))
	info, ours := b.statOwnDestination(ctx, parent)
	if !ours {
		return nil
	}
	err := b.cfg.Machine.Mkdir(destination, info.Mode().Perm())
	if errors.Is(err, fs.ErrExist) { // Another node was faster.
		return nil
	}
	if err != nil {
		return err
	}
	// Override the umask. Some network file systems have fixed modes.
	_ = b.cfg.Machine.Chmod(destination, info.Mode()&(fs.ModePerm|fs.ModeSetgid))
	return atomicfile.SyncDirOn(b.cfg.Machine, parent)
}

func (b *Scheduler) statOwnDestination(ctx context.Context, dir string) (info fs.FileInfo, ours bool) {
	repo, err := openRepo(b.cfg, dir, placement.FirstGroup)
	if err != nil {
		return nil, false
	}
	repo.Cluster = b.node.Identity.ClusterID()
	repo.Pause = trialPause
	if repo.CheckMayWrite(ctx) != nil {
		return nil, false
	}
	info, err = b.cfg.Machine.Stat(dir)
	return info, err == nil
}
