package placement

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// This file has the transitions of a Placement. Each takes a record that may be nil, leaves it unchanged, and returns
// the next one. A transition that has been made already returns its argument, so that callers can retry.

const (
	// AttemptsMax is the number of aborted attempts after which a requested move fails.
	AttemptsMax = 8
	// PastMax is the number of past owners that a Placement remembers.
	PastMax = 16
)

// The states of a request.
const (
	Queued    = atollpb.MoveState_MOVE_STATE_QUEUED
	Running   = atollpb.MoveState_MOVE_STATE_RUNNING
	Done      = atollpb.MoveState_MOVE_STATE_DONE
	Failed    = atollpb.MoveState_MOVE_STATE_FAILED
	Cancelled = atollpb.MoveState_MOVE_STATE_CANCELLED
)

// ErrNotReady marks the refusals of CheckGroups that may end without an operator's action.
var ErrNotReady = errors.New("not ready")

// Moment identifies the metadata change that makes a transition.
type Moment struct {
	Revision uint64
	TimeMs   int64 // Unix milliseconds
}

// Caller is a primary that asks for a transition.
type Caller struct {
	Group uint32
	Epoch uint64
}

// Moving reports whether a move of the namespace is queued or running.
func Moving(p *atollpb.Placement) bool {
	state := p.GetRequest().GetState()
	return state == Queued || state == Running
}

// CheckGroups returns an error if a namespace can't move from source to target at present. force accepts a target with
// fewer in-sync members than the source's min_insync.
func CheckGroups(source, target *atollpb.Group, force bool) error {
	if target.Draining {
		return fmt.Errorf("group %d is being evacuated", target.Id)
	}
	for _, g := range []*atollpb.Group{source, target} {
		if g.Record == nil {
			return fmt.Errorf("group %d is %w: no primary has registered in it", g.Id, ErrNotReady)
		}
	}
	if has, needs := len(target.Record.InSync), int(source.Record.MinInsync); has < needs && !force {
		return fmt.Errorf("group %d is %w: its in-sync set has size %d, and group %d has min_insync %d (add nodes, or use --force)",
			target.Id, ErrNotReady, has, source.Id, needs)
	}
	return nil
}

// Request queues a move. It takes the target or children, rate, force flag and reason from r.
func Request(p *atollpb.Placement, r *atollpb.MoveRequest, at Moment) (*atollpb.Placement, error) {
	switch {
	case p.GetState() != Active:
		return nil, ErrInactive
	case Splitting(p):
		return nil, errors.New("it is being split: wait for the reshard, or cancel it")
	case Moving(p):
		return nil, fmt.Errorf("it is already moving from group %d to group %d: wait for that move, or cancel it", Owner(p), p.Request.Target)
	case r.Target == Owner(p):
		return nil, fmt.Errorf("it is already in group %d", r.Target)
	}
	next := clone(p)
	next.Request = &atollpb.MoveRequest{
		Revision: at.Revision, Source: Owner(p), Target: r.Target, State: Queued, BytesPerSecond: r.BytesPerSecond,
		Force: r.Force, Reason: r.Reason, RequestedMs: at.TimeMs, ChangedMs: at.TimeMs, Children: r.Children,
	}
	return next, nil
}

// SetRate changes the bound on the rate of a queued or running move. The open attempt continues.
func SetRate(p *atollpb.Placement, bytesPerSecond uint64) (*atollpb.Placement, error) {
	if !Moving(p) {
		return nil, errNotMoving(p)
	}
	next := clone(p)
	next.Request.BytesPerSecond = bytesPerSecond
	return next, nil
}

func errNotMoving(p *atollpb.Placement) error {
	return fmt.Errorf("it is in group %d, and is not moving", Owner(p))
}

// Open starts the next attempt of a queued move, between the groups' present epochs. A stale copy in the target stays
// listed, and the listing doesn't cover the rows that the attempt writes.
func Open(p *atollpb.Placement, sourceEpoch, targetEpoch uint64, at Moment) (*atollpb.Placement, error) {
	if p.GetRequest().GetState() != Queued {
		return nil, errors.New("no move is queued")
	}
	if AwaitsStandby(p) {
		return nil, errAwaitsStandby
	}
	next := clone(p)
	overrideHold(next, p.Request.Target)
	next.Move = &atollpb.Move{Id: at.Revision, Target: p.Request.Target, SourceEpoch: sourceEpoch, TargetEpoch: targetEpoch, BegunMs: at.TimeMs}
	next.Request.Attempts++
	setState(next, Running, at)
	return next, nil
}

// Switch makes the target of a move the owner, at the request of the target's primary. It retires the parent of a
// split at the request of the source's primary, which has collected all arrivals. The source may drop its copy at dropAtMs.
func Switch(p *atollpb.Placement, move uint64, by Caller, dropAtMs int64, at Moment) (*atollpb.Placement, error) {
	m := p.GetMove()
	asks := Caller{m.GetTarget(), m.GetTargetEpoch()}
	if Splitting(p) {
		asks = Caller{Owner(p), m.GetSourceEpoch()}
	}
	switch {
	case switched(p, move):
		return p, nil
	case m == nil || m.Id != move:
		return nil, fmt.Errorf("move %d is not in progress", move)
	case p.State != Active:
		return nil, ErrInactive
	case by != asks:
		return nil, fmt.Errorf("only the primary of group %d in epoch %d may complete move %d", asks.Group, asks.Epoch, move)
	}
	next := clone(p)
	list(next, &atollpb.StaleCopy{Group: Owner(p), Move: m.Id, DropAtMs: dropAtMs})
	if Splitting(p) {
		next.State, next.RetiredBy, next.RetiredMs = Retired, m.Id, at.TimeMs
	} else {
		place(next, m.Target, m.Id, at)
	}
	next.Move, next.Request.Error = nil, ""
	setState(next, Done, at)
	return next, nil
}

