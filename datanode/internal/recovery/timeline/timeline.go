// Package timeline tells which log entries a group has kept.
//
// A group's log forks whenever a new primary lacks entries of the old one: at a failover, whether forced or not, at a promotion, and
// when a node starts from an older disk. The abandoned entries stay in saves, in backups, in the archived log, and in logs that a full
// sync has replaced. Their times don't give them away, because a region that is cut off goes on writing. So whatever chooses data by
// time must check its position.
//
// The metadata has what that takes: a group's record lists the index at which each epoch starts. But the list is bounded, and releases
// before 0.5.0 cut it to what each new primary's log had. Earlier views have the earlier epochs, and Extend joins their lists.
// A forced failover doesn't record where the log forked, so what precedes it may remain unknown.
package timeline

import (
	"slices"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/group"
)

// Status says whether an entry is part of the group's log.
type Status string

// The statuses of an entry.
const (
	Unknown   Status = "unknown"
	Kept      Status = "kept"
	Abandoned Status = "abandoned"
)

// Timeline is the sequence of epochs in a group's log. The zero value knows nothing.
type Timeline struct {
	claim   *lineage.Claim
	current bool // Whether the view is a running node's, so that the group has no later epoch.

	// epochs is ascending, and lacks none between its first and its last. The first one's index may be that of any of its entries,
	// or 1 if none is known.
	epochs []group.EpochStart
}

// Archived returns a group's timeline according to a view from a backup destination, which may lack the last epochs.
func Archived(view *tenant.View, groupID uint32) Timeline {
	return Timeline{claim: view.Claim(), epochs: group.StartsOf(view.Group(groupID).GetEpochs())}
}

// Current returns a group's timeline according to a running node's view.
func Current(view *tenant.View, groupID uint32) Timeline {
	t := Archived(view, groupID)
	t.current = true
	return t
}

// GroupWithHistory returns the id of the group whose log has or had a history id, or 0 if the view has no such group.
func GroupWithHistory(view *tenant.View, history string) uint32 {
	for g := range view.Groups() {
		if g.HistoryId == history || slices.Contains(g.PastHistories, history) {
			return g.Id
		}
	}
	return 0
}

// Extend adds the epochs that the timeline of an earlier view has before the first of t. Begin with the newest view. It may be of
// an abandoned branch: an epoch has one primary, so all lists that have an epoch agree on what precedes it.
func (t *Timeline) Extend(earlier Timeline) {
	if len(t.epochs) == 0 {
		return
	}
	first := t.epochs[0].Epoch
	if !lineage.SameIDs(t.claim, earlier.claim, first) { // Two branches of the metadata have both issued this epoch.
		return
	}
	shared := slices.IndexFunc(earlier.epochs, func(s group.EpochStart) bool { return s.Epoch == first })
	if shared > 0 {
		t.epochs = slices.Concat(earlier.epochs[:shared+1], t.epochs[1:])
	}
}

// BeginsAfter reports whether an epoch is older than all that the timeline knows.
func (t *Timeline) BeginsAfter(epoch uint64) bool {
	return len(t.epochs) > 0 && epoch < t.epochs[0].Epoch
}

// Status tells whether the group's log has an entry of the given epoch at an index.
func (t *Timeline) Status(epoch, index uint64) Status {
	if len(t.epochs) == 0 {
		return Unknown
	}
	first := t.epochs[0]
	if epoch < first.Epoch && (first.Index == 1 || index < first.Index) {
		return Unknown
	}
	// Metadata that was restored from a backup doesn't know the epochs between that backup and the restore.
	mayBeLater := !t.current || epoch < t.claim.GetBeganRevision()
	if epoch > t.epochs[len(t.epochs)-1].Epoch && mayBeLater {
		return Unknown
	}
	if epoch != t.EpochAt(index) {
		return Abandoned
	}
	return Kept
}

// EpochAt returns the epoch of the kept entry at an index, or the first known epoch for an earlier index. The timeline must not be empty.
func (t *Timeline) EpochAt(index uint64) uint64 {
	for _, start := range slices.Backward(t.epochs) {
		if start.Index <= index {
			return start.Epoch
		}
	}
	return t.epochs[0].Epoch
}

// PromotedAfter reports whether the kept entry at an index is the first of a region that was promoted after a time in Unix milliseconds.
// The entries before that index are then all that the group has kept up to that time.
func (t *Timeline) PromotedAfter(index uint64, ms int64) bool {
	i := slices.IndexFunc(t.epochs, func(s group.EpochStart) bool { return s.Index == index })
	if i <= 0 {
		return false
	}
	for _, segment := range t.claim.GetSegments() {
		isBetween := t.epochs[i-1].Epoch < segment.FirstRevision && segment.FirstRevision <= t.epochs[i].Epoch
		if isBetween && segment.Cause == lineage.Promotion {
			return segment.BeganMs > ms
		}
	}
	return false
}

// PromotedAfterWithin reports whether PromotedAfter holds for any index from first to last.
func (t *Timeline) PromotedAfterWithin(first, last uint64, ms int64) bool {
	return slices.ContainsFunc(t.epochs, func(s group.EpochStart) bool {
		return first <= s.Index && s.Index <= last && t.PromotedAfter(s.Index, ms)
	})
}
