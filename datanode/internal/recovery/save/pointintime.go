package save

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A point-in-time restore rebuilds the data of a target time from the newest save (snapshot) before that time, and the
// log after that save. It works in a separate directory, with hard links to the save's sstables and to the log
// segments. The result is opened as a second store that clients don't see. After a crash, the next start removes the
// directory.
const (
	restoreDir        = "past"    // The working directory, inside checkpoints/.
	restoreLogDir     = "entries" // Inside restoreDir: hard links to the log segments.
	restoreStoreDir   = "rows"    // Inside restoreDir: the second store.
	restoreFetchedDir = "fetched" // Inside restoreDir: a save that was downloaded from a backup.
	applyBatchBytes   = 1 << 20   // Bytes of entries that are applied together.
	restoreRowCache   = 1 << 20
	restoreSegment    = 64 << 20
	restoreSyncEvery  = time.Hour // Fsyncs are useless, because the directory is discarded after a crash.
	progressEvery     = 256       // Number of entries between two progress reports.

	// The second store's write buffers are a fraction of the size of the node's own, so that they scale with its
	// memory. The two stores share the block cache.
	restoreBufferShare = 4
	restoreBufferMin   = 1 << 20
	restoreBufferMax   = 16 << 20

	// restoreSpaceFactor is the disk space that a restore needs per restored byte. For a while the data is both in the
	// log and in sstables.
	restoreSpaceFactor = 2
)

// ErrNotRestorable means that the data of the requested point in time can't be restored.
var ErrNotRestorable = errors.New("this point in time can't be restored")

// errRolledBack means that a replay has applied archived entries that the node's own log lacks.
var errRolledBack = fmt.Errorf("%w: the archived log has writes that the group no longer has", ErrNotRestorable)

// PointInTime is a prepared restore of the data at a target time. The caller must call Close. Only one may exist at a
// time, because all use the same directory.
type PointInTime struct {
	m        *Manager
	save     *Saved       // The save to start from; nil to copy the current data.
	targetMS int64        // The target time, in Unix milliseconds.
	read     LogReader    // Reads the log that continues the save.
	end      *logEnd      // The end of the node's own log. If nil, Open sets it.
	passed   bool         // The node is a replica that has applied an entry after the target time.
	store    *store.Store // Nil until Open.

	reachedMS int64 // The time of the last entry that Open has replayed, in Unix milliseconds.
	replayEnd ReplayEnd
}

// logEnd identifies the node's last applied entry, as read after the target time of a restore. If a replay ends without
// passing the target time, it is complete only if it has reached this entry.
type logEnd struct {
	epoch, index uint64
}

// unknownLogEnd returns an end that no log reaches, so that a replay is complete only if it passes the target time.
func unknownLogEnd() *logEnd { return &logEnd{math.MaxUint64, math.MaxUint64} }

func logEndOf(s *store.Store) *logEnd {
	at := s.Applied()
	return &logEnd{at.Epoch, at.Index}
}

func (m *Manager) restorePath(elem ...string) string {
	return m.disk.Path(append([]string{generation.CheckpointsDir, restoreDir}, elem...)...)
}

// View returns the save's metadata view, or the current view if the target time is now.
func (p *PointInTime) View() *tenant.View {
	if p.save == nil {
		return p.m.cfg.Views.Current()
	}
	return p.save.view
}

