package raftfsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ReshardingNamespaces iterates in id order over the namespaces whose reshard is in progress.
func (r reader) ReshardingNamespaces() iter.Seq[*atollpb.Namespace] {
	return all[*atollpb.Namespace](r, tableNamespaces, indexReshard)
}

// CheckReshard returns an error if the record of a namespace rules out a reshard to this number of shards.
func (r reader) CheckReshard(n *atollpb.Namespace, count int) *Error {
	active := ActiveShards(n)
	switch invalid := ValidateShardCount(count); {
	case !feature.Shards.EnabledAt(r.Format()):
		return upgradePending(feature.Shards.Format(), r.Format())
	case invalid != nil:
		return invalid
	case n.Id == r.Cluster().DefaultNamespaceId:
		return refuse(CodeForbidden, "namespace", "the default namespace can't be resharded: it stays in group %d", placement.FirstGroup)
	case placement.Resharding(n):
		return errResharding(n)
	case count <= len(active):
		return refuse(CodePrecondition, "shards", "shards is %d: it must be above the %d that namespace %q has; shards are never merged, but can be moved into one group", count, len(active), n.Name)
	}
	for _, s := range active {
		if placement.Moving(s.Placement) {
			return refuse(CodePrecondition, "namespace", "%v is moving to group %d: wait for that move, or cancel it", s, s.Placement.Request.Target)
		}
	}
	return nil
}

func errResharding(n *atollpb.Namespace) *Error {
	return refuse(CodePrecondition, "namespace", "namespace %q is being resharded to %d shards: wait for the reshard, or cancel it", n.Name, n.Reshard.To)
}

// RequestReshard raises the number of a namespace's shards. The metadata leader then requests the splits. The proposer
// checks the groups, and what only the data nodes know: disk space, imports and restores.
type RequestReshard struct {
	NamespaceID    uint64
	From           uint32   // the number of shards that the proposer has seen
	Groups         []uint32 // of each shard that the namespace ends with, in the order of placement.FirstSlots
	BytesPerSecond uint64   // as in RequestMoves, as is the next
	Force          bool
}

func (c *RequestReshard) encodeOrDecode(f *fields) {
	f.u64(&c.NamespaceID)
	enum(f, &c.From)
	list(f, &c.Groups, func(g *uint32) { enum(f, g) })
	f.u64(&c.BytesPerSecond)
	f.boolean(&c.Force)
}

func (c *RequestReshard) apply(t *txn) (Result, *Error) {
	n, refusal := t.activeNamespace(c.NamespaceID, 0)
	if refusal != nil {
		return Result{}, refusal
	}
	if refusal := cmp.Or(t.CheckReshard(n, len(c.Groups)), validateMoveRate(c.BytesPerSecond)); refusal != nil {
		return Result{}, refusal
	}
	active := placement.ActiveShards(n)
	if len(active) != int(c.From) || slices.ContainsFunc(c.Groups, func(g uint32) bool { return t.Group(g) == nil }) {
		return Result{}, refuse(CodeConflict, "shards", "the groups, or the shards of namespace %q, have changed since the reshard was planned: try again", n.Name)
	}
	n = clone(n)
	if n.Reshard != nil { // This dismisses a failed split.
		placement.EndReshard(n, placement.Cancelled, "", t.revisionAndTime())
	}
	n.Reshard = &atollpb.Reshard{
		Revision: t.index, From: c.From, To: uint32(len(c.Groups)), State: placement.Running, BytesPerSecond: c.BytesPerSecond, Force: c.Force,
		RequestedMs: t.timeMs, ChangedMs: t.timeMs, FirstSlots: placement.FirstSlots(active, len(c.Groups)), Groups: c.Groups,
	}
	if refusal := validateAllShares(n); refusal != nil {
		return Result{}, refusal
	}
	t.putNamespace(n)
	return Result{Revision: t.index, NamespaceID: n.Id}, nil
}

// RequestSplit is the controller's command to queue one split of a reshard. Its groups are checked when it is opened.
type RequestSplit struct {
	Parent   placement.ShardID
	Children []NewShard // those of placement.NextSplit
}

func (c *RequestSplit) encodeOrDecode(f *fields) {
	f.u64((*uint64)(&c.Parent))
	list(f, &c.Children, func(s *NewShard) { s.encodeOrDecode(f) })
}

func (c *RequestSplit) apply(t *txn) (Result, *Error) {
	s, refusal := t.activeShard(uint64(c.Parent), 0)
	refusal = cmp.Or(refusal, t.checkShardIDs(c.Children))
	if refusal != nil {
		return Result{}, refusal
	}
	reshard := s.Tenant.Reshard
	planned := placement.NextSplit(reshard, s.Slots)
	if planned == nil || !slices.EqualFunc(planned, c.Children, func(l placement.Location, child NewShard) bool { return l.Group == child.Group }) {
		return Result{}, refuse(CodeConflict, "shards", "no reshard needs this split of %v", s)
	}
	request := &atollpb.MoveRequest{BytesPerSecond: reshard.BytesPerSecond, Force: reshard.Force}
	for i, l := range planned {
		l.Shard = c.Children[i].ID
		request.Children = append(request.Children, l.Child())
	}
	next, err := placement.Request(s.Placement, request, t.revisionAndTime())
	if err != nil {
		return Result{}, cannotMove(s, err)
	}
	t.putPlacement(s, next)
	return t.result(), nil
}

// UpdateReshard changes the rate of a reshard's present and later splits or, if Cancel is set, withdraws a reshard that
// is running or has failed. The splits that are done stay.
type UpdateReshard struct {
	NamespaceID    uint64
	Cancel         bool
	BytesPerSecond uint64
}

func (c *UpdateReshard) encodeOrDecode(f *fields) {
	f.u64(&c.NamespaceID)
	f.boolean(&c.Cancel)
	f.u64(&c.BytesPerSecond)
}

func (c *UpdateReshard) action() string {
	if c.Cancel {
		return "cancel-reshard"
	}
	return "set-reshard-rate"
}

func (c *UpdateReshard) apply(t *txn) (Result, *Error) {
	n, refusal := t.activeNamespace(c.NamespaceID, 0)
	refusal = cmp.Or(refusal, validateMoveRate(c.BytesPerSecond))
	if refusal != nil {
		return Result{}, refusal
	}
	switch state := n.Reshard.GetState(); {
	case c.Cancel && state == placement.Cancelled:
	case c.Cancel && (state == placement.Running || state == placement.Failed):
		t.cancelReshard(n, n.Reshard.Error)
	case state != placement.Running:
		return Result{}, refuse(CodePrecondition, "namespace", "namespace %q is not being resharded", n.Name)
	default:
		for _, s := range ActiveShards(n) {
			if next, err := placement.SetRate(s.Placement, c.BytesPerSecond); err == nil { // The others have no split yet.
				t.putPlacement(s, next)
			}
		}
		n = clone(t.Namespace(n.Id))
		if n.Reshard.BytesPerSecond != c.BytesPerSecond {
			n.Reshard.BytesPerSecond = c.BytesPerSecond
			t.putNamespace(n)
		}
	}
	return Result{Revision: t.result().Revision, NamespaceID: n.Id}, nil
}

func (t *txn) cancelReshard(n *atollpb.Namespace, reason string) {
	n = clone(n)
	placement.EndReshard(n, placement.Cancelled, reason, t.revisionAndTime())
	t.putNamespace(n)
}
