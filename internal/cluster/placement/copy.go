package placement

import (
	"errors"
	"fmt"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// This file has a primary's decisions about its group's Copy. Each returns the Copy to commit, which the store accepts
// only if the present one is still c. The primary's view, and so its Admission, may be out of date.

// Sends returns the open move if the primary of a.Group in the given epoch is its source. Otherwise it returns nil.
func Sends(a Admission, epoch uint64) *atollpb.Move {
	if m := a.Placement.GetMove(); m != nil && serves(a.Placement, a.Group) && m.SourceEpoch == epoch {
		return m
	}
	return nil
}

// Seal returns the source's Copy once the move has stopped its commands. It fails unless the move is open and the group
// serves the namespace. A source that finds its own seal after a restart therefore gives the move up.
func Seal(a Admission, epoch, move uint64, c Copy) (Copy, error) {
	if m := Sends(a, epoch); m == nil || m.Id != move {
		return c, fmt.Errorf("move %d is not in progress for group %d in epoch %d", move, a.Group, epoch)
	}
	unsealed, _ := Unseal(a, c) // The previous attempt's seal may not have been cleared yet.
	if err := Check(a, unsealed); err != nil {
		return c, fmt.Errorf("group %d doesn't serve the namespace: %w", a.Group, err)
	}
	c.SealedBy, c.History = move, a.History
	return c, nil
}

// Unseal returns the Copy without its seal, if the view shows that the move which sealed it was aborted.
func Unseal(a Admission, c Copy) (next Copy, ok bool) {
	ended := c.History == a.History && c.SealedBy <= a.Revision && c.SealedBy != a.Placement.GetMove().GetId()
	if !ended || !errors.Is(Check(a, c), ErrSealed) {
		return c, false
	}
	c.SealedBy = 0
	return c, true
}

// Reseal returns the Copy with its seal, if the view shows that the namespace has moved away or been split, and a
// failover has lost the seal. Without it, metadata from before the move would make the group serve its stale copy.
func Reseal(a Admission, c Copy) (next Copy, ok bool) {
	next, ok = LeftBehind(a.Placement, a.History)[a.Group]
	if !ok || c.CheckWritable() != nil || c.Move != next.Move {
		return c, false
	}
	next.Origin = c.Origin
	return next, true
}

// Begin returns the Copy that replaces the target's older rows at the start of a move. A move begins only once, because
// a target that has completed its copy may have been made the owner without knowing it yet.
func Begin(a Admission, epoch, move uint64, c Copy) (Copy, error) {
	switch m := a.Placement.GetMove(); {
	case m == nil || m.Id != move || m.Target != a.Group || m.TargetEpoch != epoch:
		return c, fmt.Errorf("move %d is not in progress for group %d in epoch %d", move, a.Group, epoch)
	case c.History == a.History && c.lastMove() >= move:
		return c, errors.New("the transfer was interrupted, and has to start again")
	case c.History != a.History && c.IsComplete() && !Covers(StaleIn(a.Placement, a.Group), a.History, c):
		return c, fmt.Errorf("group %d has a copy from before the metadata was restored, which may be the newest: assign the namespace first (atoll ns assign)", a.Group)
	}
	return Copy{Phase: Incoming, Move: move, History: a.History, Origin: a.Origin}, nil
}

// Arrive returns the target's Copy once it has all rows. c is the result of Begin.
func Arrive(c Copy) Copy {
	c.Phase = Complete
	return c
}

// Drop returns the listing of the group's stale copy if it is due, or else nil. The primary then commits next, unless
// that equals c, and reports the listing as dropped. Drop leaves a copy that the listing doesn't cover.
//
// A group without any rows commits a Copy too. It keeps a delayed Begin of the aborted move from succeeding.
func Drop(a Admission, c Copy, nowMs int64, diskLow bool) (next Copy, due *atollpb.StaleCopy) {
	s := StaleIn(a.Placement, a.Group)
	if s == nil || serves(a.Placement, a.Group) || a.Placement.GetMove().GetTarget() == a.Group {
		return c, nil
	}
	if s.AwaitsStandby && !diskLow {
		return c, nil
	}
	// The grace period is for a copy that has been served, and not for the rows of an aborted attempt.
	if nowMs < s.DropAtMs && !diskLow && c.Phase == Complete && c.Move != s.Move {
		return c, nil
	}
	if Covers(s, a.History, c) || c.Phase == Dropped && c.History != a.History {
		return Copy{Phase: Dropped, Move: s.Move, History: a.History, Origin: c.Origin}, s
	}
	return c, s
}
