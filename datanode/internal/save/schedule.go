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
	"github.com/atolldb/atoll/datanode/internal/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A node makes saves by itself, apart from those that somebody asked for: they have a directory, a count and a status of their own. Beside
// them are hard links of the log's segments, so that a save and the log give the data of any moment since the save. Each generation has its own
// log, and so its own directory:
//
//	autosaves/GENERATION/TIME-INDEX/     a save like any other
//	autosaves/GENERATION/log/NUMBER.log  the log since the oldest of them
//
// A new generation gets a save at once. All of it goes, the oldest first, as soon as the disk is short of room, before the log is kept
// for fewer replicas and long before a write is refused.
const (
	scheduledDir    = "autosaves"
	scheduledLogDir = "log"

	scheduleTick  = time.Second
	scheduleRetry = 10 * time.Second
	lowSpaceWait  = 10 * time.Minute // before another attempt once the disk was short: it would be so again

	// The disk is short for these saves below this many times its reserve, and below this part of it.
	lowSpaceReserves = 3
	lowSpaceShare    = 20
)

// Scheduled is a save that a node has made by itself.
type Scheduled struct {
	Dir   string // for Open
	Made  time.Time
	Index uint64 // of the last entry in it
}

// ScheduledSet are those of one generation, with the log since the oldest.
type ScheduledSet struct {
	Generation uint64
	Saves      []Scheduled // oldest first
	LogDir     string      // for replog.OpenFiles
	Log        []replog.Span
}

// ListScheduled returns what a data node's directory has of saves that were made by themselves, the present generation last. The node may be
// running: what is listed may go, and the log grow.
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

// scheduledSaves lists them without the log.
func (d disk) scheduledSaves() ([]ScheduledSet, error) {
	names, err := d.FS.List(d.Path(scheduledDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list automatic saves: %w", err)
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
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b ScheduledSet) int { return cmp.Compare(a.Generation, b.Generation) })
	return list, nil
}

// scheduler makes a member's automatic saves. It is for one goroutine.
type scheduler struct {
	m         *Manager
	linked    *store.Store // whose log is being linked
	running   <-chan error // nil: no save is being made
	notBefore time.Time    // no new save before
	failing   bool

	sizeChecked time.Time // when limitSize last measured the saves
	belowHalf   bool      // they took at most half of their limit then
	early       bool      // limitSize has asked for a save ahead of the schedule
}

// RunSchedule makes and prunes the scheduled saves until ctx ends.
func (m *Manager) RunSchedule(ctx context.Context) {
	a := &scheduler{m: m}
	tick := time.NewTicker(scheduleTick)
	defer tick.Stop()
	a.removeLeftovers()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		err := a.step()
		if err != nil && !a.failing {
			a.m.cfg.Logger.Warn("can't make or keep automatic saves; trying on", "err", err)
		}
		a.failing = err != nil
	}
}

// removeLeftovers removes what a process that was killed has left half made.
func (a *scheduler) removeLeftovers() {
	fs, d := a.m.cfg.FS, a.m.disk
	_ = fs.RemoveAll(d.Path(scheduledDir, temporaryDir))
	names, _ := fs.List(d.Path(scheduledDir)) // none, or it is said by step
	for _, name := range append(names, "") {
		for _, left := range [...]string{savingDir, removedDir} {
			_ = fs.RemoveAll(d.Path(scheduledDir, name, left))
		}
	}
}

// step does what is due: it ends a save, makes room, or begins a save.
func (a *scheduler) step() error {
	defer a.updateWindow()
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
			if a.m.LowOnSpace() { // it may wait for room, and stand in the way of that
				a.m.preempt()
			}
			return a.link()
		}
	}
	if a.m.cfg.ScheduleEvery <= 0 {
		return a.prune(0)
	}
	if a.m.LowOnSpace() {
		a.notBefore = now.Add(lowSpaceWait)
		return a.freeSpace(list)
	}
	if removed, err := a.limitSize(list, now); err != nil || removed {
		return err
	}
	s := a.m.cfg.Store()
	if s == nil {
		return a.link()
	}
	generation := a.m.disk.NumberOf(s)
	if !now.Before(a.notBefore) && (a.early || a.due(list, generation, s.Applied().Index, now)) {
		return a.begin(s, now)
	}
	if slices.ContainsFunc(list, func(g ScheduledSet) bool { return g.Generation == generation && len(g.Saves) > 0 }) {
		a.linked = s // whatever the next save waits for, the log goes on from those that are there
	}
	return a.link()
}

