package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file restores a whole cluster, before its nodes run. A running node restores single namespaces in backup.go.

// Save is an on-disk snapshot of a data node that OpenSave has verified. To start a new cluster from a Save, first
// initialize the metadata from Save.View, with revisions above Save.IDUpperBound. Then create the first data node with
// Save.Restore.
type Save struct {
	machine     machine.Machine
	saved       *save.Saved
	incarnation string
	group       uint32
}

// OpenSave verifies every file, block, log entry and row of a save, without changing it. An error names the bad file.
func OpenSave(ctx context.Context, dir string) (*Save, error) {
	return OpenSaveOn(ctx, machine.Machine{}, dir)
}

// OpenSaveOn is OpenSave on the machine m.
func OpenSaveOn(ctx context.Context, m machine.Machine, dir string) (*Save, error) {
	saved, err := save.Open(machinefs.New(m), dir)
	if err != nil {
		return nil, err
	}
	options, release := backupjob.OfflineOptions(m)
	defer release()
	if err := saved.Verify(ctx, options, datatype.CheckRow); err != nil {
		return nil, err
	}
	group, err := groupOfHistory(saved.View(), saved.HistoryID())
	if err != nil {
		return nil, err
	}
	return &Save{m, saved, membership.NewIncarnation(), group}, nil
}

// groupOfHistory returns the id of the group whose log has the given history id.
func groupOfHistory(v *tenant.View, history string) (uint32, error) {
	several := false
	for g := range v.Groups() {
		if g.HistoryId == history || slices.Contains(g.PastHistories, history) {
			return g.Id, nil
		}
		several = several || g.Id != placement.FirstGroup
	}
	if several {
		return 0, fmt.Errorf("can't tell which group the save belongs to, because no group in its metadata has the replication history id %s: restore an earlier point in time", history)
	}
	return placement.FirstGroup, nil
}

// AdoptedPrefix, followed by the namespace id, names a namespace that has rows in a save (a snapshot) but no metadata
// record.
const AdoptedPrefix = "adopted-"

// MissingNamespaceRecords returns new records for the namespaces that have rows in the save but no metadata record. This happens if a
// backup's log was replayed without the matching metadata changes. The namespaces keep their ids, and have no tokens.
// Without a record, a namespace would have data on disk but be missing from every listing.
func (s *Save) MissingNamespaceRecords() (list []*atollpb.Namespace) {
	view, now := s.saved.View(), time.Now().UnixMilli()
	for _, id := range s.saved.UnknownNamespaces() {
		if view.Namespace(s.saved.NamespaceCopyState(id).Origin.Namespace) != nil {
			continue // The child of a split that the view doesn't know. The primary reports it as a stray copy.
		}
		name := AdoptedPrefix + strconv.FormatUint(id, 10)
		for view.NamespaceByName(name) != nil {
			name += "_"
		}
		list = append(list, &atollpb.Namespace{
			Id: id, Name: name, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, ModifiedRevision: id, CreatedMs: now, ModifiedMs: now,
			Durability: cmp.Or(view.Cluster().GetDefaultDurability(), atollpb.Durability_DURABILITY_ASYNC),
		})
	}
	return list
}

// View returns the metadata in the save, plus the records that MissingNamespaceRecords creates for namespaces that lack one.
func (s *Save) View() iter.Seq[*atollpb.ViewFrame] {
	return func(yield func(*atollpb.ViewFrame) bool) {
		for f := range s.saved.View().FullChange().Frames() {
			if f.Last {
				f.Namespaces = append(f.Namespaces, s.MissingNamespaceRecords()...)
			}
			if !yield(f) {
				return
			}
		}
	}
}

// IDUpperBound returns an upper bound of all revisions and namespace ids in the save. The new cluster's ids start above it.
func (s *Save) IDUpperBound() uint64 {
	return slices.Max(append([]uint64{s.saved.RevisionUpperBound()}, s.saved.UnknownNamespaces()...))
}

// HistoryID returns the id of the saved data's log history, which is like a Redis replication id.
func (s *Save) HistoryID() string { return s.saved.HistoryID() }

// Incarnation returns the random id of the data directory that Restore creates.
func (s *Save) Incarnation() string { return s.incarnation }

// Group returns the id of the group whose data the save holds.
func (s *Save) Group() uint32 { return s.group }

// Restore fills dir with the data directory of a node that holds the saved data and belongs to the given cluster, or
// to the cluster that it joins if clusterID is empty. dir must exist and be empty. After an error its content is unusable.
func (s *Save) Restore(ctx context.Context, dir, nodeID, clusterID string) error {
	if err := prepareDir(s.machine, dir); err != nil {
		return err
	}
	err := s.saved.Install(ctx, dir)
	err = errors.Join(err, ctx.Err())
	if err != nil {
		return err
	}
	// The identity is written last, because it declares that the directory has data.
	return membership.CreateIdentityOn(s.machine, dir, nodeID, s.incarnation, clusterID)
}

