package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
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

// AutoSave is a save that a node has made by itself.
type AutoSave struct {
	Dir   string // for OpenSave
	Made  time.Time
	Index uint64 // of the last entry in it
}

// AutoSaves are those of one generation, with the log since the oldest.
type AutoSaves struct {
	Generation uint64
	Saves      []AutoSave // oldest first
	LogDir     string     // for replog.OpenFiles
	Log        []replog.Span
}

// ListAutoSaves returns what a data node's directory has of saves that were made by themselves, the present generation last. The node may be
// running: what is listed may go, and the log grow.
func ListAutoSaves(ctx context.Context, fs vfs.FS, dir string) ([]AutoSaves, error) {
	d := disk{fs, dir}
	list, err := d.scheduledSaves()
	if err != nil {
		return nil, err
	}
	for i := range list {
		files, err := replog.OpenFiles(fs, list[i].LogDir)
		if isNotExist(err) {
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
func (d disk) scheduledSaves() ([]AutoSaves, error) {
	names, err := d.fs.List(d.path(scheduledDir))
	if isNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list automatic saves: %w", err)
	}
	var list []AutoSaves
	for _, name := range names {
		n, err := strconv.ParseUint(name, 10, 64)
		if err != nil {
			continue
		}
		g := AutoSaves{Generation: n, LogDir: d.path(scheduledDir, name, scheduledLogDir)}
		saves, err := d.savesIn(d.path(scheduledDir, name))
		if err != nil {
			return nil, err
		}
		for _, save := range saves {
			s := AutoSave{Dir: d.path(scheduledDir, name, save)}
			if s.Made, s.Index, err = parseSaveName(save); err != nil {
				return nil, err
			}
			g.Saves = append(g.Saves, s)
		}
		list = append(list, g)
	}
	slices.SortFunc(list, func(a, b AutoSaves) int { return cmp.Compare(a.Generation, b.Generation) })
	return list, nil
}

// scheduler makes a member's automatic saves. It is for one goroutine.
type scheduler struct {
	m       *Member
	linked  *store.Store // whose log is being linked
	running <-chan error // nil: no save is being made
	retry   time.Time    // no new save before
	failing bool

	sized     time.Time // when limitSize last measured the saves
	belowHalf bool      // they took at most half of their limit then
	early     bool      // limitSize has asked for a save ahead of the schedule
}

func newScheduler(m *Member) *scheduler { return &scheduler{m: m} }

func (a *scheduler) run(ctx context.Context) {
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
	_ = fs.RemoveAll(d.path(scheduledDir, temporaryDir))
	names, _ := fs.List(d.path(scheduledDir)) // none, or it is said by step
	for _, name := range append(names, "") {
		for _, left := range [...]string{savingDir, removedDir} {
			_ = fs.RemoveAll(d.path(scheduledDir, name, left))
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
				a.retry = now.Add(scheduleRetry)
			}
			return errors.Join(ignorePreempted(err), a.prune(a.m.cfg.AutoSavesKept))
		default:
			if a.lowOnSpace() { // it may wait for room, and stand in the way of that
				a.m.saver.endAuto()
			}
			return a.link()
		}
	}
	if a.m.cfg.AutoSavesEvery <= 0 {
		return a.prune(0)
	}
	if a.lowOnSpace() {
		a.retry = now.Add(lowSpaceWait)
		return a.makeRoom(list)
	}
	if removed, err := a.limitSize(list, now); err != nil || removed {
		return err
	}
	s := a.m.current.Load()
	if s == nil {
		return a.link()
	}
	generation := a.m.generationOf(s)
	if !now.Before(a.retry) && (a.early || a.due(list, generation, s.Applied().Index, now)) {
		return a.begin(s, now)
	}
	if slices.ContainsFunc(list, func(g AutoSaves) bool { return g.Generation == generation && len(g.Saves) > 0 }) {
		a.linked = s // whatever the next save waits for, the log goes on from those that are there
	}
	return a.link()
}

// ignorePreempted drops the errors of a save that gave way to one that was asked for, or to the end of the process.
func ignorePreempted(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, ErrSaving) || errors.Is(err, store.ErrClosed) || errors.Is(err, errNotServing) || errors.Is(err, store.ErrFrozen) {
		return nil
	}
	return err
}

