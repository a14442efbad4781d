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

	"github.com/atolldb/atoll/datanode/internal/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The rows of an earlier moment are those of the newest save before it, with the log from there on up to the moment. They are made in a directory of their
// own, from links to the save's tables and to the log, and opened as a store that nobody else sees. A start removes what a crash has left of it.
// LogReader.replay decides which entry is the last one before a moment.
const (
	restoreDir        = "past"    // in checkpoints/
	restoreLogDir     = "entries" // in that: links to the log's segments
	restoreStoreDir   = "rows"    // the store
	restoreFetchedDir = "fetched" // the save of a backup
	applyBatchBytes   = 1 << 20   // bytes of entries that are shown together
	restoreRowCache   = 1 << 20
	restoreSegment    = 64 << 20
	restoreSyncEvery  = time.Hour // a crash is the end of the directory
	progressEvery     = 256       // entries

	// The second store's write buffers are a part of the node's own in size, and so follow its memory. It shares the node's block cache.
	restoreBufferShare = 4
	restoreBufferMin   = 1 << 20
	restoreBufferMax   = 16 << 20

	// restoreSpaceFactor is how many times the bytes of what is restored are on the disk for a while: in the log, and in tables.
	restoreSpaceFactor = 2
)

// ErrNotRestorable says that this node can't go back to a moment.
var ErrNotRestorable = errors.New("this moment can't be had back")

// PointInTime is an earlier moment that this node can go back to. Close ends it. There is one at a time.
type PointInTime struct {
	m        *Manager
	save     *Saved       // nil: the present
	targetMS int64        // the moment in Unix milliseconds
	read     LogReader    // the log that continues the save
	end      *logEnd      // of the node's log; nil: Open takes it
	store    *store.Store // once it is open

	reachedMS int64 // time of the last entry that Open has replayed
}

// logEnd is the last entry that a node had applied some time after the moment. A log that ends before the moment is complete only if it has this entry.
type logEnd struct {
	epoch, index uint64
}

func logEndOf(s *store.Store) *logEnd {
	at := s.Applied()
	return &logEnd{at.Epoch, at.Index}
}

func (m *Manager) restorePath(elem ...string) string {
	return m.disk.Path(append([]string{generation.CheckpointsDir, restoreDir}, elem...)...)
}

// At finds what the state at a moment can be made of; the zero time is now. Errors are ErrNotRestorable, which says how far back this node can go, and
// ErrDamage.
func (m *Manager) At(ctx context.Context, at time.Time) (*PointInTime, error) {
	s, err := m.storeToSave()
	if err != nil {
		return nil, err
	}
	p := &PointInTime{m: m, targetMS: at.UnixMilli(), end: logEndOf(s)}
	if at.IsZero() {
		return p, nil
	}
	if at.After(m.cfg.Now()) {
		return nil, fmt.Errorf("%w: it is in the future", ErrNotRestorable)
	}
	list, err := m.candidates(m.disk.NumberOf(s))
	if err != nil {
		return nil, err
	}
	var damaged error
	for i := range list {
		c := &list[i]
		if c.made.After(at) {
			continue
		}
		switch ok, err := p.useCandidate(ctx, c); {
		case errors.Is(err, ErrDamage): // an older one may do
			damaged = errors.Join(damaged, err)
		case err != nil && !errors.Is(err, os.ErrNotExist): // else it was removed just now
			return nil, errors.Join(err, p.Close())
		case ok:
			return p, nil
		}
	}
	if damaged != nil {
		return nil, errors.Join(damaged, p.Close())
	}
	for _, c := range slices.Backward(list) {
		if ok, err := p.useCandidate(ctx, &c); ok && err == nil {
			begins := c.made.Add(time.Second - 1).Truncate(time.Second) // rounded up, so that the printed moment is in the window
			return nil, errors.Join(fmt.Errorf("%w: the window is from %s to now", ErrNotRestorable, begins.UTC().Format(time.RFC3339)), p.Close())
		}
	}
	return nil, errors.Join(fmt.Errorf("%w: this node has no save yet that its log goes on from", ErrNotRestorable), p.Close())
}

// candidate is a save with a log that may go on from it.
type candidate struct {
	dir        string
	made       time.Time
	generation uint64
	current    bool // the generation is the one that is being served: its log has all there is
}

// candidates lists the saves, newest first: those that were made by themselves, and each other one with the log of every generation.
func (m *Manager) candidates(current uint64) ([]candidate, error) {
	auto, err := m.disk.scheduledSaves()
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(auto, func(a ScheduledSet) bool { return a.Generation == current }) {
		auto = append(auto, ScheduledSet{Generation: current})
	}
	names, err := m.disk.saves()
	if err != nil {
		return nil, err
	}
	var list []candidate
	for _, g := range auto {
		for _, s := range g.Saves {
			list = append(list, candidate{s.Dir, s.Made, g.Generation, g.Generation == current})
		}
		for _, name := range names {
			made, _, err := parseSaveName(name)
			if err != nil {
				return nil, err
			}
			list = append(list, candidate{m.disk.Path(RequestedDir, name), made, g.Generation, g.Generation == current})
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Or(b.made.Compare(a.made), cmp.Compare(b.generation, a.generation))
	})
	return list, nil
}