// ignorePreempted drops the errors of a save that gave way to one that was asked for, or to the end of the process.
func ignorePreempted(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, ErrBusy) || errors.Is(err, store.ErrClosed) || errors.Is(err, errNotServing) || errors.Is(err, store.ErrFrozen) {
		return nil
	}
	return err
}

// due says whether it is time for a save of a generation whose last entry is index. Data that nobody has changed needs no other one.
func (a *scheduler) due(list []ScheduledSet, generation, index uint64, now time.Time) bool {
	for _, g := range list {
		if g.Generation != generation || len(g.Saves) == 0 {
			continue
		}
		last := g.Saves[len(g.Saves)-1]
		return index != last.Index && now.Sub(last.Made).Abs() >= a.m.cfg.ScheduleEvery // a clock that was set back counts too
	}
	return true
}

// begin begins a save, with the log linked before, so that no entry behind it is missed.
func (a *scheduler) begin(s *store.Store, now time.Time) error {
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
	if err := a.link(); err != nil {
		return err
	}
	making, err := a.m.beginPreemptible(s, dir)
	if err != nil {
		a.notBefore = now.Add(scheduleRetry)
		return errors.Join(ignorePreempted(err), a.prune(a.m.cfg.ScheduleRetain))
	}
	a.running, a.early = making, false
	return nil
}

// link links what the log has begun since.
func (a *scheduler) link() error {
	if a.linked == nil {
		return nil
	}
	dir := a.m.disk.Path(scheduledDir, strconv.FormatUint(a.m.disk.NumberOf(a.linked), 10), scheduledLogDir)
	if err := a.linked.Log().Link(dir); !errors.Is(err, replog.ErrClosed) {
		return err
	}
	a.linked = nil // a full sync has replaced it
	return nil
}

// freeSpace removes the oldest saves, and the log before the next, until the disk isn't short.
func (a *scheduler) freeSpace(list []ScheduledSet) error {
	had := countSaves(list)
	if len(list) == 0 {
		return nil
	}
	left := had
	for a.m.LowOnSpace() && left > 0 {
		left--
		if err := a.prune(left); err != nil {
			return err
		}
	}
	if had == 0 {
		return a.prune(0)
	}
	a.m.cfg.Logger.Warn("removed automatic saves: the disk is short of room", "removed", had-left, "left", left)
	return nil
}

// prune removes all but the newest saves, and the log that none of them needs. A generation that has none left goes with its log.
func (a *scheduler) prune(kept int) error {
	list, err := a.m.disk.scheduledSaves()
	if err != nil {
		return err
	}
	have := countSaves(list)
	for _, g := range list {
		dir := a.m.disk.Path(scheduledDir, strconv.FormatUint(g.Generation, 10))
		for len(g.Saves) > 0 && have > kept {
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

// removeGeneration removes a generation's directory, and has its log no longer linked. That of another generation goes on.
func (a *scheduler) removeGeneration(generation uint64) error {
	if a.linked != nil && a.m.disk.NumberOf(a.linked) == generation {
		if err := a.linked.Log().Link(""); err != nil && !errors.Is(err, replog.ErrClosed) {
			return err
		}
		a.linked = nil
	}
	return a.m.disk.removeFrom(a.m.disk.Path(scheduledDir), strconv.FormatUint(generation, 10))
}

// RestoreWindow returns the earliest moment from which this node's automatic saves and log reach the present, or the zero time if there is none.
// It may be a second old.
func (m *Manager) RestoreWindow() time.Time {
	if ms := m.windowMS.Load(); ms != 0 {
		return time.UnixMilli(ms)
	}
	return time.Time{}
}

// updateWindow updates RestoreWindow. Saves of earlier generations don't count: a full sync has left a gap after their logs.
func (a *scheduler) updateWindow() {
	list, err := a.m.disk.scheduledSaves()
	if err != nil { // step reports it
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
func (m *Manager) LowOnSpace() bool {
	u, err := m.cfg.FS.GetDiskUsage(m.cfg.Dir)
	return err == nil && u.AvailBytes < max(lowSpaceReserves*m.cfg.Options(m.cfg.Dir).ReserveBytes, u.TotalBytes/lowSpaceShare)
}
