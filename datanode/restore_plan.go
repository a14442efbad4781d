package datanode

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// RestorePlan says how a whole cluster comes back from a backup destination.
type RestorePlan struct {
	Groups []PlannedGroup `json:"groups"` // The groups that had data, ordered by id.
	Moves  []PlannedMove  `json:"moves"`  // Ordered by namespace.
}

// PlannedGroup is a group of the cluster that was backed up.
type PlannedGroup struct {
	Group      uint32    `json:"group"`
	Nodes      []string  `json:"nodes"`
	Namespaces int       `json:"namespaces"`
	Backup     string    `json:"backup,omitempty"`  // Empty if the destination has no backup of the group.
	Until      time.Time `json:"until,omitzero"`    // The point in time that the group is expected to reach.
	HasGap     bool      `json:"has_gap,omitempty"` // Whether a gap in the archived log ends the group's restore at Until.
}

// PlannedMove is a shard that was moving at the end of the backups, or whose move or split is missing from a group's backup.
type PlannedMove struct {
	Namespace string `json:"namespace"`
	From      uint32 `json:"from"`
	To        uint32 `json:"to"`
	// ServedBy is the group that has the newest copy, judged by the times in the backups, or 0 if none has a copy. The
	// restored cluster decides by the copies themselves.
	ServedBy uint32 `json:"served_by"`
	Shard    uint64 `json:"shard,omitempty"` // 0 if the namespace has one shard.
	// Ancestor is set if ServedBy is 0, but a shard that this one was split from is expected to have a copy.
	Ancestor uint64 `json:"ancestor,omitempty"`
}

// PlanRestore reads a backup destination without downloading data. The plan is empty if the destination is the folder
// of one group, and not that of the cluster.
func PlanRestore(ctx context.Context, f *Fetch) (RestorePlan, error) {
	plan := RestorePlan{Groups: []PlannedGroup{}, Moves: []PlannedMove{}}
	s, err := f.Plan(ctx)
	if err != nil {
		return plan, err
	}
	if group, err := groupOfHistory(s.View, s.History); err != nil || group != placement.FirstGroup {
		return plan, err
	}
	owned := map[uint32]int{}
	for n := range s.View.Namespaces() {
		counted := map[uint32]bool{}
		for _, shard := range n.ActiveShards() {
			if !counted[shard.Owner()] {
				counted[shard.Owner()] = true
				owned[shard.Owner()]++
			}
			if m, recent := plannedMove(n, shard, s.Archives); recent {
				plan.Moves = append(plan.Moves, m)
			}
		}
	}
	for g := range s.View.Groups() {
		if g.HistoryId == "" {
			continue
		}
		nodes := slices.DeleteFunc(append([]string{g.Primary}, g.Replicas...), func(id string) bool { return id == "" })
		slices.Sort(nodes)
		a := s.Archives[g.Id]
		plan.Groups = append(plan.Groups, PlannedGroup{Group: g.Id, Nodes: nodes, Namespaces: owned[g.Id], Backup: a.Backup, Until: a.Until, HasGap: a.HasGap})
	}
	slices.SortFunc(plan.Groups, func(a, b PlannedGroup) int { return cmp.Compare(a.Group, b.Group) })
	return plan, nil
}

func plannedMove(n *tenant.Namespace, s placement.Shard, archives map[uint32]backupjob.Archive) (m PlannedMove, recent bool) {
	covers := func(group uint32, ms int64) bool { return archives[group].Until.UnixMilli() >= ms }
	var parent placement.Shard
	if i := slices.IndexFunc(n.AllShards(), func(p placement.Shard) bool { return p.ID == s.Parent }); i >= 0 && s.Parent != 0 {
		parent = n.AllShards()[i]
	}
	past, sinceMS := s.Placement.GetPast(), cmp.Or(parent.Placement.GetRetiredMs(), n.CreatedMS)
	m.Namespace, m.Shard = n.Name, shownShardID(s)
	for _, o := range append(slices.Clone(past), &atollpb.PastOwner{Group: s.Owner(), UntilMs: s.Placement.GetRetiredMs()}) {
		dropped := (o.Group != s.Owner() || !s.IsActive()) && covers(o.Group, o.UntilMs) && placement.StaleIn(s.Placement, o.Group) == nil
		if covers(o.Group, sinceMS) && !dropped {
			m.ServedBy = o.Group
		}
		sinceMS = o.UntilMs
	}
	if m.ServedBy == 0 && parent.ID != 0 {
		before, _ := plannedMove(n, parent, archives)
		if m.From, m.To, m.Ancestor = parent.Owner(), s.Owner(), before.Ancestor; before.ServedBy != 0 {
			m.Ancestor = uint64(parent.ID)
		}
		return m, true
	}
	if open := s.Placement.GetMove(); open.GetTarget() != 0 { // An unfinished split is abandoned.
		m.From, m.To = s.Owner(), open.Target
		return m, true
	}
	if len(past) == 0 {
		return m, false
	}
	last := past[len(past)-1]
	m.From, m.To = last.Group, s.Owner()
	_, backedUp := archives[m.From]
	return m, !covers(m.To, last.UntilMs) || backedUp && !covers(m.From, last.UntilMs)
}
