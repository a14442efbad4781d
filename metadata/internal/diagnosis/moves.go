package diagnosis

import (
	"fmt"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (f *finder) checkMoves() {
	for n := range f.State.MovesIn(placement.Failed) {
		if r := n.Placement.Request; n.State == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			f.add(moveFailed, "namespace "+n.Name, fmt.Sprintf("has not moved to group %d: %s", r.Target, r.Error),
				fmt.Sprintf("fix the cause and run atoll ns move %s --to %d again, or give it up with --cancel", n.Name, r.Target))
		}
	}
	stray := map[uint64]bool{}
	for g := range f.State.Groups() {
		if f.current(g.Primary) {
			for _, c := range f.reports[g.Primary].StrayCopies {
				stray[c.NamespaceId] = true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(stray)) {
		if n := f.State.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			f.checkCopies(n)
		}
	}
}

// checkCopies reports a namespace whose record disagrees with the groups' data.
func (f *finder) checkCopies(n *atollpb.Namespace) {
	c := control.CopiesOf(f.State, f.Reports, n)
	subject, owner := "namespace "+n.Name, placement.Owner(n.Placement)
	newest, conflict := placement.Newest(c.ByGroup)
	assign := fmt.Sprintf("atoll ns assign %s --to ", n.Name)
	unknown := ""
	if len(c.Unknown) > 0 {
		unknown = fmt.Sprintf(" (the groups %v have not reported on it)", c.Unknown)
	}
	switch {
	case c.Adopting:
	case conflict != nil:
		var move uint64
		for _, g := range conflict {
			move = max(move, c.ByGroup[g].Move)
		}
		f.add(namespaceConflict, subject, fmt.Sprintf("has copies in the groups %v, and any of them may have its latest writes, depending on how move %d ended; its owner is group %d%s", conflict, move, owner, unknown),
			fmt.Sprintf("atoll ns suspend %s, find the current copy as docs/namespace-moves.md describes, then %sGROUP --force and atoll ns resume %[1]s", n.Name, assign))
	case c.Refused && newest != 0:
		f.add(namespaceRefused, subject, fmt.Sprintf("is refused by its owner, group %d; group %d has the newest complete copy%s", owner, newest, unknown),
			fmt.Sprint(assign, newest))
	case c.Refused:
		f.add(namespaceRefused, subject, fmt.Sprintf("is refused by its owner, group %d, and no group has a complete copy%s", owner, unknown),
			fmt.Sprintf("restore the group that had it, or accept an empty namespace: %s%d --begin-empty", assign, owner))
	case len(c.Stray) > 0:
		f.add(strayCopy, subject, fmt.Sprintf("is in group %d, and the groups %v keep copies that the metadata doesn't list%s", owner, c.Stray, unknown),
			fmt.Sprintf("%s%d discards them", assign, owner))
	}
}
