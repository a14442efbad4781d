package usagereport

import (
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// Shard is the activity of one shard of a sharded namespace. Any goroutine may call its methods.
type Shard struct {
	commands, nanos atomic.Uint64 // Since the namespace was last measured.
	limited         atomic.Bool
	limitedMS       int64 // Only the Reporter accesses this field.
}

// CountWork counts commands, and their total execution time.
func (s *Shard) CountWork(commands int, took time.Duration) {
	s.commands.Add(uint64(commands))
	s.nanos.Add(uint64(max(took, 0)))
}

// NoteLimited records that a write was refused at the shard's share of a limit.
func (s *Shard) NoteLimited() { s.limited.Store(true) }

// WasLimited reports whether the reports name a time at which the shard refused a write. Only Node.AfterReport may call it.
func (s *Shard) WasLimited() bool { return s.limitedMS != 0 }

// sizes returns the size of a namespace's data in this node's group and, if it is sharded, that of each shard. The stale and incoming
// copies of moves and splits don't count. ns may be nil.
func (r *Reporter) sizes(ns *tenant.Namespace, data *store.Store) (keys, bytes uint64, shards []*atollpb.ShardUse) {
	if ns == nil {
		return 0, 0, nil
	}
	for _, s := range ns.ActiveShards() {
		if r.GroupID != nil && s.Owner() != r.GroupID() {
			continue
		}
		if ns.Sharded() && errors.Is(placement.Check(placement.Admission{Group: s.Owner(), Placement: s.Placement}, data.CopyState(uint64(s.ID))), placement.ErrNotArrived) {
			continue
		}
		size := data.Usage(uint64(s.ID))
		if keys, bytes = keys+atLeast0(size.Keys), bytes+atLeast0(size.Bytes); ns.Sharded() {
			shards = append(shards, &atollpb.ShardUse{ShardId: uint64(s.ID), Keys: atLeast0(size.Keys), Bytes: atLeast0(size.Bytes)})
		}
	}
	return keys, bytes, shards
}

// measureShards sets the load of the shards in use.
func (n *Namespace) measureShards(use *atollpb.NamespaceUse, elapsed time.Duration, now time.Time) {
	for _, u := range use.Shards {
		s := n.Shard(placement.ShardID(u.ShardId))
		if s.limited.Swap(false) {
			s.limitedMS = now.UnixMilli()
		}
		u.CommandsPerSecond, u.ExecutionNsPerSecond, u.LimitedMs = perSecond(s.commands.Swap(0), elapsed), perSecond(s.nanos.Swap(0), elapsed), s.limitedMS
	}
}

func sameShards(a, b *atollpb.NamespaceUse) bool {
	return slices.EqualFunc(a.Shards, b.Shards, func(x, y *atollpb.ShardUse) bool { return proto.Equal(x, y) })
}

// reportUnshardable sets the number of recent requests that shards would refuse, and its window.
func (n *Namespace) reportUnshardable(use *atollpb.NamespaceUse) {
	use.UnshardableRequests = n.Unshardable.Total(&n.Queue.Clock)
	use.UnshardableWindowMs = atLeast0(n.Queue.Clock.Window().Milliseconds())
}

// epoch returns the epoch of the node's group.
func (r *Reporter) epoch(v *tenant.View) uint64 {
	if r.GroupID == nil {
		return 0
	}
	return v.Group(r.GroupID()).GetEpoch()
}