// useCandidate reports whether a save, and the log of its generation, lead up to the moment.
func (p *PointInTime) useCandidate(ctx context.Context, c *candidate) (ok bool, err error) {
	if p.save, err = Open(p.m.cfg.FS, c.dir); err != nil {
		return false, err
	}
	if err := p.linkLog(c); err != nil {
		return false, err
	}
	log, err := replog.OpenFiles(p.m.cfg.FS, p.m.restorePath(restoreLogDir))
	if err != nil {
		return false, err
	}
	turns, err := log.Turns(ctx)
	if err != nil {
		return false, err
	}
	if epochOf(turns, p.save.man.To) != p.save.man.Epoch { // an epoch has one primary, so that it is the same entry
		return false, nil
	}
	p.read = log.Read
	if c.current {
		return true, nil
	}
	// The node had another log since. Where this one ends before the moment, nobody knows what is missing.
	err = p.read.replay(ctx, p.save.man, p.targetMS, func(*replog.Entry) error { return nil })
	return errors.Is(err, errAfterTarget), ignoreAfterTarget(err)
}

// linkLog links the segments of a generation's log, so that they stay. The newest ones may be only in the store's own
// directory. That directory is read first: retention links a segment beside the saves before it removes the segment
// there, so this order misses none.
func (p *PointInTime) linkLog(c *candidate) error {
	fs, to := p.m.cfg.FS, p.m.restorePath(restoreLogDir)
	if err := errors.Join(fs.RemoveAll(to), fs.MkdirAll(to, 0o700)); err != nil {
		return err
	}
	dirs := []string{p.m.disk.Path(scheduledDir, strconv.FormatUint(c.generation, 10), scheduledLogDir)}
	if c.current {
		dirs = slices.Insert(dirs, 0, fs.PathJoin(p.m.disk.Generation(c.generation), "log"))
	}
	for _, dir := range dirs {
		names, err := fs.List(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, name := range names {
			if fs.PathBase(name) != name || !replog.IsSegment(name) {
				continue
			}
			link := fs.PathJoin(to, name)
			if !missing(fs, link) {
				continue
			}
			if err := fs.Link(fs.PathJoin(dir, name), link); err != nil && !errors.Is(err, os.ErrNotExist) { // else retention was faster, and it is in the other one
				return err
			}
		}
	}
	return nil
}

// epochOf returns the epoch of an entry, 0 if that isn't known.
func epochOf(turns []replog.Turn, index uint64) uint64 {
	for _, t := range slices.Backward(turns) {
		if t.Index <= index {
			return t.Epoch
		}
	}
	return 0
}

// View returns the view of the save, or the present one.
func (p *PointInTime) View() *tenant.View {
	if p.save == nil {
		return p.m.cfg.Views.Current()
	}
	return p.save.view
}

// Open makes the rows of a namespace as they were, or of all: then namespace is 0. progress is told how many entries are done.
func (p *PointInTime) Open(ctx context.Context, namespace uint64, progress func(done uint64)) (*store.Store, error) {
	fs, dir := p.m.cfg.FS, p.m.restorePath(restoreStoreDir)
	if err := errors.Join(fs.RemoveAll(dir), fs.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var err error
	if p.save != nil {
		err = p.save.linkInto(ctx, dir)
	} else {
		err = p.m.copyCurrent(ctx, dir)
	}
	if err != nil {
		return nil, err
	}
	o := p.m.cfg.Options(dir)
	o.WriteBufferBytes = min(max(o.WriteBufferBytes/restoreBufferShare, restoreBufferMin), restoreBufferMax)
	o.RowCacheBytes, o.SegmentBytes, o.RetainBytes, o.SyncEvery = restoreRowCache, restoreSegment, restoreSegment, restoreSyncEvery
	o.Expired, o.Swept, o.Listeners, o.Paused = nil, nil, nil, nil
	o.Fatal = func(err error) { cancel(err) }
	if p.store, err = store.Open(o); err != nil {
		return nil, fmt.Errorf("open the rows of an earlier moment: %w", err)
	}
	if p.save == nil {
		return p.store, nil
	}
	if err := p.advance(ctx, namespace, progress); err != nil {
		return nil, fmt.Errorf("bring a save up to the moment: %w", errors.Join(err, context.Cause(ctx)))
	}
	return p.store, nil
}

// Replayed returns how many of the milliseconds from the save to the moment Open has replayed. It is for the progress function of Open to call.
func (p *PointInTime) Replayed() (done, total uint64) {
	from := p.save.man.MadeMs
	return uint64(max(p.reachedMS-from, 0)), uint64(max(p.targetMS-from, 0))
}

// copyCurrent makes a store's files of the rows that this node has now.
func (m *Manager) copyCurrent(ctx context.Context, dir string) error {
	s, err := m.storeToSave()
	if err != nil {
		return err
	}
	m.preempt() // which would hold the moment for itself
	at, err := s.Freeze()
	if errors.Is(err, store.ErrFrozen) {
		return ErrBusy
	}
	if err != nil {
		return err
	}
	defer at.Release()
	c, err := at.Checkpoint(ctx, store.PebbleDir(dir, m.cfg.FS.PathJoin))
	if err != nil {
		return err
	}
	defer c.Pin.Release()
	return s.CopyLog(ctx, dir, c.From, at.At.Index)
}

// linkInto makes a store's files of the save's, in a directory that needn't outlive the process.
func (s *Saved) linkInto(ctx context.Context, dir string) error {
	for _, sub := range saveDirs() {
		if err := s.fs.MkdirAll(s.fs.PathJoin(dir, sub), 0o700); err != nil {
			return err
		}
	}
	for _, f := range s.man.Files {
		if f.Dir == "" {
			continue
		}
		from, to := f.path(s.fs, s.dir), f.path(s.fs, dir)
		err := ctx.Err()
		if err == nil && isTable(f.Name) {
			err = vfs.LinkOrCopy(s.fs, from, to)
		} else if err == nil {
			err = vfs.Copy(s.fs, from, to)
		}
		if err != nil {
			return fmt.Errorf("link the save: %s: %w", from, err)
		}
	}
	return nil
}

// advance applies the entries from the save up to the moment.
func (p *PointInTime) advance(ctx context.Context, namespace uint64, progress func(done uint64)) error {
	from := p.save.man.To
	if at := p.store.Applied(); at.Index != from || at.Epoch != p.save.man.Epoch {
		return fmt.Errorf("%s: %w: it goes up to entry %d, and went up to %d", p.save.dir, ErrDamage, at.Index, from)
	}
	if err := p.store.Log().Follow(); err != nil {
		return err
	}
	shown, err := p.store.Log().NewReader(from + 1)
	if err != nil {
		return err
	}
	if p.end == nil {
		s, err := p.m.storeToSave()
		if err != nil {
			return err
		}
		p.end = logEndOf(s)
	}
	a := &applier{store: p.store, reader: shown, namespace: namespace, last: from}
	epoch := p.save.man.Epoch
	p.reachedMS = p.save.man.MadeMs
	err = p.read.replay(ctx, p.save.man, p.targetMS, func(e *replog.Entry) error {
		if e.Index%progressEvery == 0 {
			progress(e.Index - from)
		}
		epoch, p.reachedMS = e.Epoch, e.TimeMS
		return a.apply(ctx, e)
	})
	if err == nil && (epoch < p.end.epoch || a.last < p.end.index) {
		return fmt.Errorf("%w: the log ends before it, at %s, and later entries are missing or not stored yet", ErrNotRestorable, time.UnixMilli(p.reachedMS).UTC().Format(time.RFC3339))
	}
	if err := ignoreAfterTarget(err); err != nil {
		return fmt.Errorf("entry %d: %w", a.last+1, err)
	}
	return p.store.ApplyTo(ctx, shown, a.last)
}

// applier gives a store the entries of another log, as a replica gets them.
type applier struct {
	store     *store.Store
	reader    *replog.Reader // of the store's own log
	namespace uint64         // whose entries they are; 0: all
	last      uint64         // index of the last one
	rec       []byte
	size      int // of those that aren't shown yet
}

func (a *applier) apply(ctx context.Context, e *replog.Entry) (err error) {
	if a.rec, err = store.AppendNamespaceEntry(a.rec[:0], e, a.namespace); err != nil {
		return err
	}
	if err := a.store.Append(a.rec); err != nil {
		return err
	}
	a.last = e.Index
	if a.size += len(a.rec); a.size < applyBatchBytes {
		return nil
	}
	a.size = 0
	return a.store.ApplyTo(ctx, a.reader, a.last)
}

// Room returns an error where the disk has no room for a copy of so many bytes.
func (p *PointInTime) Room(bytes uint64) error {
	u, err := p.m.cfg.FS.GetDiskUsage(p.m.cfg.Dir)
	if need := p.m.cfg.Options(p.m.cfg.Dir).ReserveBytes + restoreSpaceFactor*bytes; err == nil && u.AvailBytes < need {
		return fmt.Errorf("%w: a copy of %d bytes wants %d free, and %d are", store.ErrDiskFull, bytes, need, u.AvailBytes)
	}
	return nil // a filesystem in memory can't tell
}

// Close removes the rows.
func (p *PointInTime) Close() error {
	var err error
	if p.store != nil {
		err = p.store.Close()
	}
	return errors.Join(err, p.m.cfg.FS.RemoveAll(p.m.restorePath()))
}
