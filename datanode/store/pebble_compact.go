package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/cockroachdb/pebble/v2"
)

const (
	// A compaction should need at most 1/stepFreeShare of the free space. It may always need 1/stepReserveShare of the reserve.
	stepFreeShare    = 32
	stepReserveShare = 8
	stepBytesMin     = 512 << 10
	// The store's own compactions leave 1/stepSpareShare of the free space for the log.
	stepSpareShare = 8
	// A step that needs 1/wideShare of the free space runs now, since it may not fit later.
	wideShare = 4
	// While space is low, a step is worthwhile if it frees 1/worthwhileShare of what it writes.
	worthwhileShare = 16
	// stepsPerTable limits the steps of compactRange, which concurrent writes could otherwise prolong without end.
	stepsPerTable = 4
)

// stepBytes returns the free space that one compaction should need at most.
func (d *diskSpace) stepBytes() uint64 {
	return max(d.free.Load()/stepFreeShare, d.reserveBytes.Load()/stepReserveShare, stepBytesMin)
}

// wantsStep reports whether the state of the disk calls for a step.
func (d *diskSpace) wantsStep(step compaction.Step) bool {
	free := d.expected.Load()
	reserve := d.reserveBytes.Load()
	switch {
	case free < reserve+reserve/4: // Any step may help, because Pebble has no estimate for overwritten rows.
		return true
	case free < lowSpaceFactor*reserve && step.GarbageBytes > step.NeedBytes/worthwhileShare:
		return true
	}
	return step.NeedBytes > max(free/wideShare, reserve/sharedFloorShare)
}

// compactForSpaceLoop runs the steps that the state of the disk calls for.
func (s *Store) compactForSpaceLoop(ctx context.Context) {
	lastFree := uint64(math.MaxUint64)
	for range retry.Ticks(ctx, spaceCheckTime) {
		// Listing all sstables is costly. With enough space, a step only becomes due if that space shrinks.
		free := s.disk.free.Load()
		if !s.disk.low.Load() && free > lastFree-lastFree/stepFreeShare {
			lastFree = max(lastFree, free)
			continue
		}
		lastFree = free
		for ctx.Err() == nil {
			ran, err := s.compactBestStep(ctx, s.disk.wantsStep)
			if !ran {
				s.backOffReclaim(ctx, err)
				break
			}
		}
	}
}

// compactRange compacts the sstables that now overlap a range. It stops early if proceed returns false, and leaves
// the steps that don't fit on the disk to compactForSpaceLoop.
func (s *Store) compactRange(ctx context.Context, r span, proceed func() bool) error {
	levels, err := s.db.SSTables()
	if err != nil {
		return err
	}
	newest := compaction.NewTree(levels).Newest
	wanted := func(step compaction.Step) bool { return step.Oldest <= newest && step.Overlaps(r.from, r.to) }
	for range stepsPerTable * countTables(levels, r) {
		if !proceed() {
			break
		}
		ran, err := s.compactBestStep(ctx, wanted)
		if !ran {
			return err
		}
	}
	return nil
}

func always() bool { return true }

func countTables(levels [][]pebble.SSTableInfo, r span) (count int) {
	for _, tables := range levels {
		for i := range tables {
			if bytes.Compare(tables[i].Largest.UserKey, r.from) >= 0 && bytes.Compare(tables[i].Smallest.UserKey, r.to) < 0 {
				count++
			}
		}
	}
	return count
}

// compactBestStep runs the most profitable step that is wanted and fits on the disk, if there is one.
func (s *Store) compactBestStep(ctx context.Context, wanted func(compaction.Step) bool) (ran bool, err error) {
	if s.FirstCorruption() != nil { // Don't risk compacting a corrupt store just to free space.
		return false, nil
	}
	select {
	case s.disk.stepTurn <- struct{}{}:
		defer func() { <-s.disk.stepTurn }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	s.measureSpace()
	tree, err := s.listTablesForStep()
	if err != nil {
		return false, err
	}
	s.disk.forgetStoppedSteps()
	affordable := func(step compaction.Step) bool { return wanted(step) && s.disk.affordsStep(step) }
	step, found := s.disk.chooseStep(tree, affordable, s.opts.Logger)
	if !found {
		return false, nil
	}
	err = s.compactKey(ctx, step.Key)
	if errors.Is(err, compaction.ErrHeld) {
		s.disk.recordStoppedStep(step)
	} else if err != nil {
		return false, fmt.Errorf("compact sstables: %w", err)
	}
	return true, nil
}

// listTablesForStep skips the search for held sstables, which takes a system call for each, unless it is likely to find some.
// The guard stops a step in any case.
func (s *Store) listTablesForStep() (compaction.Tree, error) {
	if s.disk.held.bytes() > 0 {
		return s.listTables()
	}
	levels, err := s.db.SSTables()
	if err != nil {
		return compaction.Tree{}, err
	}
	return compaction.NewTree(levels), nil
}

// chooseStep prefers the steps during which deletions still have room. The caller holds d.stepTurn.
func (d *diskSpace) chooseStep(tree compaction.Tree, wanted func(compaction.Step) bool, log *slog.Logger) (step compaction.Step, found bool) {
	best, found := tree.Best(wanted)
	if !found {
		return step, false
	}
	free := d.free.Load()
	usable := free - free/stepSpareShare
	for _, room := range []uint64{excess(usable, d.reserveBytes.Load()/reserveFloorShare), usable} {
		step, found = tree.Best(func(step compaction.Step) bool { return step.NeedBytes < room && wanted(step) })
		if found {
			return step, true
		}
	}
	if time.Since(d.noStepLoggedAt) >= time.Minute {
		d.noStepLoggedAt = time.Now()
		log.Warn("too little disk space is free for a compaction", "needed_bytes", best.NeedBytes, "available_bytes", free)
	}
	return step, false
}

// compactKey compacts the L0 sstables that contain key, all L0 sstables that overlap those, and the sstables under them in the
// next level. In lower levels it continues only with the sstable that contains the key.
func (s *Store) compactKey(ctx context.Context, key []byte) error {
	return s.db.Compact(ctx, key, append(slices.Clip(key), 0), false)
}