// Open builds and returns a store with the data at the target time. It replays only the entries of the given namespace,
// or of all namespaces if that is 0. It calls progress periodically with the number of replayed entries.
func (p *PointInTime) Open(ctx context.Context, namespace uint64, progress func(done uint64)) (*store.Store, error) {
	fs, dir := p.m.cfg.FS, p.m.restorePath(restoreStoreDir)
	if err := errors.Join(fs.RemoveAll(dir), fs.MkdirAll(dir, 0o700)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if p.save == nil {
		if err := p.m.checkpointCurrentStore(ctx, dir); err != nil {
			return nil, err
		}
	} else if err := p.save.copyStore(ctx, dir, vfs.LinkOrCopy); err != nil { // The links need not survive a crash.
		return nil, fmt.Errorf("link the save: %w", err)
	}
	var err error
	if p.store, err = store.Open(p.m.restoreOptions(dir, cancel)); err != nil {
		return nil, fmt.Errorf("open the store for a point-in-time restore: %w", err)
	}
	if p.save == nil {
		return p.store, nil
	}
	if err := p.replayLog(ctx, namespace, progress); err != nil {
		return nil, fmt.Errorf("replay the log onto the save: %w", errors.Join(err, context.Cause(ctx)))
	}
	return p.store, nil
}

// restoreOptions returns the options of the second store, whose failure must not end the process.
func (m *Manager) restoreOptions(dir string, fatal func(error)) store.Options {
	o := m.cfg.Options(dir)
	o.WriteBufferBytes = min(max(o.WriteBufferBytes/restoreBufferShare, restoreBufferMin), restoreBufferMax)
	o.RowCacheBytes, o.SegmentBytes, o.RetainBytes, o.SyncEvery = restoreRowCache, restoreSegment, restoreSegment, restoreSyncEvery
	o.Expired, o.Swept, o.Listeners, o.Paused = nil, nil, nil, nil
	o.Fatal = fatal
	return o
}

// ReplayProgress returns how far Open has replayed the log, as milliseconds of the span from the save to the target time.
// Only the progress callback of Open may call it.
func (p *PointInTime) ReplayProgress() (done, total uint64) {
	from := p.save.man.MadeMs
	return uint64(max(p.reachedMS-from, 0)), uint64(max(p.targetMS-from, 0))
}

// ReplayEnd returns where Open has stopped replaying the log.
func (p *PointInTime) ReplayEnd() ReplayEnd { return p.replayEnd }

// checkpointCurrentStore writes a checkpoint of the node's current store to dir, with the log entries needed to open it.
func (m *Manager) checkpointCurrentStore(ctx context.Context, dir string) error {
	s, err := m.storeToSave()
	if err != nil {
		return err
	}
	m.preempt() // A store supports only one snapshot of this kind at a time, so cancel any background save.
	at, err := s.FreezeFlushesAtApplied()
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

// replayLog applies the entries between the save and the target time to p.store.
func (p *PointInTime) replayLog(ctx context.Context, namespace uint64, progress func(done uint64)) error {
	from := p.save.man.To
	if at := p.store.Applied(); at.Index != from || at.Epoch != p.save.man.Epoch {
		return fmt.Errorf("%s: %w: it ends at entry %d of epoch %d, but its manifest says entry %d of epoch %d",
			p.save.dir, ErrDamage, at.Index, at.Epoch, from, p.save.man.Epoch)
	}
	a, err := newApplier(p.store, from, namespace)
	if err != nil {
		return err
	}
	isOwnBackup := p.end == nil
	if isOwnBackup {
		s, err := p.m.storeToSave()
		if err != nil {
			return err
		}
		p.end = logEndOf(s)
	}
	p.reachedMS = p.save.man.MadeMs
	p.replayEnd, err = p.read.replay(ctx, p.save.man, p.targetMS, func(e *replog.Entry) error {
		if e.Index%progressEvery == 0 {
			progress(e.Index - from)
		}
		p.reachedMS = e.TimeMS
		return a.apply(ctx, e)
	})
	if err == nil && (p.replayEnd.epoch < p.end.epoch || a.last < p.end.index) {
		return fmt.Errorf("%w: the log ends earlier, at %s, and later entries are missing or not stored yet", ErrNotRestorable, time.UnixMilli(p.reachedMS).UTC().Format(time.RFC3339))
	}
	if errors.Is(err, replog.ErrGone) {
		return fmt.Errorf("%w: %w", ErrNotRestorable, err)
	}
	if err := ignoreAfterTarget(err); err != nil {
		return fmt.Errorf("entry %d: %w", a.last+1, err)
	}
	if isOwnBackup {
		if err := p.checkOwnLogHas(ctx, a.last); err != nil {
			return err
		}
	}
	return p.store.ApplyTo(ctx, a.reader, a.last)
}

// checkOwnLogHas refuses an archived entry if the node's own log ends before its index, or has another entry there. Epochs don't show
// that fork, because a data directory that was replaced by an older copy reuses them.
func (p *PointInTime) checkOwnLogHas(ctx context.Context, index uint64) error {
	s := p.m.cfg.Store()
	if s == nil {
		return errNotServing
	}
	if index > s.Log().State().Last {
		return errRolledBack
	}
	own, err := s.Log().EntryChecksum(index)
	if err != nil || own == nil { // A trimmed entry leaves nothing to compare.
		return err
	}
	err = p.read(ctx, index-1, func(body []byte) error {
		if replog.Checksum(body) != *own {
			return errRolledBack
		}
		return errAfterTarget
	})
	if errors.Is(err, replog.ErrGone) { // The archived log may begin just after the save.
		return nil
	}
	return ignoreAfterTarget(err)
}

// applier appends the entries of another log to a store and applies them in batches, as a replica does.
type applier struct {
	store     *store.Store
	reader    *replog.Reader // Reads the store's own log.
	namespace uint64         // The only namespace whose changes are applied, or 0 for all.
	last      uint64         // The index of the last appended entry.
	rec       []byte
	size      int // Bytes of entries that are appended but not applied yet.
}

// newApplier returns an applier for a store whose log ends at the entry last.
func newApplier(s *store.Store, last, namespace uint64) (*applier, error) {
	if err := s.Log().BecomeFollower(); err != nil {
		return nil, err
	}
	r, err := s.Log().NewReader(last + 1)
	return &applier{store: s, reader: r, namespace: namespace, last: last}, err
}

func (a *applier) apply(ctx context.Context, e *replog.Entry) (err error) {
	if a.rec, err = store.AppendNamespaceEntry(a.rec[:0], e, a.namespace); err != nil {
		return err
	}
	if err := a.store.AppendFromPrimary(a.rec); err != nil {
		return err
	}
	a.last = e.Index
	if a.size += len(a.rec); a.size < applyBatchBytes {
		return nil
	}
	a.size = 0
	return a.store.ApplyTo(ctx, a.reader, a.last)
}

// CheckDiskSpace returns store.ErrDiskFull if the disk has too little free space to restore the given number of bytes.
func (p *PointInTime) CheckDiskSpace(bytes uint64) error {
	u, err := diskfile.Usage(p.m.cfg.FS, p.m.cfg.Dir)
	if need := p.m.cfg.Options(p.m.cfg.Dir).ReserveBytes + restoreSpaceFactor*bytes; err == nil && u.AvailBytes < need {
		return fmt.Errorf("%w: restoring %d bytes needs %d bytes of free space, including the disk reserve, but only %d bytes are free", store.ErrDiskFull, bytes, need, u.AvailBytes)
	}
	return nil // An error is ignored, because an in-memory file system can't report its usage.
}

// Close closes the restored store and removes the working directory.
func (p *PointInTime) Close() error {
	var err error
	if p.store != nil {
		err = p.store.Close()
	}
	return errors.Join(err, p.m.cfg.FS.RemoveAll(p.m.restorePath()))
}
