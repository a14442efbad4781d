package diagnosis

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
)

// checkNamespaceCopies reports a namespace whose record disagrees with the groups' data. It advises an assignment, which discards
// the other copies, only if the groups that may have a better copy have reported.
func (f *finder) checkNamespaceCopies(s raftfsm.Shard) {
	c := control.CopiesOfShard(f.State, f.Reports, s)
	about := shardSubject(s)
	owner := s.Owner()
	newest, conflict := placement.Newest(c.ByGroup)
	assign := fmt.Sprintf("atoll ns assign %s --to ", shardArguments(s))
	missing, unknown := c.UnreportedGroups(s.Placement), ""
	if len(missing) > 0 {
		unknown = fmt.Sprintf(" (the groups %v have not reported their copies)", missing)
	}
	refused := fmt.Sprintf("is not served by its owner, group %d", owner)
	bringBack := fmt.Sprintf("start or restore the groups %v, and keep all copies until then", missing)
	if placement.AsRestored(s.Placement) {
		bringBack = fmt.Sprintf("start or restore the groups %v: the group with the newest complete copy then serves it, without a further command", missing)
	}
	switch automatic := control.PlanRestored(s, c); {
	case c.Adopting, automatic != nil && !c.Refused:
	case automatic != nil:
		f.addProblem(trouble.NamespaceRefused, about, fmt.Sprintf("%s; group %d has the newest complete copy", refused, automatic.Group), "wait a few seconds: the metadata leader assigns it to that group")
	case slices.Contains(missing, owner):
		if len(c.Stray) > 0 {
			f.addProblem(trouble.StrayCopy, about, fmt.Sprintf("is in group %d, and the groups %v keep copies that may be the only ones%s", owner, c.Stray, unknown), bringBack)
		}
	case c.Refused && len(missing) > 0:
		f.addProblem(trouble.NamespaceRefused, about, refused+", and another group may have the newest copy"+unknown, bringBack)
	case c.HasChildren:
		f.reportChildren(s, c, unknown)
	case conflict != nil:
		var move uint64
		for _, g := range conflict {
			move = max(move, c.ByGroup[g].Move)
		}
		f.addProblem(trouble.NamespaceConflict, about, fmt.Sprintf("has copies in the groups %v, and any of them may have its latest writes, depending on how move %d ended; its owner is group %d%s", conflict, move, owner, unknown),
			fmt.Sprintf("atoll ns suspend %s, find the current copy as docs/reference/groups.md#when-copies-conflict describes, then %sGROUP --force and atoll ns resume %[1]s", s.Tenant.Name, assign))
	case c.Refused && newest != 0:
		f.addProblem(trouble.NamespaceRefused, about, fmt.Sprintf("%s; group %d has the newest complete copy", refused, newest), fmt.Sprint(assign, newest))
	case c.Refused && control.SourceOfMissingShard(f.State, f.Reports, s) != nil:
		f.addProblem(trouble.NamespaceRefused, about, refused+", and only the shard that it was split from has a copy",
			fmt.Sprintf("to get its keys back as they were before the split, run atoll ns restore %s --missing-shards", s.Tenant.Name))
	case c.Refused:
		f.addProblem(trouble.NamespaceRefused, about, refused+", and no group has a complete copy",
			fmt.Sprintf("restore the group that had it, or accept an empty namespace: %s%d --begin-empty", assign, owner))
	case len(c.Stray) > 0:
		f.addProblem(trouble.StrayCopy, about, fmt.Sprintf("is in group %d, and the groups %v keep copies that the metadata doesn't list%s", owner, c.Stray, unknown),
			fmt.Sprintf("to discard those copies, run %s%d", assign, owner))
	case len(c.Orphans) > 0:
		f.addProblem(trouble.StrayCopy, about, fmt.Sprintf("has %d copies left over from splits, which the metadata doesn't list%s", len(c.Orphans), unknown),
			fmt.Sprintf("to discard those copies, run %s%d", assign, owner))
	}
}

// reportChildren reports a shard of metadata that was restored from before the shard's split.
func (f *finder) reportChildren(s raftfsm.Shard, c control.Copies, unknown string) {
	cover, certain := c.NewestCover(f.State, s)
	kind, summary := trouble.NamespaceRefused, "has children from a split that the metadata doesn't know"
	assign := "atoll ns assign " + shardArguments(s)
	action := assign + " --children"
	if gaps := placement.Gaps(s.Slots, cover); gaps != nil {
		summary, action = fmt.Sprintf("%s, and no group has the slots %v", summary, gaps), action+" --begin-empty"
	} else if cover[0].Shard == s.ID {
		summary, action, certain = summary+", which are incomplete or older", fmt.Sprint(assign, " --to ", cover[0].Group), false
	}
	if !certain {
		var moves []uint64
		for _, o := range c.Orphans {
			moves = append(moves, o.Move)
		}
		slices.Sort(moves)
		kind, summary = trouble.NamespaceConflict, fmt.Sprintf("%s; which copy has its latest writes depends on how the moves %v ended", summary, slices.Compact(moves))
		action = fmt.Sprintf("atoll ns suspend %s, check the choice as docs/reference/shards.md#metadata-from-before-a-split describes, then %s --force and atoll ns resume %[1]s", s.Tenant.Name, action)
	}
	f.addProblem(kind, shardSubject(s), summary+unknown, action)
}
