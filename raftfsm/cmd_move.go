package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Moves and assignments apply to shards. The fields of their commands that are named after a namespace's id hold a
// shard's id, which is the same number unless the namespace is sharded.

// The limits of the commands about moves.
const (
	MovesMax           = 1024 // shards in one command
	MoveReasonBytesMax = 256
	// MoveRateMin is the lowest bound on a move's rate, in bytes per second. A slower copy would look stalled.
	MoveRateMin = 64 << 10
)

// MoveReason makes any text acceptable as the reason in a command, so that an abort isn't refused for its wording.
func MoveReason(text string) string {
	text = strings.ToValidUTF8(text[:min(len(text), MoveReasonBytesMax)], "")
	return strings.Map(func(r rune) rune {
		if validateText("reason", string(r), MoveReasonBytesMax) != nil {
			return ' '
		}
		return r
	}, text)
}

// ShardsByMoveState iterates over the shards whose latest move has the given state, oldest request first.
func (r reader) ShardsByMoveState(state atollpb.MoveState) iter.Seq[Shard] {
	return func(yield func(Shard) bool) {
		// The index returns a namespace once for each of these shards, in the order of their keys.
		remaining := map[uint64][]Shard{}
		for n := range tables.WithPrefix[*atollpb.Namespace](r.db, tableNamespaces, indexMove, string([]byte{byte(state)})) {
			shards := remaining[n.Id]
			if shards == nil {
				shards = slices.DeleteFunc(AllShards(n), func(s Shard) bool { return moveKey(s.Shard) == "" || s.Placement.Request.State != state })
				slices.SortFunc(shards, func(a, b Shard) int { return strings.Compare(moveKey(a.Shard), moveKey(b.Shard)) })
			}
			if len(shards) > 1 {
				remaining[n.Id] = shards[1:]
			}
			if !yield(shards[0]) {
				return
			}
		}
	}
}

// MovingShards iterates over the shards with a running move, and then over those with a queued one.
func (r reader) MovingShards() iter.Seq[Shard] {
	return func(yield func(Shard) bool) {
		for _, state := range []atollpb.MoveState{placement.Running, placement.Queued} {
			for s := range r.ShardsByMoveState(state) {
				if !yield(s) {
					return
				}
			}
		}
	}
}

// moveKey is a shard's key in indexMove.
func moveKey(s placement.Shard) string {
	r := s.Placement.GetRequest()
	if r == nil || !s.IsActive() {
		return ""
	}
	return string([]byte{byte(r.State)}) + idKey(r.Revision) + idKey(uint64(s.ID))
}

func (t *txn) revisionAndTime() placement.Moment {
	return placement.Moment{Revision: t.index, TimeMs: t.timeMs}
}

// abortMovesOf aborts the open moves from and to a group that begins a new epoch.
func (t *txn) abortMovesOf(group uint32) {
	for _, s := range slices.Collect(t.ShardsByMoveState(placement.Running)) {
		s = t.Shard(s.ID) // A split that fails cancels the other splits of its reshard.
		t.putPlacement(s, placement.NewEpoch(s.Placement, group, t.revisionAndTime()))
	}
}

// cancelMove cancels a namespace's reshard and its shards' queued or running moves, and returns the namespace's new record.
func (t *txn) cancelMove(n *atollpb.Namespace, reason string) *atollpb.Namespace {
	if placement.Resharding(n) {
		t.cancelReshard(n, reason)
	}
	for _, s := range ActiveShards(t.Namespace(n.Id)) {
		t.putPlacement(s, placement.End(s.Placement, placement.Cancelled, reason, t.revisionAndTime()))
	}
	return t.Namespace(n.Id)
}

// cancelAllMoves cancels every reshard, and every queued or running move.
func (t *txn) cancelAllMoves(reason string) {
	for _, n := range slices.Collect(t.ReshardingNamespaces()) {
		t.cancelReshard(n, reason)
	}
	for _, s := range slices.Collect(t.MovingShards()) {
		t.cancelMove(t.Namespace(s.Namespace), reason)
	}
}

// MoveOrder names a shard and the group to which it should move.
type MoveOrder struct {
	NamespaceID uint64
	Target      uint32
	Reason      string // why the move was planned; may be empty
}

// RequestMoves queues moves, which the metadata leader then runs a few at a time. If one of them is refused, none is
// queued. The proposer checks what only the data nodes know: disk space, and restores in progress.
type RequestMoves struct {
	Moves          []MoveOrder // at most MovesMax
	BytesPerSecond uint64      // the bound on each copy's rate; 0: the source node's default
	Force          bool        // accept targets with fewer in-sync members than the source's min_insync
	Drain          uint32      // a group to mark as draining in the same change, or 0
	// Since version 2. Unless it is 0, the command is refused with CodeConflict if another move was requested after this
	// revision. Two plans that don't know of each other would correct the same imbalance twice.
	PlannedAt uint64
}

