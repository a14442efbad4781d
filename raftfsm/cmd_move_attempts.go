package raftfsm

import (
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// MoveRef names one attempt of a requested move, so that the controller's command has no effect once the move has gone
// on.
type MoveRef struct {
	NamespaceID uint64
	Request     uint64 // MoveRequest.revision
	Attempts    uint32 // MoveRequest.attempts
}

// MoveRef returns the reference to the present state of the shard's move.
func (s Shard) MoveRef() MoveRef {
	r := s.Placement.GetRequest()
	return MoveRef{uint64(s.ID), r.GetRevision(), r.GetAttempts()}
}

// MoveRefOf returns the MoveRef of a namespace that has one shard.
func MoveRefOf(n *atollpb.Namespace) MoveRef { return RootShard(n).MoveRef() }

func (r *MoveRef) encodeOrDecode(f *fields) {
	f.u64(&r.NamespaceID)
	f.u64(&r.Request)
	enum(f, &r.Attempts)
}

// findMovingShard returns the shard, if its move is still queued or running with the same number of attempts.
func (r *MoveRef) findMovingShard(t *txn) (Shard, *Error) {
	s := t.Shard(placement.ShardID(r.NamespaceID))
	if !placement.Moving(s.Placement) || s.MoveRef() != *r {
		return s, refuse(CodeConflict, "move", "the move of namespace or shard %d has changed since this request was made", r.NamespaceID)
	}
	return s, nil
}

// OpenMove starts the next attempt of a queued move. The attempt's id is the command's revision.
type OpenMove struct{ MoveRef }

func (c *OpenMove) apply(t *txn) (Result, *Error) {
	s, refusal := c.findMovingShard(t)
	if refusal != nil {
		return Result{}, refusal
	}
	request := s.Placement.Request
	if refusal := t.checkMove(s, request); refusal != nil {
		return Result{}, refusal
	}
	next, err := placement.OpenAttempt(s.Placement, func(group uint32) uint64 { return t.Group(group).GetEpoch() }, t.revisionAndTime())
	if err != nil {
		return Result{}, cannotMove(s, err)
	}
	t.putPlacement(s, next)
	return t.result(), nil
}

// AbortMove is the controller's command to abort a running attempt or, if Final is set, to fail the move for good.
type AbortMove struct {
	MoveRef
	Final  bool
	Reason string
}

func (c *AbortMove) encodeOrDecode(f *fields) {
	c.MoveRef.encodeOrDecode(f)
	f.boolean(&c.Final)
	f.str(&c.Reason)
}

func (c *AbortMove) action() string {
	if c.Final {
		return "fail-move"
	}
	return "abort-move"
}

func (c *AbortMove) apply(t *txn) (Result, *Error) {
	s, refusal := c.findMovingShard(t)
	if refusal == nil {
		refusal = validateText("reason", c.Reason, MoveReasonBytesMax)
	}
	if refusal != nil {
		return Result{}, refusal
	}
	if c.Final {
		t.putPlacement(s, placement.End(s.Placement, placement.Failed, c.Reason, t.revisionAndTime()))
		return t.result(), nil
	}
	next, err := placement.Abort(s.Placement, s.Placement.Move.GetId(), c.Reason, t.revisionAndTime())
	if err != nil {
		return Result{}, cannotMove(s, err)
	}
	t.putPlacement(s, next)
	return t.result(), nil
}

// ChangeMove is a primary's command to switch or abort a move, or to record that its group has dropped a stale copy.
// Repeating it has no effect.
type ChangeMove struct {
	NodeID            string
	GroupID           uint32
	Epoch             uint64
	MetadataHistoryID string // The lineage id, which must be the current one.
	NamespaceID       uint64
	MoveID            uint64
	Change            atollpb.MoveChange
	Reason            string // of an abort
	PauseMs           int64  // of a switch: the time since the seal
	DropAtMs          int64  // of a switch: when the source may drop its copy, in Unix milliseconds
}

func (c *ChangeMove) encodeOrDecode(f *fields) {
	f.str(&c.NodeID)
	enum(f, &c.GroupID)
	f.u64(&c.Epoch)
	f.str(&c.MetadataHistoryID)
	f.u64(&c.NamespaceID)
	f.u64(&c.MoveID)
	enum(f, &c.Change)
	f.str(&c.Reason)
	f.i64(&c.PauseMs)
	f.i64(&c.DropAtMs)
}

func (c *ChangeMove) action() string {
	switch c.Change {
	case atollpb.MoveChange_MOVE_CHANGE_SWITCH:
		return "switch-move"
	case atollpb.MoveChange_MOVE_CHANGE_ABORT:
		return "abort-move"
	case atollpb.MoveChange_MOVE_CHANGE_FAIL:
		return "fail-move"
	default:
		return "drop-stale-copy"
	}
}

func (c *ChangeMove) apply(t *txn) (Result, *Error) {
	s, group := t.Shard(placement.ShardID(c.NamespaceID)), t.Group(c.GroupID)
	switch {
	case c.MetadataHistoryID != t.Cluster().GetMetadataHistoryId():
		return Result{}, refuse(CodePrecondition, "metadata_history_id", "move %d belongs to another metadata history", c.MoveID)
	case group == nil || group.Primary != c.NodeID || group.Epoch != c.Epoch:
		return Result{}, refuse(CodePrecondition, "epoch", "node %q is not the primary of group %d in epoch %d", c.NodeID, c.GroupID, c.Epoch)
	case s.Tenant == nil:
		return Result{}, refuse(CodeNotFound, "namespace", "namespace %d was not found", c.NamespaceID)
	}
	if refusal := validateText("reason", c.Reason, MoveReasonBytesMax); refusal != nil {
		return Result{}, refusal
	}
	fails := c.Change == atollpb.MoveChange_MOVE_CHANGE_FAIL && feature.Shards.EnabledAt(t.Format())
	aborts := fails || c.Change == atollpb.MoveChange_MOVE_CHANGE_ABORT
	if aborts && s.Placement.GetState() == placement.Pending {
		s = t.Shard(s.Parent)
	}
	p := s.Placement
	var next *atollpb.Placement
	var err error
	switch {
	case c.Change == atollpb.MoveChange_MOVE_CHANGE_SWITCH:
		next, err = placement.Switch(p, c.MoveID, placement.Caller{Group: c.GroupID, Epoch: c.Epoch}, c.DropAtMs, t.revisionAndTime())
		if err == nil && next != p {
			next.Request.PauseMs = c.PauseMs
			next = t.holdForStandbys(next, s.Owner())
		}
	case aborts:
		if m := p.GetMove(); m.GetId() == c.MoveID && (m == nil || !placement.Involves(p.Request, c.GroupID)) && c.GroupID != placement.Owner(p) {
			return Result{}, refuse(CodePrecondition, "group", "group %d is neither the source nor the target of move %d", c.GroupID, c.MoveID)
		}
		end := placement.Abort
		if fails {
			end = placement.Fail
		}
		next, err = end(p, c.MoveID, c.Reason, t.revisionAndTime())
	case c.Change == atollpb.MoveChange_MOVE_CHANGE_DROPPED:
		next = placement.Unlist(p, c.GroupID, c.MoveID)
	default:
		return Result{}, refuse(CodeInvalid, "change", "the kind of change, %d, is unknown", c.Change)
	}
	if err != nil {
		return Result{}, cannotMove(s, err)
	}
	t.putPlacement(s, next)
	return t.result(), nil
}