func switched(p *atollpb.Placement, move uint64) bool {
	return move != 0 && (p.GetPlacedBy() == move || p.GetRetiredBy() == move)
}

// Abort ends one attempt, and leaves the namespace with its owner. The move is queued again unless it has had
// AttemptsMax attempts. Abort fails if the attempt is the one that brought the namespace to its owner.
func Abort(p *atollpb.Placement, move uint64, reason string, at Moment) (*atollpb.Placement, error) {
	switch {
	case switched(p, move):
		return nil, fmt.Errorf("move %d has already switched the namespace to its new group", move)
	case p.GetMove() == nil || p.Move.Id != move:
		return p, nil
	case p.Request.GetAttempts() >= AttemptsMax:
		return End(p, Failed, reason, at), nil
	}
	return End(p, Queued, reason, at), nil
}

// Fail is like Abort, but no further attempt follows.
func Fail(p *atollpb.Placement, move uint64, reason string, at Moment) (*atollpb.Placement, error) {
	next, err := Abort(p, move, reason, at)
	if err != nil || next == p {
		return next, err
	}
	return End(next, Failed, reason, at), nil
}

// NewEpoch aborts the open move if the group is its source or a target. It must be part of the change that begins the
// epoch: the deposed primary may still seal its copy, or call it complete, while its successor has other rows.
func NewEpoch(p *atollpb.Placement, group uint32, at Moment) *atollpb.Placement {
	if p.GetMove() == nil || !Involves(p.Request, group) {
		return p
	}
	next, _ := Abort(p, p.Move.Id, fmt.Sprintf("group %d began a new epoch", group), at) // an open move can always be aborted
	return next
}

// End aborts the open attempt, if any, and gives a queued or running move the state Queued, Failed or Cancelled.
func End(p *atollpb.Placement, state atollpb.MoveState, reason string, at Moment) *atollpb.Placement {
	if !Moving(p) {
		return p
	}
	next := clone(p)
	if m := p.Move; m != nil && !Splitting(p) {
		// If the attempt hasn't replaced an older copy in the target yet, that copy keeps its grace period.
		older := StaleIn(p, m.Target)
		list(next, &atollpb.StaleCopy{Group: m.Target, Move: m.Id, DropAtMs: max(at.TimeMs, older.GetDropAtMs()), AnyHistory: older.GetAnyHistory()})
	}
	next.Move, next.Request.Error = nil, reason
	setState(next, state, at)
	return next
}

// Cancel withdraws a move that is queued, running or has failed.
func Cancel(p *atollpb.Placement, at Moment) (*atollpb.Placement, error) {
	switch p.GetRequest().GetState() {
	case Queued, Running:
		return End(p, Cancelled, "", at), nil
	case Failed:
		next := clone(p)
		setState(next, Cancelled, at)
		return next, nil
	case Cancelled:
		return p, nil
	default:
		return nil, errNotMoving(p)
	}
}

// Unlist removes a group's stale copy from the record, if the copy is listed under this move. A late report of an
// earlier drop therefore can't hide a newer stale copy.
func Unlist(p *atollpb.Placement, group uint32, move uint64) *atollpb.Placement {
	if s := StaleIn(p, group); s == nil || s.Move != move {
		return p
	}
	next := clone(p)
	overrideHold(next, group)
	unlist(next, group)
	return next
}

// StaleIn returns the stale copy that p lists for a group, or nil.
func StaleIn(p *atollpb.Placement, group uint32) *atollpb.StaleCopy {
	for _, s := range p.GetStale() {
		if s.Group == group {
			return s
		}
	}
	return nil
}

func clone(p *atollpb.Placement) *atollpb.Placement {
	if p == nil {
		return &atollpb.Placement{}
	}
	return proto.CloneOf(p)
}

func setState(p *atollpb.Placement, state atollpb.MoveState, at Moment) {
	p.Request.State, p.Request.ChangedMs = state, at.TimeMs
}

// place changes the owner, whose copy is then no longer stale, and remembers the previous one.
func place(p *atollpb.Placement, owner uint32, placedBy uint64, at Moment) {
	p.Past = append(p.Past, &atollpb.PastOwner{Group: Owner(p), PlacedBy: p.PlacedBy, UntilMs: at.TimeMs})
	p.Past = p.Past[max(len(p.Past)-PastMax, 0):]
	p.Owner, p.PlacedBy, p.Assignment = owner, placedBy, nil
	unlist(p, owner)
}

func list(p *atollpb.Placement, s *atollpb.StaleCopy) {
	unlist(p, s.Group)
	p.Stale = append(p.Stale, s)
	slices.SortFunc(p.Stale, func(a, b *atollpb.StaleCopy) int { return cmp.Compare(a.Group, b.Group) })
}

func unlist(p *atollpb.Placement, group uint32) {
	p.Stale = slices.DeleteFunc(p.Stale, func(s *atollpb.StaleCopy) bool { return s.Group == group })
}