// Unserved is a namespace, or one of its shards, that can't be served from a save.
type Unserved struct {
	Name   string `json:"name"`
	Group  uint32 `json:"group"` // The owner in the saved metadata.
	Reason string `json:"reason"`
	Shard  uint64 `json:"shard,omitempty"` // 0 if the namespace has one shard.
}

// UnservedNamespaces returns, ordered by name, the namespaces of which the save has no copy that can be served. A restored
// cluster refuses their commands.
func (s *Save) UnservedNamespaces() (list []Unserved) {
	for n := range s.saved.View().Namespaces() {
		for _, shard := range n.ActiveShards() {
			if reason := s.unservedReason(shard); reason != "" {
				list = append(list, Unserved{n.Name, shard.Owner(), reason, shownShardID(shard)})
			}
		}
	}
	return list
}

// shownShardID returns a shard's id, or 0 for a root shard, which goes by the name of its namespace.
func shownShardID(s placement.Shard) uint64 {
	if s.IsRoot() {
		return 0
	}
	return uint64(s.ID)
}

// unservedReason returns "" if the save has a copy of the shard that can be served.
func (s *Save) unservedReason(shard placement.Shard) string {
	// The restored cluster has a new lineage, in which a copy that a move has sealed can never be served again.
	admission := placement.Admission{Group: s.group, Placement: shard.Placement}
	err := placement.Check(admission, s.saved.NamespaceCopyState(uint64(shard.ID)))
	switch {
	case err == nil:
		return ""
	case errors.Is(err, placement.ErrOtherGroup):
		return "its data is in another group"
	case errors.Is(err, placement.ErrSealed) && placement.Splitting(shard.Placement):
		return "it was being split"
	case errors.Is(err, placement.ErrSealed):
		return "it was being moved to another group"
	case shard.Parent != 0 && len(shard.Placement.GetPast()) == 0:
		return "it was split off after the end of the saved data"
	}
	return "it was moved to this group after the end of the saved data"
}

// claimTimeout bounds one attempt of ClaimGroup on one metadata node.
const claimTimeout = 10 * time.Second

// ClaimGroup asks the metadata nodes at the addresses in join which group a node that restores data is to join. It retries
// until one of them answers, or ctx ends. A cluster of an earlier release leaves the choice to the request.
func ClaimGroup(ctx context.Context, identity *mtls.Identity, join []string, r *atollpb.ClaimGroupRequest, log *slog.Logger) (reply *atollpb.ClaimGroupResponse, err error) {
	conns := membership.NewConns(identity)
	defer func() { err = errors.Join(err, conns.Close()) }()
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	warned := false
	for attempt := 0; ; attempt++ {
		conn, err := conns.Get(join[attempt%len(join)])
		if err != nil {
			return nil, err
		}
		call, cancel := context.WithTimeout(ctx, claimTimeout)
		reply, err := atollpb.NewRecoveryClient(conn).ClaimGroup(call, r)
		cancel()
		switch {
		case err == nil:
			return reply, nil
		case status.Code(err) == codes.Unimplemented:
			return &atollpb.ClaimGroupResponse{GroupId: r.GroupId}, nil
		case membership.Refused(err):
			return nil, fmt.Errorf("the cluster refused to assign this node to a group: %s", status.Convert(err).Message())
		case !warned && backoff.Peek() == backoff.Max:
			log.Warn("can't ask the cluster for this node's group yet", "err", err)
			warned = true
		}
		if !backoff.Wait(ctx) {
			return nil, ctx.Err()
		}
	}
}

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
	past := s.Placement.GetPast()
	sinceMS := cmp.Or(parent.Placement.GetRetiredMs(), n.CreatedMS)
	m.Namespace = n.Name
	m.Shard = shownShardID(s)
	for _, o := range append(slices.Clone(past), &atollpb.PastOwner{Group: s.Owner(), UntilMs: s.Placement.GetRetiredMs()}) {
		dropped := (o.Group != s.Owner() || !s.IsActive()) && covers(o.Group, o.UntilMs) && placement.StaleIn(s.Placement, o.Group) == nil
		if covers(o.Group, sinceMS) && !dropped {
			m.ServedBy = o.Group
		}
		sinceMS = o.UntilMs
	}
	if m.ServedBy == 0 && parent.ID != 0 {
		before, _ := plannedMove(n, parent, archives)
		m.From = parent.Owner()
		m.To = s.Owner()
		m.Ancestor = before.Ancestor
		if before.ServedBy != 0 {
			m.Ancestor = uint64(parent.ID)
		}
		return m, true
	}
	if open := s.Placement.GetMove(); open.GetTarget() != 0 { // An unfinished split is abandoned.
		m.From = s.Owner()
		m.To = open.Target
		return m, true
	}
	if len(past) == 0 {
		return m, false
	}
	last := past[len(past)-1]
	m.From = last.Group
	m.To = s.Owner()
	_, backedUp := archives[m.From]
	return m, !covers(m.To, last.UntilMs) || backedUp && !covers(m.From, last.UntilMs)
}
