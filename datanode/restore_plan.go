package datanode

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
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
	Backup     string    `json:"backup,omitempty"` // Empty if the destination has no backup of the group.
	Until      time.Time `json:"until,omitzero"`   // The point in time that the group is expected to reach.
}

// PlannedMove is a namespace that was moving at the end of the backups, or whose move is missing from a group's backup.
type PlannedMove struct {
	Namespace string `json:"namespace"`
	From      uint32 `json:"from"`
	To        uint32 `json:"to"`
	// ServedBy is the group that has the newest copy, judged by the times in the backups, or 0 if none has a copy. The
	// restored cluster decides by the copies themselves.
	ServedBy uint32 `json:"served_by"`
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
		owned[n.OwnerGroupID()]++
		if m, recent := plannedMove(n, s.Archives); recent {
			plan.Moves = append(plan.Moves, m)
		}
	}
	for g := range s.View.Groups() {
		if g.HistoryId == "" {
			continue
		}
		nodes := slices.DeleteFunc(append([]string{g.Primary}, g.Replicas...), func(id string) bool { return id == "" })
		slices.Sort(nodes)
		a := s.Archives[g.Id]
		plan.Groups = append(plan.Groups, PlannedGroup{Group: g.Id, Nodes: nodes, Namespaces: owned[g.Id], Backup: a.Backup, Until: a.Until})
	}
	slices.SortFunc(plan.Groups, func(a, b PlannedGroup) int { return cmp.Compare(a.Group, b.Group) })
	return plan, nil
}

func plannedMove(n *tenant.Namespace, archives map[uint32]backupjob.Archive) (m PlannedMove, recent bool) {
	covers := func(group uint32, ms int64) bool { return archives[group].Until.UnixMilli() >= ms }
	past, sinceMS := n.Placement.GetPast(), n.CreatedMS
	m.Namespace = n.Name
	for _, o := range append(slices.Clone(past), &atollpb.PastOwner{Group: n.OwnerGroupID()}) {
		dropped := o.Group != n.OwnerGroupID() && covers(o.Group, o.UntilMs) && placement.StaleIn(n.Placement, o.Group) == nil
		if covers(o.Group, sinceMS) && !dropped {
			m.ServedBy = o.Group
		}
		sinceMS = o.UntilMs
	}
	if open := n.Placement.GetMove(); open != nil {
		m.From, m.To = n.OwnerGroupID(), open.Target
		return m, true
	}
	if len(past) == 0 {
		return m, false
	}
	last := past[len(past)-1]
	m.From, m.To = last.Group, n.OwnerGroupID()
	_, backedUp := archives[m.From]
	return m, !covers(m.To, last.UntilMs) || backedUp && !covers(m.From, last.UntilMs)
}
