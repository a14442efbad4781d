package admin

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/usage/balance"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// usagePage is the number of namespaces whose usage is fetched in one call, which keeps the leader's reply small.
	usagePage = 5000
	// loadSpanMin is the least time over which a plan averages the load.
	loadSpanMin = 10 * time.Minute
	// sizeDelay is how long after a switch the new owner may still report its sizes of before.
	sizeDelay = 2 * time.Second
)

// clusterUsage is the planner's input.
type clusterUsage struct {
	state   *raftfsm.State
	now     time.Time
	reports []control.Report // Sorted by node id.

	shards   []balance.Shard // The active ones, ordered by namespace id and slot.
	records  []raftfsm.Shard // In the same order, as is the next.
	reported []bool          // The shard's primary has reported its size.
	index    map[placement.ShardID]int
	hasLoad  bool // The past usage covers enough time. Otherwise all loads are 0.
}

// readUsage returns the active shards with their present sizes and the last hour's load.
func (a *api) readUsage(ctx context.Context, state *raftfsm.State) (*clusterUsage, error) {
	usage := &clusterUsage{state: state, now: a.Now(), index: map[placement.ShardID]int{}}
	var loads []*atollpb.ShardLoad
	for page := range slices.Chunk(usage.listShards(), usagePage) {
		reports, err := a.Control.UsesOf(ctx, page)
		if err != nil {
			return nil, a.toProblem(err)
		}
		usage.addSizes(reports)
		if a.ShardLoads == nil {
			continue
		}
		more, err := a.ShardLoads(ctx, page)
		if err != nil {
			return nil, a.toProblem(err)
		}
		loads = append(loads, more...)
	}
	usage.setLoads(loads)
	return usage, nil
}

// listShards fills in what the metadata says about the shards, and returns the ids of their namespaces.
func (u *clusterUsage) listShards() (namespaceIDs []uint64) {
	matching := make(map[string]map[uint32]bool) // The groups that match each selector.
	for n := range u.state.AllNamespaces() {
		if n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
			continue
		}
		var allows func(group uint32) bool
		if selector := n.Placement.GetSelector(); len(selector) > 0 {
			key := fmt.Sprint(selector)
			if matching[key] == nil {
				matching[key] = make(map[uint32]bool)
				for g := range u.state.Groups() {
					matching[key][g.Id] = raftfsm.MatchesSelector(n, g)
				}
			}
			groups := matching[key]
			allows = func(group uint32) bool { return groups[group] }
		}
		namespaceIDs = append(namespaceIDs, n.Id)
		active := raftfsm.ActiveShards(n)
		for _, s := range active {
			shard := balance.Shard{
				ID: uint64(s.ID), Group: s.Owner(), Namespace: n.Id, Siblings: len(active) - 1, Allows: allows,
				Pinned: n.Id == u.state.Cluster().DefaultNamespaceId || placement.Resharding(n),
			}
			if isMoving(s.Placement) {
				shard.Group = s.Placement.Request.Target
				shard.Pinned = true
				shard.Arriving = true
			}
			u.index[s.ID] = len(u.shards)
			u.shards = append(u.shards, shard)
			u.records = append(u.records, s)
		}
	}
	u.reported = make([]bool, len(u.shards))
	return namespaceIDs
}

// addSizes takes the shards' sizes from the reports of their primaries.
func (u *clusterUsage) addSizes(reports []control.Report) {
	u.reports = reports
	for _, report := range reports {
		group := u.state.GroupOfNode(report.NodeId)
		if !report.Live || group.GetPrimary() != report.NodeId {
			continue
		}
		for _, use := range report.NamespaceUses {
			parts := use.Shards
			if len(parts) == 0 {
				parts = []*atollpb.ShardUse{{ShardId: use.NamespaceId, Bytes: use.Bytes}}
			}
			for _, part := range parts {
				if i, found := u.index[placement.ShardID(part.ShardId)]; found && u.records[i].Owner() == group.Id {
					u.shards[i].Bytes = part.Bytes
					u.reported[i] = true
				}
			}
		}
	}
}

func (u *clusterUsage) setLoads(loads []*atollpb.ShardLoad) {
	coveredMsMin := uint64(loadSpanMin.Milliseconds())
	u.hasLoad = slices.ContainsFunc(loads, func(load *atollpb.ShardLoad) bool { return load.CoveredMs >= coveredMsMin })
	if !u.hasLoad {
		return
	}
	for _, load := range loads {
		if i, found := u.index[placement.ShardID(load.ShardId)]; found {
			// The first seconds of a new namespace are often a bulk load, which must not pass for its usual rate.
			seconds := float64(max(load.CoveredMs, coveredMsMin)) / 1000
			u.shards[i].Load = uint64(math.Round(float64(load.Commands) / seconds))
			u.shards[i].ExecutionNs = uint64(float64(load.ExecutionNs) / seconds)
		}
	}
}

// primaryReport returns the report of a group's primary, or the zero Report.
func (u *clusterUsage) primaryReport(g *atollpb.Group) control.Report {
	if i := slices.IndexFunc(u.reports, func(r control.Report) bool { return r.NodeId == g.Primary }); i >= 0 {
		return u.reports[i]
	}
	return control.Report{}
}

// whySizesUnknown completes a sentence about a group's primary. It returns "" if the sizes of the group's shards are known.
//
// A node doesn't report a namespace that has always been empty, and takes a while to list the others to a new leader. The two
// cases differ in the node's total, which is in every report.
func (u *clusterUsage) whySizesUnknown(g *atollpb.Group) string {
	primary := u.primaryReport(g)
	switch room := control.RoomOf(g, u.reports); {
	case !primary.Live:
		return "is not reporting"
	case primary.State == atollpb.NodeState_NODE_STATE_UNSPECIFIED:
		return "has not reported to this metadata leader yet"
	case !room.Serving && !room.Full:
		return "is not serving"
	}
	var listed uint64
	someEmpty := false
	for i, s := range u.records {
		if s.Owner() != g.Id {
			continue
		}
		listed += u.shards[i].Bytes
		if u.shards[i].Bytes > 0 {
			continue
		}
		someEmpty = true
		omitted := !s.IsRoot() && !u.reported[i] // The shards of a sharded namespace are reported even if they are empty.
		if omitted || u.predatesMove(primary, s) {
			return fmt.Sprintf("has not reported the size of %v yet", s)
		}
	}
	slack := max(primary.Bytes/100, 1024) // The total and its parts are measured at different moments.
	if someEmpty && listed+slack < primary.Bytes {
		return fmt.Sprintf("holds %s in namespaces that it has not listed yet", units.RoundSize(primary.Bytes-listed))
	}
	return ""
}

// predatesMove reports whether the sizes in a report may have been measured before a move brought the shard.
func (u *clusterUsage) predatesMove(report control.Report, s raftfsm.Shard) bool {
	request := s.Placement.GetRequest()
	if request.GetState() != placement.Done {
		return false
	}
	sinceSwitch := u.now.Add(-report.Age).Sub(time.UnixMilli(request.ChangedMs))
	return report.ViewRevision < s.Tenant.ModifiedRevision || sinceSwitch.Abs() < sizeDelay
}
