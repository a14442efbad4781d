package save

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Scheduled saves have their own directory and retention count, and don't affect the status of SAVE and BGSAVE. Hard
// links to the log segments are stored beside the saves, so that a save plus the log can restore any later point in
// time. Each full sync begins a new generation of the store, with its own log, and therefore its own directory:
//
//	autosaves/GENERATION/TIME-INDEX/      a save in the usual format
//	autosaves/GENERATION/log/NUMBER.log   the log since the oldest save
//	autosaves/GENERATION/fork.json        where that log has forked from the group's, if it has
//
// A new generation gets a save at once. When the disk runs low on space, the saves and their log are removed, oldest
// first, unless a tenant holds more optional data than they do. This happens before the store shortens the log that it retains
// for replicas, and long before the store refuses writes.
const (
	scheduledDir    = "autosaves"
	scheduledLogDir = "log"

	scheduleTick = time.Second
	// fillingTick replaces scheduleTick while the saves may soon have to go. A fast writer can fill the rest within a second.
	fillingTick   = 100 * time.Millisecond
	scheduleRetry = 10 * time.Second
	// lowSpaceWait delays the next save after the disk was low on space, because a new save would likely fill the disk
	// again.
	lowSpaceWait = 10 * time.Minute

	// The disk is low on space if its free space is below lowSpaceReserves times the store's ReserveBytes, or below
	// 1/lowSpaceShare of the disk's size.
	lowSpaceReserves = 3
	lowSpaceShare    = 20
)

// Scheduled describes one scheduled save.
type Scheduled struct {
	Dir   string // The path to pass to Open.
	Made  time.Time
	Index uint64 // The index of the last log entry in the save.
}

// ScheduledSet describes the scheduled saves of one generation (a store between two full syncs), and the log since the
// oldest of those saves.
type ScheduledSet struct {
	Generation uint64
	Saves      []Scheduled // Oldest first.
	LogDir     string      // The path to pass to replog.OpenFiles.
	Log        []replog.Span
}

// ListScheduled lists the scheduled saves in a data node's directory, by ascending generation. The node may be running,
// in which case listed saves may disappear and the log may grow.
func ListScheduled(ctx context.Context, fs vfs.FS, dir string) ([]ScheduledSet, error) {
	d := disk{generation.Dir{FS: fs, Root: dir}}
	list, err := d.scheduledSaves()
	if err != nil {
		return nil, err
	}
	for i := range list {
		files, err := replog.OpenFiles(fs, list[i].LogDir)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err == nil {
			list[i].Log, err = files.Spans(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", list[i].LogDir, err)
		}
	}
	return list, nil
}

// scheduledSaves is like ListScheduled, but leaves ScheduledSet.Log empty.
func (d disk) scheduledSaves() ([]ScheduledSet, error) {
	names, err := d.FS.List(d.Path(scheduledDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list scheduled saves: %w", err)
	}
	var list []ScheduledSet
	for _, name := range names {
		n, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			continue
		}
		g := ScheduledSet{Generation: n, LogDir: d.Path(scheduledDir, name, scheduledLogDir)}
		saves, err := d.savesIn(d.Path(scheduledDir, name))
		if err != nil {
			return nil, err
		}
		for _, save := range saves {
			s := Scheduled{Dir: d.Path(scheduledDir, name, save)}
			if s.Made, s.Index, err = parseSaveName(save); err != nil {
				return nil, err
			}
			g.Saves = append(g.Saves, s)
		}
		// The times are out of order if the clock was set back.
		slices.SortStableFunc(g.Saves, func(a, b Scheduled) int { return cmp.Compare(a.Index, b.Index) })
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b ScheduledSet) int { return cmp.Compare(a.Generation, b.Generation) })
	return list, nil
}

// scheduler makes and prunes the scheduled saves. Only the goroutine in RunSchedule uses it.
type scheduler struct {
	m         *Manager
	linked    *store.Store // The store whose log segments are being hard-linked, or nil.
	running   <-chan error // Receives the result of the running save; nil if none is running.
	notBefore time.Time    // No new save starts before this time.
	failing   bool

	sizeChecked time.Time // When limitSize last measured the saves.
	belowHalf   bool      // Whether the saves then used at most half of their size limit.
	early       bool      // Whether limitSize has asked for a save ahead of the schedule.
}

// RunSchedule makes and prunes the scheduled saves until ctx ends.
func (m *Manager) RunSchedule(ctx context.Context) {
	a := &scheduler{m: m}
	a.removeLeftovers()
	for retry.Sleep(ctx, a.tickInterval()) {
		err := a.tick()
		if err != nil && !a.failing {
			a.m.cfg.Logger.Warn("can't make or keep scheduled saves; retrying", "err", err)
		}
		a.failing = err != nil
	}
}

