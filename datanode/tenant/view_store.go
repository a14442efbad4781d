package tenant

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// logBytesMin is the size that view.log may reach before it is compacted, however small view.base is.
	logBytesMin = 1 << 20
	// ringChanges and ringItems bound the recent changes that ChangesSince can answer from.
	ringChanges = 1024
	ringItems   = 64 << 10
)

// Views holds the node's current view. A view is fsynced to disk before it becomes current, and the revision never goes
// back.
type Views struct {
	fs  vfs.FS
	dir string

	// state has the current view, together with the channel that announces its successor, so that one load gives a
	// matching pair. Readers take no lock. Install replaces it under both locks, and only after the view is fsynced: the node
	// reports the revision that it finds here, and a crash must not take it back to an earlier one.
	state atomic.Pointer[viewState]
	heard atomic.Int64 // The clock's reading at the last message from a metadata node, or at open.
	clock func() time.Duration

	installs atomic.Int32 // The number of running calls of Install.
	// abandoned is the content of abandonedDir, or nil. A recovery of the metadata may continue from an older state
	// than this node had, and then give the same ids to other namespaces. The node's rows still have the old ids, which
	// only this view explains. See keepAbandoned and ForData.
	abandoned atomic.Pointer[View]
	// frozen is the argument of Freeze, or 0. Install refuses every view whose lineage began at or before this
	// revision. It is written under diskMu, so no such install is in progress once Freeze has returned.
	frozen atomic.Uint64

	// diskMu guards the fields up to mu, and serializes installs, which come both from the Watcher and from the primary's
	// stream. It is held during disk I/O, so only methods that write may take it. In particular, the Watcher must wait for a hung
	// disk nowhere but in Install, where Installing reports it.
	diskMu    sync.Mutex
	log       vfs.File // view.log, open for appending. It is nil until the first view.
	logBytes  int64    // The size of view.log.
	baseBytes int64    // The size of view.base.

	// The ballast file holds disk space that is given up when a view must be stored on a full disk (ballast_file.go).
	reserves     bool  // Whether ReserveDiskSpace was called.
	reserved     int64 // The known size of the file, in bytes.
	reserveMax   int64 // The limit on that size: half of the most space that it and the disk have had free together.
	storeReserve int64 // The part of the file that is meant for the store.

	buf          []byte                      // Scratch space for a record of view.log.
	lineageGuard func(old, next *View) error // See GuardHistory. May be nil.

	// mu guards the remaining fields. It is taken after diskMu, and is never held during disk I/O.
	mu sync.Mutex
	// ring has the most recent deltas, oldest first. They have no gaps, and end at the current view, so any suffix
	// brings an older view up to date. A full view empties it, because it doesn't say what has changed.
	ring      []*Change
	ringItems int // The number of records in ring.
	past      pastViews
	// broken is the error of a failed write, or is set by Close. After a failed write the files' content is unknown, so
	// every later Install returns this error, and the process must exit. The current view stays readable.
	broken error
}

type viewState struct {
	view    *View
	changed chan struct{} // closed when the next state is installed
}

// OpenViews reads the stored view in dir, which must exist. The errors are ErrDamage, ErrFormat and filesystem errors.
func OpenViews(fsys vfs.FS, dir string) (*Views, error) {
	return OpenViewsOn(machine.Machine{}, fsys, dir)
}

