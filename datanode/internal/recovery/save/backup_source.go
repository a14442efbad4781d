package save

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// temporaryDir is the directory in autosaves/ that holds the temporary save while a backup is uploaded from it.
const temporaryDir = "aside"

// Temporary is a save from which a backup is uploaded. The caller removes it with Release.
type Temporary struct {
	Dir                string
	Generation         uint64
	Made               time.Time
	ClusterID, History string
	Epoch, Index       uint64
	fs                 vfs.FS
}

// Release removes the save.
func (a *Temporary) Release() error { return a.fs.RemoveAll(a.fs.PathDir(a.Dir)) }

// MakeTemporary makes a save of the current state for a backup. The save doesn't affect Status or retention. Only one
// caller may use this method at a time.
//
// It fails for the same reasons as StartSave, and if the disk is low on space. It returns ErrBusy if another save is
// running, and context.Canceled if a SAVE or BGSAVE preempts it.
func (m *Manager) MakeTemporary(ctx context.Context) (a *Temporary, err error) {
	s, fs, dir := m.cfg.Store(), m.cfg.FS, m.disk.Path(scheduledDir, temporaryDir)
	if s == nil {
		return nil, errNotServing
	}
	if m.LowOnSpace() {
		return nil, fmt.Errorf("%w: no save was made, because it would prevent the deletion of obsolete files", store.ErrDiskFull)
	}
	if err := errors.Join(fs.RemoveAll(dir), fs.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	made, err := m.beginPreemptible(s, dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, fs.RemoveAll(dir))
		}
	}()
	if err := <-made; err != nil {
		return nil, err
	}
	names, err := m.disk.savesIn(dir)
	if err != nil {
		return nil, err
	}
	a = &Temporary{Dir: fs.PathJoin(dir, names[0]), Generation: m.disk.NumberOf(s), fs: fs}
	b, err := diskfile.Read(fs, fs.PathJoin(a.Dir, manifestFile))
	if err != nil {
		return nil, err
	}
	man, err := parseManifest(b)
	if err != nil {
		return nil, err
	}
	a.Made, a.ClusterID, a.History, a.Epoch, a.Index = time.UnixMilli(man.MadeMs), man.ClusterID, man.History, man.Epoch, man.To
	return a, ctx.Err()
}