// tickInterval returns the time until the next tick.
func (a *scheduler) tickInterval() time.Duration {
	holdsSpace := a.linked != nil || a.running != nil
	if free, wanted := a.m.freeAndWantedBytes(); holdsSpace && free/2 < wanted {
		return fillingTick
	}
	return scheduleTick
}

// removeLeftovers removes the temporary directories that a killed process left behind.
func (a *scheduler) removeLeftovers() {
	fs, d := a.m.cfg.FS, a.m.disk
	_ = fs.RemoveAll(d.Path(scheduledDir, temporaryDir))
	names, _ := fs.List(d.Path(scheduledDir)) // step reports any error of listing this directory.
	for _, name := range append(names, "") {
		for _, left := range [...]string{savingDir, removedDir} {
			_ = fs.RemoveAll(d.Path(scheduledDir, name, left))
		}
	}
}

// tick runs once per tick. It collects the result of a finished save, frees disk space, or starts a save that is due.
func (a *scheduler) tick() error {
	defer a.updateRestoreWindow()
	now := a.m.cfg.Now()
	list, err := a.m.disk.scheduledSaves()
	if err != nil {
		return err
	}
	if a.running != nil {
		select {
		case err := <-a.running:
			a.running = nil
			if err != nil {
				a.notBefore = now.Add(scheduleRetry)
			}
			return errors.Join(ignorePreempted(err), a.prune(a.m.cfg.ScheduleRetain))
		default:
			// The running save may be waiting for disk space, while its own hard links keep space from being freed.
			if a.m.LowOnSpace() {
				a.m.preempt()
			}
			return a.linkNewSegments()
		}
	}
	if a.m.cfg.ScheduleEvery <= 0 {
		return a.prune(0)
	}
	if a.m.LowOnSpace() {
		a.notBefore = now.Add(lowSpaceWait)
		if a.endLargerHolders(list) {
			return a.linkNewSegments()
		}
		return a.freeSpace(list)
	}
	if removed, err := a.limitSize(list, now); err != nil || removed {
		return err
	}
	s := a.m.cfg.Store()
	if s == nil {
		return a.linkNewSegments()
	}
	generation := a.m.disk.NumberOf(s)
	if !now.Before(a.notBefore) && (a.early || a.isDue(list, generation, s.Applied().Index, now)) {
		return a.startSave(s, now)
	}
	if slices.ContainsFunc(list, func(g ScheduledSet) bool { return g.Generation == generation && len(g.Saves) > 0 }) {
		a.linked = s // Keep linking the log for the existing saves, even while the next save is delayed.
	}
	return a.linkNewSegments()
}

// ignorePreempted returns nil if err only means that a scheduled save was skipped: because of a SAVE or BGSAVE, a
// shutdown, or because the node isn't serving.
func ignorePreempted(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, ErrBusy) || errors.Is(err, store.ErrClosed) || errors.Is(err, errNotServing) || errors.Is(err, store.ErrFrozen) {
		return nil
	}
	return err
}

// isDue reports whether the store with the given generation number needs a new scheduled save. index is the store's last
// applied entry. No save is needed if nothing was applied since the last save.
func (a *scheduler) isDue(list []ScheduledSet, generation, index uint64, now time.Time) bool {
	for _, g := range list {
		if g.Generation != generation || len(g.Saves) == 0 {
			continue
		}
		last := g.Saves[len(g.Saves)-1]
		// Abs keeps saves going after the clock was set back.
		isRecent := func(s Scheduled) bool { return now.Sub(s.Made).Abs() < a.m.cfg.ScheduleEvery }
		return index != last.Index && !slices.ContainsFunc(g.Saves, isRecent)
	}
	return true
}

// startSave starts a scheduled save. It starts linking the log first, so that no entry after the save is missed.
func (a *scheduler) startSave(s *store.Store, now time.Time) error {
	fs, d := a.m.cfg.FS, a.m.disk
	dir := d.Path(scheduledDir, strconv.FormatUint(a.m.disk.NumberOf(s), 10))
	if err := fs.MkdirAll(fs.PathJoin(dir, scheduledLogDir), 0o700); err != nil {
		return err
	}
	for _, made := range [...]string{dir, d.Path(scheduledDir), d.Root} {
		if err := diskfile.SyncDir(fs, made); err != nil {
			return err
		}
	}
	a.linked = s
	if err := a.linkNewSegments(); err != nil {
		return err
	}
	making, err := a.m.beginPreemptible(s, dir)
	if err != nil {
		if !errors.Is(err, errNotServing) { // After a full sync, the time until the first save can't be restored from this node.
			a.notBefore = now.Add(scheduleRetry)
		}
		return errors.Join(ignorePreempted(err), a.prune(a.m.cfg.ScheduleRetain))
	}
	a.running, a.early = making, false
	return nil
}

