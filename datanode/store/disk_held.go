package store

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/cockroachdb/pebble/v2"
)

// A save is made of hard links to the store's sstables, and may be the only copy of its data, so it is never deleted for space.
// The sstables that it holds stay on the disk when a compaction replaces them. Three rules keep that from using up the reserve:
//
//   - A compaction stops if it would leave less than heldFloor times the reserve (compaction.Guard).
//   - Pebble can't leave L0 alone. The disk therefore counts as full early, so that L0's held sstables can still be rewritten.
//   - On a full disk, a write to held rows is charged to its tenant, because the old rows stay (disk_admission.go).
const (
	heldFloor   = 1.25
	heldL0Floor = 0.75
	// At most owedFactor times the reserve is set aside for L0.
	owedFactor = 2
	// With guardFactor times the reserve free at the last measurement, no compaction can have reached its floor.
	guardFactor = 8
	// A step that the guard has stopped isn't tried again for stoppedStepTime, unless its sstables change.
	stoppedStepTime = time.Minute
)

// heldTables tracks the live sstables that have another hard link.
type heldTables struct {
	guard compaction.Guard
	// tree is the result of the last listing. It is nil while the disk has so much room that held sstables don't matter.
	tree     atomic.Pointer[compaction.Tree]
	loggedAt atomic.Int64 // In Unix seconds.

	// Guarded by diskSpace.stepTurn.
	stopped      map[compaction.ID]bool
	stoppedAt    time.Time // When the first of them was stopped.
	stoppedBytes uint64    // The size of the held sstables at that time.
}

// isHeld reports whether an sstable has another hard link. It is false if the file system doesn't tell.
func (s *Store) isHeld(number pebble.TableNum) bool {
	info, err := s.opts.FS.Stat(s.opts.FS.PathJoin(s.opts.Dir, pebbleDir, fmt.Sprintf("%s.sst", number)))
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink > 1
}

// listTables returns the current sstables, and finds out which are held.
func (s *Store) listTables() (compaction.Tree, error) {
	levels, err := s.db.SSTables()
	if err != nil {
		return compaction.Tree{}, fmt.Errorf("list sstables: %w", err)
	}
	return compaction.NewHeldTree(levels, s.isHeld), nil
}

// refreshHeldTables notices the saves that were made or removed.
func (s *Store) refreshHeldTables() {
	tree, err := s.listTables()
	if err != nil {
		s.onBackgroundError(err)
		return
	}
	s.disk.held.tree.Store(&tree)
}

// share returns the part of the sstables with a key prefix that is held, from 0 to 1.
func (h *heldTables) share(prefix []byte) float64 {
	tree := h.tree.Load()
	if tree == nil {
		return 0
	}
	return tree.HeldShare(prefix, prefixEnd(prefix))
}

// overlaps reports whether a held sstable may have keys with a prefix.
func (h *heldTables) overlaps(prefix []byte) bool { return h.share(prefix) > 0 }

// owedBytes returns the free space that is set aside for rewriting the held sstables of L0.
func (d *diskSpace) owedBytes() uint64 {
	tree := d.held.tree.Load()
	if tree == nil {
		return 0
	}
	return min(tree.HeldL0Bytes(), owedFactor*d.reserveBytes.Load())
}

// heldFloorBytes returns the free space that a compaction of held sstables must leave.
func (d *diskSpace) heldFloorBytes(onlyL0 bool) uint64 {
	reserve := float64(d.reserveBytes.Load())
	if onlyL0 {
		return uint64(heldL0Floor * reserve)
	}
	return uint64(heldFloor*reserve) + d.owedBytes()
}

// lackingForCompaction is compaction.Guard.LackingBytes. It asks the file system, because the expected free space counts on the
// inputs of finished compactions, which may be held.
func (s *Store) lackingForCompaction(onlyL0 bool) uint64 {
	if s.disk.free.Load()/guardFactor >= s.disk.reserveBytes.Load() {
		return 0
	}
	usage, err := diskfile.Usage(s.opts.FS, s.opts.Dir)
	if err != nil {
		return 0
	}
	return excess(s.disk.heldFloorBytes(onlyL0), usage.AvailBytes)
}

// allowMergeWithinL0 keeps L0 from growing by a sublevel with each flush while the guard stops its compactions. Pebble then merges
// L0's sstables among themselves, but only those that are older than its memtable. The store only ingests, so that memtable stays
// until an empty flush replaces it.
func (s *Store) allowMergeWithinL0() {
	d := &s.disk
	if !d.held.guard.L0IsStuck() || d.free.Load() < d.heldFloorBytes(true)+d.owedBytes() {
		return
	}
	if _, err := s.db.AsyncFlush(); err != nil {
		s.onBackgroundError(err)
	}
}

// affordsStep reports whether a step may get past the guard. The caller holds d.stepTurn.
func (d *diskSpace) affordsStep(step compaction.Step) bool {
	return step.LossBytes <= excess(d.free.Load(), d.heldFloorBytes(false)) && !d.held.stopped[step.ID()]
}

// recordStoppedStep keeps a step from being chosen again. The caller holds d.stepTurn.
func (d *diskSpace) recordStoppedStep(step compaction.Step) {
	h := &d.held
	if h.stopped == nil {
		h.stopped = make(map[compaction.ID]bool)
		h.stoppedAt = time.Now()
		h.stoppedBytes = h.bytes()
	}
	h.stopped[step.ID()] = true
}

// forgetStoppedSteps allows the stopped steps again if they may succeed now. The caller holds d.stepTurn.
func (d *diskSpace) forgetStoppedSteps() {
	h := &d.held
	if h.bytes() < h.stoppedBytes || time.Since(h.stoppedAt) > stoppedStepTime {
		h.stopped = nil
	}
}

// bytes returns the size of the held sstables.
func (h *heldTables) bytes() uint64 {
	if tree := h.tree.Load(); tree != nil {
		return tree.HeldBytes
	}
	return 0
}

// logSkippedCompaction logs at most once in paceLogSeconds.
func (s *Store) logSkippedCompaction() {
	now := s.opts.Now().Unix()
	last := s.disk.held.loggedAt.Load()
	if now-last >= paceLogSeconds && s.disk.held.loggedAt.CompareAndSwap(last, now) {
		s.opts.Logger.Warn("disk space is low; skipping the compactions of files that saves hold", "held_bytes", s.disk.held.bytes())
	}
}