// due says whether it is time for a save of a generation whose last entry is index. Data that nobody has changed needs no other one.
func (a *scheduler) due(list []AutoSaves, generation, index uint64, now time.Time) bool {
	for _, g := range list {
		if g.Generation != generation || len(g.Saves) == 0 {
			continue
		}
		last := g.Saves[len(g.Saves)-1]
		return index != last.Index && now.Sub(last.Made).Abs() >= a.m.cfg.AutoSavesEvery // a clock that was set back counts too
	}
	return true
}

// begin begins a save, with the log linked before, so that no entry behind it is missed.
func (a *scheduler) begin(s *store.Store, now time.Time) error {
	fs, d := a.m.cfg.FS, a.m.disk
	dir := d.path(scheduledDir, strconv.FormatUint(a.m.generationOf(s), 10))
	if err := fs.MkdirAll(fs.PathJoin(dir, scheduledLogDir), 0o700); err != nil {
		return err
	}
	for _, made := range [...]string{dir, d.path(scheduledDir), d.dir} {
		if err := diskfile.SyncDir(fs, made); err != nil {
			return err
		}
	}
	a.linked = s
	if err := a.link(); err != nil {
		return err
	}
	making, err := a.m.saver.beginAuto(s, dir)
	if err != nil {
		a.retry = now.Add(scheduleRetry)
		return errors.Join(ignorePreempted(err), a.prune(a.m.cfg.AutoSavesKept))
	}
	a.running, a.early = making, false
	return nil
}

// link links what the log has begun since.
func (a *scheduler) link() error {
	if a.linked == nil {
		return nil
	}
	dir := a.m.disk.path(scheduledDir, strconv.FormatUint(a.m.generationOf(a.linked), 10), scheduledLogDir)
	if err := a.linked.Log().Link(dir); !errors.Is(err, replog.ErrClosed) {
		return err
	}
	a.linked = nil // a full sync has replaced it
	return nil
}

// generationOf returns the number of a store's generation.
func (m *Member) generationOf(s *store.Store) uint64 {
	n, _ := strconv.ParseUint(m.cfg.FS.PathBase(s.Dir()), 10, 64)
	return n
}

// lowOnSpace says whether the disk has too little room for these saves. A filesystem in memory can't tell.
func (a *scheduler) lowOnSpace() bool {
	u, err := a.m.cfg.FS.GetDiskUsage(a.m.cfg.Dir)
	return err == nil && u.AvailBytes < max(lowSpaceReserves*a.m.cfg.Options(a.m.cfg.Dir).ReserveBytes, u.TotalBytes/lowSpaceShare)
}

