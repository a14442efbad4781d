package move

import (
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// discardedCopyGrace is the least grace period of a copy that an assignment has listed. The metadata doesn't record when it began.
const discardedCopyGrace = 24 * time.Hour

// dropGrace returns the length of the grace period of the group's stale copy, or 0 if it has none.
func dropGrace(a placement.Admission) time.Duration {
	stale := placement.StaleIn(a.Placement, a.Group)
	if stale == nil {
		return 0
	}
	servedUntilMs := a.Placement.RetiredMs // It is 0 unless the shard was split.
	for _, past := range a.Placement.Past {
		if past.Group == a.Group {
			servedUntilMs = max(servedUntilMs, past.UntilMs)
		}
	}
	if servedUntilMs == 0 || stale.AnyHistory {
		return discardedCopyGrace
	}
	return time.Duration(stale.DropAtMs-servedUntilMs) * time.Millisecond
}