// PlannedAtForCommand returns the value of RequestMoves.PlannedAt for a plan that was made from this state. It is 0 while the
// command has no such field.
func (s *State) PlannedAtForCommand() uint64 {
	if !feature.MovePlannedAt.EnabledAt(s.Format()) {
		return 0
	}
	return s.Revision()
}

func (c *RequestMoves) encodeOrDecode(f *fields) {
	list(f, &c.Moves, func(m *MoveOrder) {
		f.u64(&m.NamespaceID)
		enum(f, &m.Target)
		f.str(&m.Reason)
	})
	f.u64(&c.BytesPerSecond)
	f.boolean(&c.Force)
	enum(f, &c.Drain)
	if f.version >= 2 {
		f.u64(&c.PlannedAt)
	}
}

// checkPlanIsCurrent enforces PlannedAt.
func (c *RequestMoves) checkPlanIsCurrent(t *txn) *Error {
	if c.PlannedAt == 0 || len(c.Moves) == 0 {
		return nil
	}
	for _, state := range []atollpb.MoveState{placement.Queued, placement.Running, placement.Done} {
		for s := range t.ShardsByMoveState(state) {
			if s.Placement.Request.Revision > c.PlannedAt {
				return refuse(CodeConflict, "moves", "a move of %v was requested while this plan was being made: nothing was queued, so try again", s)
			}
		}
	}
	return nil
}

func (c *RequestMoves) apply(t *txn) (Result, *Error) {
	if len(c.Moves) > MovesMax {
		return Result{}, refuse(CodeInvalid, "moves", "moves has %d elements: the maximum is %d", len(c.Moves), MovesMax)
	}
	if refusal := validateMoveRate(c.BytesPerSecond); refusal != nil {
		return Result{}, refusal
	}
	if refusal := c.checkPlanIsCurrent(t); refusal != nil {
		return Result{}, refusal
	}
	if c.Drain != 0 {
		if _, err := (&ConfigureGroup{GroupID: c.Drain, Draining: On}).apply(t); err != nil {
			return Result{}, err
		}
	}
	for _, m := range c.Moves {
		if err := c.queueMove(t, m); err != nil {
			return Result{}, err
		}
	}
	result := t.result()
	if len(c.Moves) == 1 {
		result.NamespaceID = t.Shard(placement.ShardID(c.Moves[0].NamespaceID)).Namespace
	}
	return result, nil
}

func (c *RequestMoves) queueMove(t *txn, m MoveOrder) *Error {
	s, refusal := t.activeShard(m.NamespaceID, 0)
	refusal = cmp.Or(refusal, validateText("reason", m.Reason, MoveReasonBytesMax))
	if refusal != nil {
		return refusal
	}
	if s.Namespace == t.Cluster().DefaultNamespaceId {
		return refuse(CodeForbidden, "namespace", "the default namespace can't be moved: it stays in group %d", placement.FirstGroup)
	}
	if placement.Resharding(s.Tenant) {
		return errResharding(s.Tenant)
	}
	request := &atollpb.MoveRequest{Target: m.Target, BytesPerSecond: c.BytesPerSecond, Force: c.Force, Reason: m.Reason}
	next, err := placement.Request(s.Placement, request, t.revisionAndTime())
	if err != nil {
		return cannotMove(s, err)
	}
	if refusal := t.checkMove(s, request); refusal != nil {
		return refusal
	}
	t.putPlacement(s, next)
	return nil
}

// CheckShardMove returns an error if the records of the groups rule out a move at present. It is checked both when the move
// is requested and when an attempt is opened. The error wraps placement.ErrNotReady if it may go away by itself.
func (r reader) CheckShardMove(s Shard, request *atollpb.MoveRequest) error {
	for _, id := range placement.Targets(request) {
		source, target := r.Group(s.Owner()), r.Group(id)
		switch {
		case source == nil:
			return errors.New("the group that owns it was not found")
		case target == nil:
			return fmt.Errorf("group %d was not found", id)
		case !MatchesSelector(s.Tenant, target):
			return fmt.Errorf("group %d lacks the labels that the namespace's group selector requires (see atoll ns update --group-selector)", target.Id)
		}
		if err := placement.CheckGroups(source, target, request.Force); err != nil {
			return err
		}
	}
	return nil
}

// checkMove returns the error of CheckShardMove as a refusal.
func (t *txn) checkMove(s Shard, r *atollpb.MoveRequest) *Error {
	err, code := t.CheckShardMove(s, r), CodePrecondition
	if err == nil {
		return nil
	}
	if t.Group(r.Target) == nil {
		code = CodeNotFound
	}
	return refuse(code, "to", "%v stays in group %d: %v", s, s.Owner(), err)
}

func cannotMove(s Shard, err error) *Error {
	return refuse(CodePrecondition, "namespace", "%v: %v", s, err)
}

