package control

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Reports returns the latest report of every registered node, sorted by node id and without usage statistics.
func (c *Controller) Reports(ctx context.Context) ([]Report, error) {
	return c.fetchReports(ctx, &atollpb.ReportsRequest{})
}

// Uses is like Reports, but includes each node's usage statistics for one namespace and its tokens.
func (c *Controller) Uses(ctx context.Context, namespaceID uint64) ([]Report, error) {
	return c.fetchReports(ctx, &atollpb.ReportsRequest{NamespaceId: namespaceID})
}

// UsesOf is like Uses for several namespaces, but omits the statistics of tokens.
func (c *Controller) UsesOf(ctx context.Context, namespaceIDs []uint64) ([]Report, error) {
	return c.fetchReports(ctx, &atollpb.ReportsRequest{NamespaceIds: namespaceIDs})
}

func (c *Controller) fetchReports(ctx context.Context, r *atollpb.ReportsRequest) ([]Report, error) {
	if _, ok := c.leaderTerm(); ok {
		return c.localReports(r), nil
	}
	response, err := c.requestReportsFromLeader(ctx, r)
	if err != nil {
		return nil, err
	}
	var reports []Report
	for _, e := range response.Entries {
		age := time.Duration(e.AgeMs) * time.Millisecond
		reports = append(reports, Report{e.Report, age, age <= c.livenessTimeout()})
	}
	return reports, nil
}

// requestReportsFromLeader returns the leader's response to a request, whether or not this node is the leader.
func (c *Controller) requestReportsFromLeader(ctx context.Context, r *atollpb.ReportsRequest) (*atollpb.ReportsResponse, error) {
	if _, ok := c.leaderTerm(); ok {
		return c.buildReportsResponse(r), nil
	}
	leader, _, err := c.node.LeaderClient()
	if err != nil {
		return nil, err
	}
	r.ClusterId = c.node.ClusterID()
	const responseBytesMax = 64 << 20 // Enough for the usage of 1,000 namespaces with 256 shards each on five nodes.
	response, err := leader.Reports(ctx, r, grpc.MaxCallRecvMsgSize(responseBytesMax))
	if err != nil {
		return nil, fmt.Errorf("the request to the leader for the data nodes' status reports failed: %w: %w", consensus.ErrNoLeader, err)
	}
	return response, nil
}

// localReports returns the reports stored on this node, which must be the leader, with the usage statistics that r asks
// for. A node that has not reported yet counts as live for the first LiveMax of the term. Otherwise WaitApplied would
// skip every node right after an election.
func (c *Controller) localReports(r *atollpb.ReportsRequest) []Report {
	state := c.node.State()
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	var reports []Report
	for node := range state.Nodes() {
		last, ok := c.reports[node.Id]
		if !ok || last.report.Incarnation != node.Incarnation {
			last = receivedReport{&atollpb.NodeReport{NodeId: node.Id, Incarnation: node.Incarnation}, c.since, nil}
		}
		age, report := now.Sub(last.at), last.report
		if last.uses != nil {
			report = last.uses.reportWithUsage(report, state, r)
		}
		reports = append(reports, Report{report, age, age <= c.livenessTimeout()})
	}
	return reports
}

// livenessAgeMax is how long the answer of liveness is reused. After a change of the metadata all nodes report at once,
// and each would otherwise cost a pass over all nodes.
const livenessAgeMax = 100 * time.Millisecond

type timedLiveness struct {
	*atollpb.Liveness
	at     time.Time
	silent int // The number of nodes that are not live.
}

// unavailableNodes lists the data nodes that can't serve clients. This node must be the leader.
func (c *Controller) unavailableNodes() *atollpb.Liveness {
	if last := c.lastLiveness.Load(); last != nil && time.Since(last.at) < livenessAgeMax {
		return last.Liveness
	}
	l := &timedLiveness{Liveness: new(atollpb.Liveness), at: time.Now()}
	for _, r := range c.localReports(&atollpb.ReportsRequest{}) {
		// The state LOADING alone says too little, because a node passes through it when its role changes.
		empty := r.State == atollpb.NodeState_NODE_STATE_LOADING && r.Written == nil
		if !r.Live || empty || r.State == atollpb.NodeState_NODE_STATE_SYNCING {
			l.Down = append(l.Down, r.NodeId)
		}
		if !r.Live {
			l.silent++
		}
	}
	c.lastLiveness.Store(l)
	return l.Liveness
}

// silentNodeCount returns how many nodes were not live when unavailableNodes last looked in this term. The caller must hold mu.
func (c *Controller) silentNodeCount() int {
	if last := c.lastLiveness.Load(); last != nil && !last.at.Before(c.since) {
		return last.silent
	}
	return 0
}

// HandleReports implements the Consensus.Reports RPC, by which followers fetch the leader's reports, and all nodes each
// other's past usage.
func (c *Controller) HandleReports(_ context.Context, r *atollpb.ReportsRequest) (*atollpb.ReportsResponse, error) {
	if r.ClusterId != c.node.ClusterID() {
		return nil, status.Error(codes.FailedPrecondition, consensus.ErrForeign.Error())
	}
	if r.UsageInventory != nil {
		return &atollpb.ReportsResponse{UsageBatch: c.archive.MissingFrom(r.UsageInventory)}, nil
	}
	if _, ok := c.leaderTerm(); !ok {
		return nil, status.Error(codes.Unavailable, consensus.ErrNoLeader.Error())
	}
	return c.buildReportsResponse(r), nil
}

// buildReportsResponse builds the response to a request on the leader.
func (c *Controller) buildReportsResponse(r *atollpb.ReportsRequest) *atollpb.ReportsResponse {
	switch {
	case r.Usage != nil:
		return &atollpb.ReportsResponse{Usage: c.localUsageSeries(r.Usage)}
	case r.HistoryOf != 0:
		return &atollpb.ReportsResponse{History: c.localPastUsage(r.HistoryOf)}
	case r.Pressure != nil:
		return &atollpb.ReportsResponse{Selected: true, NamespaceIds: c.localNamespacesByPressure(r.Pressure)}
	case len(r.LoadsOf) > 0:
		return &atollpb.ReportsResponse{Loads: c.localShardLoads(r.LoadsOf)}
	case r.AtLimit:
		return &atollpb.ReportsResponse{Selected: true, NamespaceIds: c.localNamespacesAtLimit()}
	}
	response := &atollpb.ReportsResponse{}
	for _, report := range c.localReports(r) {
		response.Entries = append(response.Entries, &atollpb.ReportsResponse_Entry{
			Report: report.NodeReport, AgeMs: report.Age.Milliseconds(),
		})
	}
	return response
}
