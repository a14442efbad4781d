package diagnosis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (f *finder) checkMoves() {
	for n := range f.State.NamespacesByMoveState(placement.Failed) {
		if r := n.Placement.Request; n.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			f.addProblem(moveFailed, "namespace "+n.Name, fmt.Sprintf("has not moved to group %d: %s", r.Target, r.Error),
				fmt.Sprintf("fix the cause and run atoll ns move %s --to %d again, or cancel the move with --cancel", n.Name, r.Target))
		}
	}
	stray := map[uint64]bool{}
	for g := range f.State.Groups() {
		if f.reportIsCurrent(g.Primary) {
			for _, c := range f.reports[g.Primary].StrayCopies {
				stray[c.NamespaceId] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(stray)) {
		if n := f.State.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			f.checkNamespaceCopies(n)
		}
	}
}
