package save

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/store"
)

const (
	// Scheduled saves may use at most 1/sizeLimitShare of the disk, not counting files that they share with the live
	// store. The limit exists because a day of a busy node's log may be larger than its data, and the operator has not
	// explicitly asked for these saves.
	sizeLimitShare = 10
	sizeCheckEvery = 30 * time.Second
)

// sizes maps file names to sizes in bytes, so that a file that several saves share counts once.
type sizes map[string]int64

func (s sizes) sum() (n int64) {
	for _, size := range s {
		n += size
	}
	return n
}

// limitSize keeps the scheduled saves within their share of the disk, and reports whether it removed a save. While the
// saves fit, it measures them at most every sizeCheckEvery.
//
// It never removes the only save, because no restore would be possible until the next save. Instead it asks for an
// early save when a single save is over the limit. It also asks for an early save when the saves grow past half of the
// limit, so that some past times stay restorable after the older saves are removed.
func (a *scheduler) limitSize(list []ScheduledSet, now time.Time) (removed bool, err error) {
	if now.Sub(a.sizeChecked).Abs() < sizeCheckEvery {
		return false, nil
	}
	u, err := diskfile.Usage(a.m.cfg.FS, a.m.cfg.Dir)
	if err != nil || u.TotalBytes == 0 { // An in-memory file system can't report its usage.
		return false, nil
	}
	taken, err := a.bytesUsed(list)
	if err != nil {
		return false, err
	}
	limit, saves := int64(u.TotalBytes/sizeLimitShare), countSaves(list)
	if taken > limit && saves > 1 {
		a.m.cfg.Logger.Info("removing the oldest scheduled save: the saves exceed their part of the disk", "bytes", taken, "limit", limit)
		a.belowHalf = true // The remaining saves may trigger another early save.
		return true, a.prune(saves - 1)
	}
	a.early = a.early || taken > limit || taken > limit/2 && a.belowHalf
	a.sizeChecked, a.belowHalf = now, taken <= limit/2
	return false, nil
}

// endLargerHolders ends the tenants' undo data and snapshots that take more space than the scheduled saves and the log, which
// serve all tenants. It reports whether that is about to free enough. Once the store is low on space too, there is no time to wait.
func (a *scheduler) endLargerHolders(list []ScheduledSet) (enough bool) {
	s := a.m.cfg.Store()
	if s == nil || s.DiskLow() || countSaves(list) == 0 {
		return false
	}
	taken, err := a.bytesUsed(list)
	if err != nil { // Removing the saves reports it, if it lasts.
		return false
	}
	return s.EndHoldersAbove(uint64(taken)+s.Log().Bytes(), a.m.lackingBytes())
}

func countSaves(list []ScheduledSet) (n int) {
	for _, g := range list {
		n += len(g.Saves)
	}
	return n
}

// bytesUsed returns how many bytes removing the saves would free: the size of their sstables and log segments that the
// live store no longer has.
func (a *scheduler) bytesUsed(list []ScheduledSet) (int64, error) {
	total := int64(0)
	current := a.m.cfg.Store()
	for _, g := range list {
		tables, segments := sizes{}, sizes{}
		for _, s := range g.Saves {
			if err := a.recordFileSizes(tables, store.PebbleDir(s.Dir, a.m.cfg.FS.PathJoin)); err != nil {
				return 0, err
			}
		}
		if err := a.recordFileSizes(segments, g.LogDir); err != nil {
			return 0, err
		}
		if current != nil && a.m.disk.NumberOf(current) == g.Generation {
			live := a.m.disk.Path(generation.StoresDir, strconv.FormatUint(g.Generation, 10))
			for dir, files := range map[string]sizes{store.PebbleDir(live, a.m.cfg.FS.PathJoin): tables, a.m.cfg.FS.PathJoin(live, "log"): segments} {
				names, err := a.m.cfg.FS.List(dir)
				if err != nil {
					return 0, fmt.Errorf("size of scheduled saves: %w", err)
				}
				for _, name := range names {
					delete(files, name)
				}
			}
		}
		total += tables.sum() + segments.sum()
	}
	return total, nil
}

// recordFileSizes records the sizes of the files in dir. It skips files that were removed meanwhile.
func (a *scheduler) recordFileSizes(to sizes, dir string) error {
	names, err := a.m.cfg.FS.List(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("size of scheduled saves: %w", err)
	}
	for _, name := range names {
		info, err := a.m.cfg.FS.Stat(a.m.cfg.FS.PathJoin(dir, name))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("size of scheduled saves: %w", err)
		}
		to[name] = info.Size()
	}
	return nil
}