// OpenViewsOn is OpenViews on the machine m. A view's age is measured by the machine's uptime, because a token may be revoked
// while the machine is suspended.
func OpenViewsOn(m machine.Machine, fsys vfs.FS, dir string) (*Views, error) {
	v, dirty, err := load(fsys, dir)
	if err != nil {
		return nil, err
	}
	s := &Views{fs: fsys, dir: dir, clock: m.Uptime}
	s.RecordContact()
	s.state.Store(&viewState{view: v, changed: make(chan struct{})})
	if v == nil {
		return s, nil
	}
	abandoned, err := ReadView(fsys, fsys.PathJoin(dir, abandonedDir))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", abandonedDir, err)
	}
	s.abandoned.Store(abandoned)
	// The ballast file may always grow back to half its size. If it is deleted below, the free space may not show that much,
	// because ext4 can count it as reserved for root.
	s.reserveMax = s.ballastFileBytes() / 2

	err = s.startLog(v, dirty) // Start a new log, so that nothing is appended after a torn record.
	if err != nil && s.deleteBallastIfDiskFull(err) {
		err = s.startLog(v, dirty)
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Close closes the files. The current view stays readable.
func (s *Views) Close() error {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.refuseInstalls(fmt.Errorf("apply a metadata update: %w", context.Canceled))
	if s.log == nil {
		return nil
	}
	err := s.log.Close()
	s.log = nil
	return err
}

// RecordContact records that a message from a metadata node has just arrived.
func (s *Views) RecordContact() { s.heard.Store(int64(s.clock())) }

// SinceLastContact returns the time since the last message from a metadata node, or since OpenViews. It includes time during
// which the machine was suspended.
func (s *Views) SinceLastContact() time.Duration {
	return max(0, s.clock()-time.Duration(s.heard.Load()))
}

// Current returns the current view, or nil if the node has not received a view yet. It costs one atomic load.
func (s *Views) Current() *View { return s.state.Load().view }

// Revision returns the revision of the current view, or 0 if the node has not received a view yet.
func (s *Views) Revision() uint64 {
	if v := s.Current(); v != nil {
		return v.revision
	}
	return 0
}

// Changed returns a channel that is closed when the next view is installed. To miss no change, call Changed before
// Current.
func (s *Views) Changed() <-chan struct{} { return s.state.Load().changed }

// Updates yields the current view, which may be nil, and then the newest view after each change, until ctx ends. Views
// that are replaced while the loop body runs are skipped.
func (s *Views) Updates(ctx context.Context) iter.Seq[*View] {
	return func(yield func(*View) bool) {
		for st := s.state.Load(); yield(st.view); st = s.state.Load() {
			select {
			case <-st.changed:
			case <-ctx.Done():
				return
			}
		}
	}
}

// Wait returns the current view once its revision is at least revision.
func (s *Views) Wait(ctx context.Context, revision uint64) (*View, error) {
	for v := range s.Updates(ctx) {
		if v != nil && v.revision >= revision {
			return v, nil
		}
	}
	return nil, fmt.Errorf("wait for metadata revision %d: %w", revision, ctx.Err())
}

// Install applies changes in order, writes and fsyncs the result, and makes it the current view. It skips changes that
// are not newer than the view. If a change doesn't apply, nothing is modified.
//
// On a full disk, Install deletes the ballast file of ReserveDiskSpace and retries. After any remaining disk error, Views is
// broken and the process should exit.
func (s *Views) Install(changes ...*Change) (*View, error) {
	s.installs.Add(1)
	defer s.installs.Add(-1)
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	if err := s.DiskError(); err != nil {
		return nil, err
	}
	old := s.state.Load()
	view := old.view
	full := old.view == nil // Whether view.base must be rewritten.
	var fresh []*Change     // The changes that are newer than the old view.
	for _, change := range changes {
		next, err := view.apply(change)
		if err == nil {
			err = view.checkBranch(change)
		}
		if err != nil {
			return nil, fmt.Errorf("apply metadata revision %d: %w", change.Revision, err)
		}
		if next == view {
			continue
		}
		view = next
		full = full || change.Full
		fresh = append(fresh, change)
	}
	if len(fresh) == 0 {
		return view, nil
	}
	if s.isFrozen(view) {
		return nil, errFrozen
	}
	if err := s.checkLineageGuard(old.view, view); err != nil {
		return nil, fmt.Errorf("apply metadata revision %d: %w", view.revision, err)
	}
	err := s.persist(view, full, fresh)
	if err != nil && s.deleteBallastIfDiskFull(err) {
		// Rewrite the full view, because the first attempt may have left a partial record in the log.
		err = s.persist(view, true, fresh)
	}
	if err != nil {
		err = fmt.Errorf("apply metadata revision %d: %w", view.revision, err)
		s.refuseInstalls(err)
		return nil, err
	}
	s.publish(old, view, fresh)
	if s.reserves {
		s.growBallastFile()
	}
	return view, nil
}

// publish makes a stored view the current one. The changes lead from the old state to it.
func (s *Views) publish(old *viewState, view *View, changes []*Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retainRecentDeltas(old.view, changes)
	s.past.record(view, changes, time.Now().UnixMilli())
	s.state.Store(&viewState{view: view, changed: make(chan struct{})})
	close(old.changed)
}

// refuseInstalls makes every later Install return err.
func (s *Views) refuseInstalls(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = err
}

// Installing reports whether a change is waiting to be stored. It doesn't block.
func (s *Views) Installing() bool { return s.installs.Load() > 0 }

// persist makes v durable, by appending the changes to view.log or by rewriting the full view in view.base.
func (s *Views) persist(v *View, full bool, changes []*Change) error {
	if err := s.keepAbandoned(s.Current(), v); err != nil {
		return err
	}
	if !full && s.logBytes < max(s.baseBytes, logBytesMin) {
		return s.appendToLog(changes)
	}
	return s.startLog(v, true)
}

// startLog starts an empty view.log. If base is set, it first writes v to view.base.
func (s *Views) startLog(v *View, base bool) (err error) {
	if base {
		s.baseBytes, err = writeBase(s.fs, s.dir, v)
		if err != nil {
			return err
		}
	} else {
		info, err := s.fs.Stat(s.fs.PathJoin(s.dir, baseName))
		if err != nil {
			return err
		}
		s.baseBytes = info.Size()
	}
	if old := s.log; old != nil {
		s.log = nil
		if err := old.Close(); err != nil {
			return err
		}
	}
	s.log, err = newLog(s.fs, s.dir)
	if err != nil {
		return err
	}
	s.logBytes = headerBytes
	return nil
}

func (s *Views) appendToLog(changes []*Change) error {
	var err error
	s.buf, err = appendRecord(s.buf[:0], changeFrames(changes))
	if err != nil {
		return err
	}
	if _, err := s.log.Write(s.buf); err != nil {
		return err
	}
	if err := s.log.Sync(); err != nil {
		return err
	}
	s.logBytes += int64(len(s.buf))
	if cap(s.buf) > logBytesMin {
		s.buf = nil
	}
	return nil
}

// changeFrames yields the frames of changes, one after the other.
func changeFrames(changes []*Change) iter.Seq[*atollpb.ViewFrame] {
	return func(yield func(*atollpb.ViewFrame) bool) {
		for _, c := range changes {
			for f := range c.Frames() {
				if !yield(f) {
					return
				}
			}
		}
	}
}

// retainRecentDeltas keeps recent deltas in memory, so that ChangesSince and ChangedNamespaces can use them.
func (s *Views) retainRecentDeltas(old *View, changes []*Change) {
	for _, c := range changes {
		if c.Full || old == nil {
			s.ring = nil
			s.ringItems = 0
			continue
		}
		s.ring = append(s.ring, c)
		s.ringItems += c.recordCount()
	}
	drop := 0
	for len(s.ring)-drop > ringChanges || s.ringItems > ringItems {
		s.ringItems -= s.ring[drop].recordCount()
		s.ring[drop] = nil
		drop++
	}
	s.ring = s.ring[drop:]
}

// deltasAfter returns the part of the ring that is newer than revision. The caller holds mu.
func (s *Views) deltasAfter(revision uint64) []*Change {
	first := sort.Search(len(s.ring), func(i int) bool { return s.ring[i].Revision > revision })
	return s.ring[first:]
}

// ChangesSince returns the changes from revision to the current view, oldest first. These are deltas if they are still in
// memory, and otherwise one full view. It returns nil if the current view is not newer.
func (s *Views) ChangesSince(revision uint64) []*Change {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.state.Load().view
	if v == nil || v.revision <= revision {
		return nil
	}
	if deltas := s.deltasAfter(revision); len(deltas) > 0 && deltas[0].From <= revision && revision > 0 {
		return slices.Clone(deltas)
	}
	return []*Change{v.FullChange()}
}

// DiskError returns the disk error that prevents further installs, or nil.
func (s *Views) DiskError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.broken
}

// ChangedNamespaces returns the current view, and the IDs of the namespaces whose record or tokens have changed since the given
// older view. The IDs are unsorted and may repeat. ok is false if the changes are no longer in memory, in which case
// any namespace may have changed.
func (s *Views) ChangedNamespaces(since *View) (now *View, ids []uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now = s.state.Load().view
	switch {
	case now == since:
		return now, nil, true
	case since == nil || len(s.ring) == 0 || s.ring[0].From > since.revision:
		return now, nil, false
	case now.cluster.GetDefaultNamespaceId() != since.cluster.GetDefaultNamespaceId():
		return now, nil, false
	}
	for _, c := range s.deltasAfter(since.revision) {
		for _, n := range c.namespaces {
			ids = append(ids, n.ID)
		}
		ids = append(ids, c.removedNamespaces...)
		for _, t := range c.tokens {
			if old := since.Token(t.ID); old != nil {
				ids = append(ids, old.NamespaceID)
			}
			ids = append(ids, t.NamespaceID)
		}
		// A token that the older view lacks was added later, and that addition has already listed its namespace.
		for _, id := range c.removedTokens {
			if old := since.Token(id); old != nil {
				ids = append(ids, old.NamespaceID)
			}
		}
	}
	return now, ids, true
}
