package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/save"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// SaveStatus is the former name of [save.Status].
//
// Deprecated: Use save.Status.
type SaveStatus = save.Status

// Saved is the former name of [save.Saved].
//
// Deprecated: Use save.Saved.
type Saved = save.Saved

// Past is the former name of [save.PointInTime].
//
// Deprecated: Use save.PointInTime.
type Past = save.PointInTime

// Replayed is the former name of [save.Replayed].
//
// Deprecated: Use save.Replayed.
type Replayed = save.Replayed

// AutoSave is the former name of [save.Scheduled].
//
// Deprecated: Use save.Scheduled.
type AutoSave = save.Scheduled

// AutoSaves is the former name of [save.ScheduledSet].
//
// Deprecated: Use save.ScheduledSet.
type AutoSaves = save.ScheduledSet

// Aside is the former name of [save.Temporary].
//
// Deprecated: Use save.Temporary.
type Aside = save.Temporary

// Entries is the former name of [save.LogReader].
//
// Deprecated: Use save.LogReader.
type Entries = save.LogReader

// LostValues is the former name of [lost.Values].
//
// Deprecated: Use lost.Values.
//
//go:fix inline
type LostValues = lost.Values

// ErrSaving is the former name of [save.ErrBusy].
//
// Deprecated: Use save.ErrBusy.
var ErrSaving = save.ErrBusy

// ErrNoSave is the former name of [save.ErrNotASave].
//
// Deprecated: Use save.ErrNotASave.
var ErrNoSave = save.ErrNotASave

// ErrSaveDamage is the former name of [save.ErrDamage].
//
// Deprecated: Use save.ErrDamage.
var ErrSaveDamage = save.ErrDamage

// ErrNoPast is the former name of [save.ErrNotRestorable].
//
// Deprecated: Use save.ErrNotRestorable.
var ErrNoPast = save.ErrNotRestorable

// ErrForked is the former name of [save.ErrForked].
//
// Deprecated: Use save.ErrForked.
var ErrForked = save.ErrForked

// OpenSave is the former name of [save.Open].
//
// Deprecated: Use save.Open.
func OpenSave(fs vfs.FS, dir string) (*save.Saved, error) {
	return save.Open(fs, dir)
}

// DiscardSave is the former name of [save.Discard].
//
// Deprecated: Use save.Discard.
func DiscardSave(fs vfs.FS, dir string) error {
	return save.Discard(fs, dir)
}

// DiscardUnfinished is the former name of [save.DiscardUnfinished].
//
// Deprecated: Use save.DiscardUnfinished.
func DiscardUnfinished(fs vfs.FS, dir string) error {
	return save.DiscardUnfinished(fs, dir)
}

// ListAutoSaves is the former name of [save.ListScheduled].
//
// Deprecated: Use save.ListScheduled.
func ListAutoSaves(ctx context.Context, fs vfs.FS, dir string) ([]save.ScheduledSet, error) {
	return save.ListScheduled(ctx, fs, dir)
}

// Advance is the former name of [save.Advance].
//
// Deprecated: Use save.Advance.
func Advance(ctx context.Context, fs vfs.FS, dir string, o store.Options, read save.LogReader, toMS int64, finish func(save.Replayed) (*tenant.View, time.Time, error)) error {
	return save.Advance(ctx, fs, dir, o, read, toMS, finish)
}

// AdvanceSave is Advance to a moment, which keeps the save's view. It returns the time of the last entry.
//
// Deprecated: Use save.Advance, which can bring the view up to the moment too.
func AdvanceSave(ctx context.Context, fs vfs.FS, dir string, o store.Options, read save.LogReader, at time.Time) (last time.Time, err error) {
	err = save.Advance(ctx, fs, dir, o, read, at.UnixMilli(), func(r save.Replayed) (*tenant.View, time.Time, error) {
		last = r.Last
		return r.View, at, nil
	})
	return last, err
}

// Known is the former name of [lost.MatchEntry].
//
// Deprecated: Use lost.MatchEntry.
//
//go:fix inline
func Known(ctx context.Context, s *store.Store, index uint64, sum uint32) atollpb.Known {
	return lost.MatchEntry(ctx, s, index, sum)
}
