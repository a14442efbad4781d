package replication

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// sourceState is what a source's decision rests on.
type sourceState struct {
	log   group.Log
	epoch uint64
	first uint64 // oldest entry that the log holds
	// The checksums of the source's entries of the follower's last written and last shown index; nil: not known.
	written, applied *uint32
	acked            uint64 // the last entry that the follower has taken from this process
}

// same compares the checksums that two logs have for an entry.
func same(a, b *uint32) bool { return a != nil && b != nil && *a == *b }

// differ is not the contrary of same: without one of the two checksums neither is known.
func differ(a, b *uint32) bool {
	return a != nil && b != nil && *a != *b
}

// decide answers a follower's position: the log continues it, or continues what remains after a cut, or it
// takes a snapshot. A follower is diverged if it has shown entries that this history doesn't contain. A disk that has lost written pages makes two
// logs differ within an epoch, so the last common entry is compared by its checksum too, wherever both nodes know that.
func decide(s sourceState, h *atollpb.SinkHello) *atollpb.FollowDecision {
	d := &atollpb.FollowDecision{Epoch: s.epoch, LastIndex: s.log.Last, Action: atollpb.FollowAction_FOLLOW_ACTION_SNAPSHOT}
	at := h.GetWritten()
	if h.GetEpoch() > s.epoch {
		d.Action = atollpb.FollowAction_FOLLOW_ACTION_REFUSE
		d.Reason = fmt.Sprintf("the follower has seen epoch %d, this node holds %d", h.GetEpoch(), s.epoch)
		return d
	}
	switch {
	case at.GetHistoryId() == "":
		d.Reason = "the follower is empty"
		return d
	case at.GetHistoryId() != s.log.History:
		d.Diverged = true
		d.Reason = fmt.Sprintf("the follower's history %s is not %s", at.GetHistoryId(), s.log.History)
		return d
	}
	end, known := group.Fork(logOf(h), s.log)
	if !known {
		d.Diverged = true
		d.Reason = fmt.Sprintf("the follower's epoch %d is not known here", at.GetEpoch())
		return d
	}
	cut, why := cutOf(s, h, end)
	if why != "" {
		d.Diverged, d.Reason = true, why
		return d
	}
	next := at.GetIndex() + 1
	if cut != nil {
		next = *cut + 1
	}
	if next < s.first {
		d.Reason = fmt.Sprintf("the log begins at %d, the follower needs %d", s.first, next)
		d.Unproven = at.GetIndex() > s.acked && !same(s.written, h.WrittenSum)
		return d
	}
	d.Action = atollpb.FollowAction_FOLLOW_ACTION_CONTINUE
	if cut != nil {
		d.Action, d.CutIndex = atollpb.FollowAction_FOLLOW_ACTION_CUT, *cut
		d.Reason = fmt.Sprintf("this log has not the same entries after %d", *cut)
	}
	return d
}

// cutOf returns where the follower has to cut its log, which is this one up to end by their epochs; nil: nowhere. Why a cut isn't enough is said in diverged.
func cutOf(s sourceState, h *atollpb.SinkHello, end uint64) (cut *uint64, diverged string) {
	at, applied := h.GetWritten(), h.GetAppliedIndex()
	beyond := at.GetIndex() > end
	switch {
	case !beyond && !differ(s.written, h.WrittenSum):
		return nil, ""
	case beyond && (applied > end || h.GetWasPrimaryBeyond()):
		return nil, fmt.Sprintf("the follower shows entries beyond %d, where its epoch %d ended", end, at.GetEpoch())
	case same(s.applied, h.AppliedSum): // what follows was never shown
		return &applied, ""
	case beyond && !differ(s.applied, h.AppliedSum): // an earlier version's follower, or source, doesn't know
		return &end, ""
	case beyond:
		return nil, fmt.Sprintf("entry %d, which the follower shows, is another one here", applied)
	}
	return nil, fmt.Sprintf("entry %d of epoch %d is another one here", at.GetIndex(), at.GetEpoch())
}

// logOf returns the log of a follower. An earlier version's tells its last epoch alone.
func logOf(h *atollpb.SinkHello) group.Log {
	at := h.GetWritten()
	l := group.Log{History: at.GetHistoryId(), Epochs: group.StartsOf(h.GetEpochs()), Last: at.GetIndex()}
	if len(l.Epochs) == 0 {
		l.Epochs = []group.EpochStart{{Epoch: at.GetEpoch(), Index: at.GetIndex()}}
	}
	return l
}

// knownLog adds to what a log tells of its epochs what the group's record has of those before.
func knownLog(l group.Log, g *atollpb.Group) group.Log {
	if g.GetHistoryId() != l.History || len(l.Epochs) == 0 {
		return l
	}
	before := group.StartsOf(g.GetEpochs())
	before = slices.DeleteFunc(before, func(e group.EpochStart) bool { return e.Epoch >= l.Epochs[0].Epoch })
	l.Epochs = append(before, l.Epochs...)
	return l
}
