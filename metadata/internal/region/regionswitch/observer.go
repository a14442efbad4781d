package regionswitch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/voting/suffrage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// checkWait is how long an obstacle must last for a refusal. A new leader or primary needs about a second to hear from all nodes.
const checkWait = 2 * time.Second

// Observer judges the cluster for a switch. It works on any metadata node.
type Observer struct {
	Node    *consensus.Node
	Control *control.Controller
	Scale   rpc.TimeoutScale // Multiplies checkWait.
}

// observeGroups returns the groups that have or had nodes.
func (o Observer) observeGroups(ctx context.Context, state *raftfsm.State, destination string) (groups []observedGroup, err error) {
	list, err := o.Control.Reports(ctx)
	if err != nil {
		return nil, err
	}
	reports := map[string]control.Report{}
	for _, report := range list {
		if report.Live {
			reports[report.NodeId] = report
		}
	}
	isElsewhere := func(n group.Node) bool {
		return region.Of(state.Cluster(), state.Node(n.Node).GetRegion()) != destination
	}
	for g := range state.Groups() {
		if g.HistoryId == "" && len(g.PastHistories) == 0 {
			continue
		}
		record, _ := group.RecordOf(g)
		nodes := slices.DeleteFunc(slices.Clone(record.Nodes), isElsewhere)
		groups = append(groups, observedGroup{id: g.Id, record: record, switchover: g.Promotion, destination: destination, nodes: nodes, reports: reports})
	}
	errs := make([]error, len(groups))
	var calls sync.WaitGroup // The leader may be in another region.
	for i := range groups {
		calls.Go(func() { groups[i].leaderView, errs[i] = o.Control.Group(ctx, groups[i].id) })
	}
	calls.Wait()
	return groups, cmp.Or(errs...)
}

func (o Observer) plan(ctx context.Context, state *raftfsm.State) (plan, error) {
	destination := region.Destination(state.Cluster())
	groups, err := o.observeGroups(ctx, state, destination)
	if err != nil {
		return plan{}, err
	}
	return planRound(state.Cluster(), groups, func() []suffrage.Server { return o.Node.Suffrage(ctx, destination) }), nil
}

// Describe returns the progress of the state's switch, which must exist.
func (o Observer) Describe(ctx context.Context, state *raftfsm.State) (*adminapi.RegionSwitch, error) {
	next, err := o.plan(ctx, state)
	return &next.RegionSwitch, err
}

// Check returns a *raftfsm.Error if a standby region can't take over now. Otherwise it returns the ways in which the cluster would be
// less safe afterwards.
func (o Observer) Check(ctx context.Context, target string) (warnings []string, err error) {
	servers := o.Node.Suffrage(ctx, target)
	began := time.Now()
	for {
		elapsed := time.Since(began)
		groups, err := o.observeGroups(ctx, o.Node.State(), target)
		if err != nil {
			return nil, err
		}
		for _, g := range groups { // An earlier heartbeat may be that of a node which has just failed.
			g.leaderView.Members = slices.DeleteFunc(g.leaderView.Members, func(m *atollpb.MemberState) bool { return m.ToldMs >= elapsed.Milliseconds() })
		}
		obstacles := append(voterObstacles(servers, target), groupObstacles(groups)...)
		if len(obstacles) == 0 {
			return o.warnings(ctx, servers, target), nil
		}
		if elapsed > o.Scale.Scale(checkWait) || !retry.Sleep(ctx, roundInterval) {
			return nil, &raftfsm.Error{Code: raftfsm.CodePrecondition, Message: fmt.Sprintf("region %s can't become active: %s", target, summarize(obstacles))}
		}
		if !suffrage.HasCurrentMajority(servers) {
			servers = o.Node.Suffrage(ctx, target)
		}
	}
}

func (o Observer) warnings(ctx context.Context, servers []suffrage.Server, target string) (warnings []string) {
	before := serverIDs(servers, func(s suffrage.Server) bool { return s.Votes })
	after := serverIDs(servers, func(s suffrage.Server) bool { return s.Wanted && s.Current })
	if len(after) < len(before) {
		warnings = append(warnings, fmt.Sprintf("the number of voters falls from %d to %d, because region %s has no more current metadata nodes", len(before), len(after), target))
	}
	if ids := o.Node.IndependentFounders(ctx); len(ids) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s would found a second cluster if their region lost its disks: delete bootstrap-expect there, or add the metadata nodes of region %s to join",
			strings.Join(ids, ", "), target))
	}
	return warnings
}