// linkNewSegments hard-links the log segments that were created since the last call.
func (a *scheduler) linkNewSegments() error {
	if a.linked == nil {
		return nil
	}
	dir := a.m.disk.Path(scheduledDir, strconv.FormatUint(a.m.disk.NumberOf(a.linked), 10), scheduledLogDir)
	if err := a.linked.Log().HardLinkSegments(dir); !errors.Is(err, replog.ErrClosed) {
		return err
	}
	a.linked = nil // A full sync has replaced the store.
	return nil
}

// freeSpace removes the oldest saves, with the log that only they need, until the disk is no longer low on space.
func (a *scheduler) freeSpace(list []ScheduledSet) error {
	had := countSaves(list)
	if had == 0 {
		return a.prune(0) // A linked log may be left without a save.
	}
	left := had
	for a.m.LowOnSpace() && left > 0 {
		left--
		if err := a.prune(left); err != nil {
			return err
		}
	}
	a.m.cfg.Logger.Warn("removed scheduled saves: disk space is low", "removed", had-left, "left", left)
	return nil
}

// prune removes the oldest saves until at most retain are left, and the log segments that no remaining save needs. If a
// generation has no save left, its whole directory is removed.
func (a *scheduler) prune(retain int) error {
	list, err := a.m.disk.scheduledSaves()
	if err != nil {
		return err
	}
	have := countSaves(list)
	for _, g := range list {
		dir := a.m.disk.Path(scheduledDir, strconv.FormatUint(g.Generation, 10))
		for len(g.Saves) > 0 && have > retain {
			if err := a.m.disk.removeFrom(dir, a.m.cfg.FS.PathBase(g.Saves[0].Dir)); err != nil {
				return err
			}
			g.Saves = g.Saves[1:]
			have--
		}
		if len(g.Saves) == 0 {
			err = errors.Join(err, a.removeGeneration(g.Generation))
			continue
		}
		oldest := slices.MinFunc(g.Saves, func(x, y Scheduled) int { return cmp.Compare(x.Index, y.Index) })
		files, opened := replog.OpenFiles(a.m.cfg.FS, g.LogDir)
		if opened == nil {
			opened = files.Prune(oldest.Index)
		}
		err = errors.Join(err, opened)
	}
	return err
}

// removeGeneration removes the scheduled saves and the linked log of one store from autosaves/. If that store's log is
// still being linked, it stops the linking first.
func (a *scheduler) removeGeneration(generation uint64) error {
	if a.linked != nil && a.m.disk.NumberOf(a.linked) == generation {
		if err := a.linked.Log().HardLinkSegments(""); err != nil && !errors.Is(err, replog.ErrClosed) {
			return err
		}
		a.linked = nil
	}
	return a.m.disk.removeFrom(a.m.disk.Path(scheduledDir), strconv.FormatUint(generation, 10))
}

// RestoreWindow returns the earliest time that this node can restore from its scheduled saves and its log, or the zero
// time if it can't restore any. The value is updated once per second.
func (m *Manager) RestoreWindow() time.Time {
	if ms := m.windowMS.Load(); ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}

// updateRestoreWindow updates RestoreWindow. Saves from before the last full sync don't count, because the full sync has left
// a gap in the log.
func (a *scheduler) updateRestoreWindow() {
	list, err := a.m.disk.scheduledSaves()
	if err != nil { // step reports this error.
		return
	}
	s, ms := a.m.cfg.Store(), int64(0)
	for _, g := range list {
		if s != nil && g.Generation == a.m.disk.NumberOf(s) && len(g.Saves) > 0 {
			ms = g.Saves[0].Made.UnixMilli()
		}
	}
	a.m.windowMS.Store(ms)
}

// LowOnSpace reports whether the disk is too full for scheduled and temporary saves. It is false if the file system
// can't tell.
func (m *Manager) LowOnSpace() bool { return m.lackingBytes() > 0 }

// lackingBytes returns how much more space must be free for LowOnSpace to be false.
func (m *Manager) lackingBytes() uint64 {
	free, wanted := m.freeAndWantedBytes()
	return wanted - min(wanted, free)
}

// freeAndWantedBytes returns the free space, and the value below which it is low. Both are 0 if the file system can't tell.
func (m *Manager) freeAndWantedBytes() (free, wanted uint64) {
	u, err := diskfile.Usage(m.cfg.FS, m.cfg.Dir)
	if err != nil {
		return 0, 0
	}
	return u.AvailBytes, max(lowSpaceReserves*m.cfg.Options(m.cfg.Dir).ReserveBytes, u.TotalBytes/lowSpaceShare)
}
