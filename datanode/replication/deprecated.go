package replication

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
)

// Deprecated: Use save.Status.
type SaveStatus = save.Status

// Deprecated: Use save.Saved.
type Saved = save.Saved

// Deprecated: Use save.PointInTime.
type Past = save.PointInTime

// Deprecated: Use save.Scheduled.
type AutoSave = save.Scheduled

// Deprecated: Use save.ScheduledSet.
type AutoSaves = save.ScheduledSet

// Deprecated: Use save.Temporary.
type Aside = save.Temporary

// Deprecated: Use save.LogReader.
type Entries = save.LogReader

// Deprecated: Use lost.Values.
//
//go:fix inline
type LostValues = lost.Values

// Deprecated: Use save.ErrBusy.
var ErrSaving = save.ErrBusy

// Deprecated: Use save.ErrNotASave.
var ErrNoSave = save.ErrNotASave

// Deprecated: Use save.ErrDamage.
var ErrSaveDamage = save.ErrDamage

// Deprecated: Use save.ErrNotRestorable.
var ErrNoPast = save.ErrNotRestorable

// Deprecated: Use save.Open.
func OpenSave(fs vfs.FS, dir string) (*save.Saved, error) {
	return save.Open(fs, dir)
}

// Deprecated: Use save.ListScheduled.
func ListAutoSaves(ctx context.Context, fs vfs.FS, dir string) ([]save.ScheduledSet, error) {
	return save.ListScheduled(ctx, fs, dir)
}

// AdvanceSave rolls a save forward to a point in time, and keeps its view. It returns the time of the last entry.
//
// Deprecated: Use save.Advance, which can bring the view up to that time too.
func AdvanceSave(ctx context.Context, fs vfs.FS, dir string, o store.Options, read save.LogReader, at time.Time) (last time.Time, err error) {
	err = save.Advance(ctx, fs, dir, o, read, at.UnixMilli(), func(r save.Replayed) (*tenant.View, time.Time, error) {
		last = r.Last
		return r.View, at, nil
	})
	return last, err
}

// Deprecated: Use lost.MatchEntry.
//
//go:fix inline
func Known(ctx context.Context, s *store.Store, index uint64, sum uint32) atollpb.Known {
	return lost.MatchEntry(ctx, s, index, sum)
}

// GroupID is the id of the first group.
//
// Deprecated: Take a group's id from its record.
const GroupID = 1

// Deprecated: Use FollowerStatus.
type SinkStatus = FollowerStatus

// Deprecated: Use Followers.
func (m *Member) Sinks() []FollowerStatus { return m.Followers() }

// Deprecated: Use Divergence.
func (m *Member) Differs() string { return m.Divergence() }

// Deprecated: Use ServeLiveness.
func (m *Member) Attend(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	return m.ServeLiveness(r, stream)
}

// Deprecated: Use HandleLostWrites.
func (m *Member) Lost(ctx context.Context, r *atollpb.LostRequest) (*atollpb.LostResponse, error) {
	return m.HandleLostWrites(ctx, r)
}

// Deprecated: Use StreamChangedKeys.
func (m *Member) Edits(r *atollpb.EditsRequest, stream grpc.ServerStreamingServer[atollpb.EditsResponse]) error {
	return m.StreamChangedKeys(r, stream)
}

// Deprecated: Use RestoreLostWrites.
func (m *Member) PutBack(ctx context.Context, r *atollpb.PutBackRequest) (*atollpb.PutBackResponse, error) {
	return m.RestoreLostWrites(ctx, r)
}

// Deprecated: Use BlockedReason.
func (m *Member) Blocked() *string { return m.BlockedReason() }

// Deprecated: Use PrimarySilent.
func (m *Member) Silent(primary string) bool { return m.PrimarySilent(primary) }

// Deprecated: Use PrimaryStore.
func (m *Member) Serving(clusterID, toNodeID string, wireVersion uint32) (*store.Store, error) {
	return m.PrimaryStore(context.Background(), clusterID, toNodeID, wireVersion)
}

// Deprecated: Use ServeFollower.
func (m *Member) Follow(stream followStream) error { return m.ServeFollower(stream) }

// Deprecated: Use FenceEpoch.
func (m *Member) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	return m.FenceEpoch(ctx, r)
}

// Deprecated: Use IsRegistered.
func (m *Member) Enlisted(v *tenant.View) bool { return m.IsRegistered(v) }

// Deprecated: Use BootID.
func (m *Member) Boot() string { return m.BootID() }

// Deprecated: Use SaveTemporary.
func (m *Member) SaveAside(ctx context.Context) (*save.Temporary, error) { return m.SaveTemporary(ctx) }

// Deprecated: Use LowOnSpace.
func (m *Member) ShortOfRoom() bool { return m.LowOnSpace() }

// Deprecated: Use FindPointInTime.
func (m *Member) Past(ctx context.Context, at time.Time) (*save.PointInTime, error) {
	return m.FindPointInTime(ctx, at)
}

// Deprecated: Use PointInTimeFromBackup.
func (m *Member) PastOf(ctx context.Context, read save.LogReader, at time.Time) (*save.PointInTime, error) {
	return m.PointInTimeFromBackup(ctx, read, at)
}

// Deprecated: Use CreateFetchDir.
func (m *Member) FetchDir() (string, error) { return m.CreateFetchDir() }

// Deprecated: Use PrepareShutdown.
func (m *Member) Leave(ctx context.Context) error { return m.PrepareShutdown(ctx) }

// Deprecated: Use SaveStatus.
func (m *Member) Saves() save.Status { return m.SaveStatus() }

// Deprecated: Use ServeSnapshot.
func (m *Member) Snapshot(r *atollpb.SnapshotRequest, stream snapshotStream) error {
	return m.ServeSnapshot(r, stream)
}