// makeRoom removes the oldest saves, and the log before the next, until the disk isn't short.
func (a *scheduler) makeRoom(list []AutoSaves) error {
	had := countSaves(list)
	if len(list) == 0 {
		return nil
	}
	left := had
	for a.lowOnSpace() && left > 0 {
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
		dir := a.m.disk.path(scheduledDir, strconv.FormatUint(g.Generation, 10))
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
		oldest := slices.MinFunc(g.Saves, func(x, y AutoSave) int { return cmp.Compare(x.Index, y.Index) })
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
	if a.linked != nil && a.m.generationOf(a.linked) == generation {
		if err := a.linked.Log().Link(""); err != nil && !errors.Is(err, replog.ErrClosed) {
			return err
		}
		a.linked = nil
	}
	return a.m.disk.removeFrom(a.m.disk.path(scheduledDir), strconv.FormatUint(generation, 10))
}

// autoRun is an automatic save under way.
type autoRun struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// lockAlone takes the mutex once no automatic save is being made: one gives way to whoever asks for a save.
func (v *saver) lockAlone() {
	for {
		v.mu.Lock()
		a := v.auto
		if a == nil {
			return
		}
		v.mu.Unlock()
		a.cancel()
		<-a.done
	}
}

// endAuto ends an automatic save that is being made, and waits for that.
func (v *saver) endAuto() {
	v.lockAlone()
	v.mu.Unlock()
}

// beginAuto makes a save of the present moment in a directory, in the background. It counts nowhere.
func (v *saver) beginAuto(s *store.Store, dir string) (<-chan error, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.closed {
		return nil, store.ErrClosed
	}
	if v.status.Busy || v.auto != nil {
		return nil, ErrSaving
	}
	if now, err := v.m.savable(); err != nil {
		return nil, err
	} else if now != s {
		return nil, errNotServing
	}
	of, err := v.m.freeze(s)
	if err != nil {
		return nil, err
	}
	of.in = dir
	ctx, cancel := context.WithTimeout(v.ctx, saveMax)
	run := &autoRun{cancel, make(chan struct{})}
	v.auto = run
	ended := make(chan error, 1)
	v.work.Go(func() {
		defer close(run.done)
		defer cancel()
		began := v.m.cfg.Now()
		name, man, err := v.m.writeSave(ctx, s, of)
		of.Release()
		if err != nil {
			err = errors.Join(err, v.m.cfg.FS.RemoveAll(v.m.cfg.FS.PathJoin(dir, savingDir)))
		} else if v.m.cfg.FS.PathBase(dir) != temporaryDir { // a backup tells of itself
			v.m.cfg.Logger.Info("made an automatic save", "dir", v.m.cfg.FS.PathJoin(dir, name), "index", man.To, "files", len(man.Files), "took", v.m.cfg.Now().Sub(began))
		}
		v.mu.Lock()
		v.auto = nil
		v.mu.Unlock()
		ended <- err // last, so that the receiver may begin the next save
	})
	return ended, nil
}

// temporaryDir has the saves that backups are made from, while they are.
const temporaryDir = "aside"

// Aside is a save that a backup is made from. Release removes it.
type Aside struct {
	Dir                string
	Generation         uint64
	Made               time.Time
	ClusterID, History string
	Epoch, Index       uint64
	fs                 vfs.FS
}

// Release removes the save.
func (a *Aside) Release() error { return a.fs.RemoveAll(a.fs.PathDir(a.Dir)) }

// SaveAside makes a save of the present moment that counts nowhere, for one caller at a time. Errors are those of a save; ErrSaving and a context's
// end may also mean that somebody has asked for another one.
func (m *Member) SaveAside(ctx context.Context) (a *Aside, err error) {
	s, fs, dir := m.current.Load(), m.cfg.FS, m.disk.path(scheduledDir, temporaryDir)
	if s == nil {
		return nil, errNotServing
	}
	if m.ShortOfRoom() {
		return nil, fmt.Errorf("%w: a save would keep files that are to be removed", store.ErrDiskFull)
	}
	if err := errors.Join(fs.RemoveAll(dir), fs.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	made, err := m.saver.beginAuto(s, dir)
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
	a = &Aside{Dir: fs.PathJoin(dir, names[0]), Generation: m.generationOf(s), fs: fs}
	b, err := readFile(fs, fs.PathJoin(a.Dir, saveFile))
	if err != nil {
		return nil, err
	}
	man, err := parseSave(b)
	if err != nil {
		return nil, err
	}
	a.Made, a.ClusterID, a.History, a.Epoch, a.Index = time.UnixMilli(man.MadeMs), man.ClusterID, man.History, man.Epoch, man.To
	return a, ctx.Err()
}

// ShortOfRoom says whether the disk has too little room for saves that nobody has asked this node for.
func (m *Member) ShortOfRoom() bool { return (&scheduler{m: m}).lowOnSpace() }
