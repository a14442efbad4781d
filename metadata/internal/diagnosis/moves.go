package diagnosis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (f *finder) checkMoves() {
	f.checkCopiesDroppedEarly()
	for s := range f.State.ShardsByMoveState(placement.Failed) {
		switch r := s.Placement.Request; {
		case s.Tenant.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE:
		case placement.IsSplit(r):
			f.addProblem(trouble.ReshardFailed, shardSubject(s), "has not been split: "+r.Error,
				fmt.Sprintf("fix the cause and run atoll ns reshard %s --shards %d again, or dismiss the reshard with --cancel", s.Tenant.Name, s.Tenant.Reshard.GetTo()))
		default:
			f.addProblem(trouble.MoveFailed, shardSubject(s), fmt.Sprintf("has not moved to group %d: %s", r.Target, r.Error),
				fmt.Sprintf("fix the cause and run atoll ns move %s --to %d again, or cancel the move with --cancel", shardArguments(s), r.Target))
		}
	}
	stray := map[placement.ShardID]raftfsm.Shard{}
	for g := range f.State.Groups() {
		if f.reportIsCurrent(g.Primary) {
			for _, c := range f.reports[g.Primary].StrayCopies {
				s, _ := control.ShardOfStray(f.State, g.Id, c)
				stray[s.ID] = s
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(stray)) {
		if s := stray[id]; s.Tenant.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			f.checkNamespaceCopies(s)
		}
	}
}

// shardSubject returns the subject of a problem with a shard.
func shardSubject(s raftfsm.Shard) subject.Ref {
	if s.IsRoot() {
		return subject.Namespace(s.Tenant.Name)
	}
	return subject.Shard(s.Tenant.Name, uint64(s.ID))
}

// shardArguments returns the arguments that name a shard on the command line.
func shardArguments(s raftfsm.Shard) string {
	if s.IsRoot() {
		return s.Tenant.Name
	}
	return fmt.Sprintf("%s --shard %d", s.Tenant.Name, s.ID)
}
