package replog

import (
	"context"

	"github.com/atolldb/atoll/rpc/group"
)

// Deprecated: Use EpochStart.
//
//go:fix inline
type Turn = EpochStart

// Deprecated: Use EntryChecksum.
func (l *Files) Sum(ctx context.Context, index uint64) (sum *uint32, err error) {
	return l.EntryChecksum(ctx, index)
}

// Deprecated: Use EpochStarts.
func (l *Files) Turns(ctx context.Context) ([]EpochStart, error) { return l.EpochStarts(ctx) }

// Deprecated: Use EntryChecksum.
func (l *Log) Sum(index uint64) (*uint32, error) { return l.EntryChecksum(index) }

// Deprecated: Use ResetCommitIndex.
func (l *Log) Opened() { l.ResetCommitIndex() }

// Deprecated: Use LeadWithReplicas.
func (l *Log) Reign() error { return l.LeadWithReplicas() }

// Deprecated: Use LeadAlone.
func (l *Log) Lead() error { return l.LeadAlone() }

// Deprecated: Use PersistCommitIndex.
func (l *Log) NoteShown(index uint64) error { return l.PersistCommitIndex(index) }

// Deprecated: Use SyncStoredCommitIndex.
func (l *Log) SyncShown() error { return l.SyncStoredCommitIndex() }

// Deprecated: Use CommitAdvanced.
func (l *Log) CommitGrown(told uint64) <-chan struct{} { return l.CommitAdvanced(told) }

// Deprecated: Use Appended.
func (l *Log) Grown(index uint64) <-chan struct{} { return l.Appended(index) }

// Deprecated: Use EvictFromPageCache.
func (l *Log) Uncache(floor uint64, yield func()) (more bool) {
	return l.EvictFromPageCache(floor, yield)
}

// Deprecated: Use SetFreeBytes.
func (l *Log) SetFree(bytes uint64, scarce bool) { l.SetFreeBytes(bytes, scarce) }

// Deprecated: Use ApplyRetention.
func (l *Log) Retire(floor uint64) error { return l.ApplyRetention(floor) }

// Deprecated: Use DropThrough.
func (l *Log) Forget(index, floor uint64) (bool, error) { return l.DropThrough(index, floor) }

// Deprecated: Use PersistSyncWatermark.
func (l *Log) NoteSynced() error { return l.PersistSyncWatermark() }

// Deprecated: Use TruncateAfter.
func (l *Log) Cut(index uint64) error { return l.TruncateAfter(index) }

// Deprecated: Use CheckNewestSegmentExists.
func (l *Log) Missing() error { return l.CheckNewestSegmentExists() }

// Deprecated: Use CommitIndexGivenLast.
func (l *Log) CommittedOf(last uint64) uint64 { return l.CommitIndexGivenLast(last) }

// Deprecated: Use Advance.
func (p *Pin) Move(index uint64) { p.Advance(index) }

// Deprecated: Use HardLinkSegments.
func (l *Log) Link(dir string) error { return l.HardLinkSegments(dir) }

// Deprecated: Use HasDroppableSegment.
func (l *Log) Droppable(floor uint64) bool { return l.HasDroppableSegment(floor) }

// Deprecated: Use ReadEntries.
func (l *Files) Read(ctx context.Context, after uint64, take func(body []byte) error) error {
	return l.ReadEntries(ctx, after, take)
}

// Deprecated: Use BecomeFollower.
func (l *Log) Follow() error { return l.BecomeFollower() }

// Deprecated: Use EpochSummary.
func (l *Log) Summary() group.Log { return l.EpochSummary() }
