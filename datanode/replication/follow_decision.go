package replication

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// sourceState is what the primary knows when it decides how a connecting follower catches up.
type sourceState struct {
	log   group.Log
	epoch uint64
	first uint64 // Index of the oldest entry in the primary's log.
	// The checksums of the primary's entries at the follower's last written and last applied index; nil if unknown.
	written, applied *uint32
	acked            uint64 // The last index that the follower has acknowledged to this process.
}

// same reports whether two entry checksums are both known and equal.
func same(a, b *uint32) bool { return a != nil && b != nil && *a == *b }

// differ reports whether two entry checksums are both known and unequal. If either is nil, same and differ are both
// false.
func differ(a, b *uint32) bool {
	return a != nil && b != nil && *a != *b
}

// decide tells a follower how to catch up: continue from its position, truncate its log and continue, or take a full
// sync. It refuses a follower that has seen a higher epoch. A follower is diverged if it has applied entries that the
// primary's history doesn't contain.
//
// Epoch and index alone don't identify an entry, because a primary whose disk lost written pages reuses indexes within
// its epoch. The last common entry is therefore also compared by checksum, if both nodes know the checksum.
func decide(primary sourceState, hello *atollpb.SinkHello) *atollpb.FollowDecision {
	decision := &atollpb.FollowDecision{Epoch: primary.epoch, LastIndex: primary.log.Last, Action: atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT}
	written := hello.GetWritten()
	if hello.GetEpoch() > primary.epoch {
		decision.Action = atollpb.FollowAction_FOLLOW_ACTION_REFUSE
		decision.Reason = fmt.Sprintf("the follower has seen epoch %d, but this node is at epoch %d", hello.GetEpoch(), primary.epoch)
		return decision
	}
	switch {
	case written.GetHistoryId() == "":
		decision.Reason = "the follower has no data"
		return decision
	case written.GetHistoryId() != primary.log.History:
		decision.Diverged = true
		decision.Reason = fmt.Sprintf("the follower's replication history id is %s, but the primary's is %s", written.GetHistoryId(), primary.log.History)
		return decision
	}
	end, known := group.Fork(logOf(hello), primary.log)
	if !known {
		decision.Diverged = true
		decision.Reason = fmt.Sprintf("the follower's epoch %d is not in the primary's log", written.GetEpoch())
		return decision
	}
	cut, why := cutOf(primary, hello, end)
	if why != "" {
		decision.Diverged = true
		decision.Reason = why
		return decision
	}
	next := written.GetIndex() + 1
	if cut != nil {
		next = *cut + 1
	}
	if next < primary.first {
		decision.Reason = fmt.Sprintf("the primary's log begins at entry %d, but the follower needs entry %d", primary.first, next)
		decision.Unproven = written.GetIndex() > primary.acked && !same(primary.written, hello.WrittenSum)
		return decision
	}
	decision.Action = atollpb.FollowAction_FOLLOW_ACTION_CONTINUE
	if cut != nil {
		decision.Action = atollpb.FollowAction_FOLLOW_ACTION_CUT
		decision.CutIndex = *cut
		decision.Reason = fmt.Sprintf("the logs differ after entry %d", *cut)
	}
	return decision
}

// cutOf returns the index after which the follower must truncate its log, or nil if no truncation is needed. end is the
// last index that the follower's and the primary's logs share, judging by their epochs. If truncating can't repair the
// follower, diverged gives the reason.
func cutOf(primary sourceState, hello *atollpb.SinkHello, end uint64) (cut *uint64, diverged string) {
	written := hello.GetWritten()
	applied := hello.GetAppliedIndex()
	beyond := written.GetIndex() > end
	switch {
	case !beyond && !differ(primary.written, hello.WrittenSum):
		return nil, ""
	case beyond && (applied > end || hello.GetWasPrimaryBeyond()):
		return nil, fmt.Sprintf("the follower has applied, or written as the primary, entries after entry %d, which is the last entry that it shares with the primary; its log ends in epoch %d", end, written.GetEpoch())
	case same(primary.applied, hello.AppliedSum): // The follower never applied the entries after this index.
		return &applied, ""
	case beyond && !differ(primary.applied, hello.AppliedSum): // A checksum is unknown, as when either node runs an earlier release.
		return &end, ""
	case beyond:
		return nil, fmt.Sprintf("entry %d, which the follower has applied, differs from the primary's", applied)
	}
	return nil, fmt.Sprintf("entry %d of epoch %d differs from the primary's", written.GetIndex(), written.GetEpoch())
}

// logOf returns the summary of a follower's log. A follower of an earlier release reports only its last epoch.
func logOf(h *atollpb.SinkHello) group.Log {
	at := h.GetWritten()
	l := group.Log{History: at.GetHistoryId(), Epochs: group.StartsOf(h.GetEpochs()), Last: at.GetIndex()}
	if len(l.Epochs) == 0 {
		l.Epochs = []group.EpochStart{{Epoch: at.GetEpoch(), Index: at.GetIndex()}}
	}
	return l
}

// knownLog extends a log's list of epochs with the older epochs that the group's metadata records. The metadata also has the start of the
// log's first epoch. After a full sync the log begins later than that, and would hide that a follower's previous epoch went on too long.
func knownLog(l group.Log, g *atollpb.Group) group.Log {
	if g.GetHistoryId() != l.History || len(l.Epochs) == 0 {
		return l
	}
	epochs := slices.Clone(l.Epochs)
	var before []group.EpochStart
	for _, start := range group.StartsOf(g.GetEpochs()) {
		switch {
		case start.Epoch < epochs[0].Epoch:
			before = append(before, start)
		case start.Epoch == epochs[0].Epoch:
			epochs[0].Index = min(epochs[0].Index, start.Index)
		}
	}
	l.Epochs = append(before, epochs...)
	return l
}
