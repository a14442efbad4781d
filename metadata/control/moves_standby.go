package control

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	arrivalsEvery   = 500 * time.Millisecond
	arrivalsTimeout = 3 * time.Second
	arrivalsBatch   = 256 // Namespaces that are asked about at once.
)

// nodeArrivals has the shards whose present copy a node has confirmed, by node id.
type nodeArrivals map[string]map[placement.ShardID]bool

// runArrivalConfirmation releases the stale copies that wait for standby regions, while this node is the Raft leader.
func (c *Controller) runArrivalConfirmation(ctx context.Context) {
	loop := leadership.Loop{Node: c.loopNode(), Interval: arrivalsEvery, Periodic: true}
	loop.Run(ctx, func(term *leadership.Term) {
		for term.Next() {
			c.confirmArrivals(ctx, term.Number)
		}
	})
}

func (c *Controller) confirmArrivals(ctx context.Context, term uint64) {
	state := c.node.State()
	for namespaces := range slices.Chunk(slices.Collect(state.UnconfirmedNamespaces()), arrivalsBatch) {
		command := planConfirmation(state, namespaces, c.collectArrivals(ctx, state, namespaces))
		if len(command.Arrivals) > 0 {
			c.propose(ctx, term, command)
		}
	}
}

// collectArrivals asks the live nodes of the owners. It leaves out a group while one of its regions has no such node.
func (c *Controller) collectArrivals(ctx context.Context, state *raftfsm.State, namespaces []*atollpb.Namespace) nodeArrivals {
	wanted := map[uint32][]*atollpb.Arrival{}
	for _, n := range namespaces {
		for _, s := range placement.Unconfirmed(n) {
			wanted[s.Owner()] = append(wanted[s.Owner()], &atollpb.Arrival{Shard: uint64(s.ID), PlacedBy: s.Placement.GetPlacedBy()})
		}
	}
	answers := nodeArrivals{}
	var calls sync.WaitGroup
	for group, reports := range ReportsByGroup(state, c.localReports(&atollpb.ReportsRequest{})) {
		var live []string
		for _, report := range reports {
			if report.Live && !report.Syncing {
				live = append(live, report.NodeId)
			}
		}
		isLive := func(id string) bool { return slices.Contains(live, id) }
		if len(wanted[group]) == 0 || !inEveryRegion(state, group, isLive) {
			continue
		}
		for _, id := range live {
			confirmed := map[placement.ShardID]bool{}
			answers[id] = confirmed
			calls.Go(func() {
				response, err := c.askForArrivals(ctx, state.Node(id), wanted[group])
				if err != nil {
					c.log.Debug("can't ask a data node which moves it has received", "node", id, "err", err)
				}
				for _, arrival := range response.GetArrivals() {
					confirmed[placement.ShardID(arrival.Shard)] = true
				}
			})
		}
	}
	calls.Wait()
	return answers
}

func (c *Controller) askForArrivals(ctx context.Context, node *atollpb.Node, wanted []*atollpb.Arrival) (*atollpb.ArrivalsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.config.TimeoutScale.Scale(arrivalsTimeout))
	defer cancel()
	conn, err := c.node.Peers().Conn(node.GetClusterAddr())
	if err != nil {
		return nil, err
	}
	return atollpb.NewArrivalsClient(conn).Confirm(ctx, &atollpb.ArrivalsRequest{
		ClusterId: c.node.ClusterID(), ToNodeId: node.GetId(), WireVersion: rpc.WireVersion, Arrivals: wanted,
	})
}

// planConfirmation returns the arrivals that every region has, for the namespaces in which that releases a copy.
func planConfirmation(state *raftfsm.State, namespaces []*atollpb.Namespace, answers nodeArrivals) *raftfsm.ConfirmArrivals {
	command := &raftfsm.ConfirmArrivals{}
	for _, n := range namespaces {
		var arrivals []raftfsm.Arrival
		arrived := map[placement.ShardID]uint64{}
		for _, s := range placement.Unconfirmed(n) {
			if inEveryRegion(state, s.Owner(), func(id string) bool { return answers[id][s.ID] }) {
				arrived[s.ID] = s.Placement.GetPlacedBy()
				arrivals = append(arrivals, raftfsm.Arrival{Shard: uint64(s.ID), PlacedBy: arrived[s.ID]})
			}
		}
		if len(command.Arrivals)+len(arrivals) > raftfsm.MovesMax {
			break
		}
		if len(arrivals) > 0 && placement.Release(proto.CloneOf(n), arrived) {
			command.Arrivals = append(command.Arrivals, arrivals...)
		}
	}
	return command
}

// inEveryRegion reports whether a group has a primary, and each region in which it has nodes has one that meets a condition.
func inEveryRegion(state *raftfsm.State, groupID uint32, meets func(nodeID string) bool) bool {
	group := state.Group(groupID)
	if group.GetPrimary() == "" {
		return false
	}
	regions := map[string]bool{}
	met := map[string]bool{}
	for _, id := range append([]string{group.Primary}, group.Replicas...) {
		name := region.Of(state.Cluster(), state.Node(id).GetRegion())
		regions[name] = true
		if meets(id) {
			met[name] = true
		}
	}
	return len(met) == len(regions)
}
