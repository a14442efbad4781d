package placement

import (
	"fmt"
	"time"
)

// RollbackKind says what a promotion has done to a shard.
type RollbackKind string

// The kinds of rollbacks.
const (
	MoveCancelled RollbackKind = "move-cancelled" // A move or split was queued or running.
	MoveUndone    RollbackKind = "move-undone"    // The shard is back in an earlier owner.
	SplitUndone   RollbackKind = "split-undone"   // The shard replaces its children again.
	NoCopy        RollbackKind = "no-copy"        // The shard is refused until an operator acts.
)

// Rollback describes a shard that doesn't continue as the metadata had recorded before a promotion.
type Rollback struct {
	Namespace  string
	Shard      ShardID // 0 for the root shard.
	Kind       RollbackKind
	Group      uint32 // The owner after the promotion.
	SwitchedMs int64  // When the first move or split that is undone had been switched, in Unix milliseconds.
}

// String returns a sentence for the operator.
func (r Rollback) String() string {
	subject := "namespace " + r.Namespace
	if r.Shard != 0 {
		subject = fmt.Sprintf("shard %d of %s", r.Shard, subject)
	}
	switched := time.UnixMilli(r.SwitchedMs).UTC().Format(time.RFC3339)
	switch r.Kind {
	case MoveUndone:
		return fmt.Sprintf("%s returns to group %d, and loses at least its writes since %s: its move had not reached this region", subject, r.Group, switched)
	case SplitUndone:
		return fmt.Sprintf("%s returns to one shard in group %d, and loses at least its writes since %s: a part of its split had not reached this region", subject, r.Group, switched)
	case NoCopy:
		return fmt.Sprintf("%s is not served, because this region has no copy from any of its owners: see atoll status", subject)
	}
	return fmt.Sprintf("%s stays in group %d: its move or split is cancelled", subject, r.Group)
}