func validateMoveRate(bytesPerSecond uint64) *Error {
	if bytesPerSecond != 0 && bytesPerSecond < MoveRateMin {
		return refuse(CodeInvalid, "bytes_per_second", "bytes_per_second is %d: it must be at least %d, or 0 for the default", bytesPerSecond, MoveRateMin)
	}
	return nil
}

// SetMoveRate changes the bound on the rate of a queued or running move.
type SetMoveRate struct {
	NamespaceID    uint64
	BytesPerSecond uint64 // 0: the source node's default
}

func (c *SetMoveRate) encodeOrDecode(f *fields) {
	f.u64(&c.NamespaceID)
	f.u64(&c.BytesPerSecond)
}

func (c *SetMoveRate) apply(t *txn) (Result, *Error) {
	s, refusal := t.activeShard(c.NamespaceID, 0)
	refusal = cmp.Or(refusal, validateMoveRate(c.BytesPerSecond))
	if refusal != nil {
		return Result{}, refusal
	}
	next, err := placement.SetRate(s.Placement, c.BytesPerSecond)
	if err != nil {
		return Result{}, cannotMove(s, err)
	}
	t.putPlacement(s, next)
	result := t.result()
	result.NamespaceID = s.Namespace
	return result, nil
}

// CancelMoves withdraws queued, running or failed moves. It is refused if one of the shards has no such move, which
// includes a move that has just been switched.
type CancelMoves struct {
	NamespaceIDs []uint64 // at most MovesMax
}

func (c *CancelMoves) encodeOrDecode(f *fields) { list(f, &c.NamespaceIDs, f.u64) }

func (c *CancelMoves) apply(t *txn) (Result, *Error) {
	if len(c.NamespaceIDs) > MovesMax {
		return Result{}, refuse(CodeInvalid, "namespaces", "namespaces has %d elements: the maximum is %d", len(c.NamespaceIDs), MovesMax)
	}
	for _, id := range c.NamespaceIDs {
		s, refusal := t.activeShard(id, 0)
		if refusal != nil {
			return Result{}, refusal
		}
		next, err := placement.Cancel(s.Placement, t.revisionAndTime())
		if err != nil {
			return Result{}, cannotMove(s, err)
		}
		t.putPlacement(s, next)
	}
	return t.result(), nil
}

// AssignNamespace names the group whose copy of a namespace counts, after the metadata and the groups' data have come
// to disagree. The proposer must have checked with the data nodes that no other group serves the namespace.
type AssignNamespace struct {
	ID               uint64
	ExpectedRevision uint64 // compare-and-set on the namespace's revision; 0 skips the check
	// Group becomes the owner. It is 0 if the owner serves the namespace, and only other copies are to be discarded.
	Group      uint32
	BeginEmpty bool     // accept that Group has no complete copy
	Discard    []uint32 // the groups whose copies are listed as stale
	DropAtMs   int64    // when those may be dropped, in Unix milliseconds
	// Since version 2, for metadata from before a split.
	Children       []placement.Location // the orphans that replace the shard, in the order of their slots
	DiscardOrphans []placement.Location // further copies to list as stale, of any of the namespace's shards
}

func (c *AssignNamespace) encodeOrDecode(f *fields) {
	f.u64(&c.ID)
	f.u64(&c.ExpectedRevision)
	enum(f, &c.Group)
	f.boolean(&c.BeginEmpty)
	list(f, &c.Discard, func(g *uint32) { enum(f, g) })
	f.i64(&c.DropAtMs)
	if f.version >= 2 {
		locations(f, &c.Children)
		locations(f, &c.DiscardOrphans)
	}
}

func (c *AssignNamespace) apply(t *txn) (Result, *Error) {
	s, refusal := t.activeShard(c.ID, c.ExpectedRevision)
	if refusal != nil {
		return Result{}, refusal
	}
	next := s.Placement
	switch {
	case c.Group == 0:
	case t.Group(c.Group) == nil:
		return Result{}, refuse(CodeNotFound, "to", "group %d was not found", c.Group)
	case s.Namespace == t.Cluster().DefaultNamespaceId && c.Group != placement.FirstGroup:
		return Result{}, refuse(CodeForbidden, "to", "the default namespace can't leave group %d", placement.FirstGroup)
	default:
		next = placement.Assign(next, c.Group, c.BeginEmpty, t.revisionAndTime())
		// The previous owner may still come back with its copy, which it reports only if it is remembered.
		if t.RestoredFromBackups() && AwaitsData(t.Group(s.Owner())) && next.Restored == nil {
			next.Restored = placement.AfterRestore(next)
		}
	}
	if known := slices.DeleteFunc(slices.Clone(c.Discard), func(g uint32) bool { return t.Group(g) == nil }); len(known) > 0 {
		next = placement.Discard(next, known, c.DropAtMs, t.revisionAndTime())
	}
	t.putPlacement(s, next)
	if refusal := c.assignOrphans(t, t.Shard(s.ID)); refusal != nil {
		return Result{}, refusal
	}
	result := t.result()
	result.NamespaceID = s.Namespace
	return result, nil
}
