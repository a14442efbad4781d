package admin

import (
	"context"
	"time"

	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// PeriodParams selects a period of the past usage.
type PeriodParams struct {
	Period string `query:"period" enum:"1h,24h,7d,30d" doc:"how far back the past usage goes; 1h is the default. A point covers 30 seconds for 1h, 5 minutes for 24h, and otherwise an hour"`
}

type namespacePastUsageInput struct {
	NamespaceInput
	PeriodParams
}

type nodePastUsageInput struct {
	NodeInput
	PeriodParams
}

func (a *api) getNamespacePastUsage(ctx context.Context, in *namespacePastUsageInput) (*reply[adminapi.History], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	return a.describePastUsage(ctx, &atollpb.UsageQuery{NamespaceId: n.Id, Period: in.Period})
}

func (a *api) getNodePastUsage(ctx context.Context, in *nodePastUsageInput) (*reply[adminapi.History], error) {
	if callerOf(ctx).state.Node(in.ID) == nil {
		return nil, newProblem(adminapi.CodeNotFound, "node %q was not found", in.ID)
	}
	return a.describePastUsage(ctx, &atollpb.UsageQuery{DataNode: in.ID, Period: in.Period})
}

func (a *api) getClusterPastUsage(ctx context.Context, in *PeriodParams) (*reply[adminapi.History], error) {
	return a.describePastUsage(ctx, &atollpb.UsageQuery{Period: in.Period})
}

func (a *api) describePastUsage(ctx context.Context, q *atollpb.UsageQuery) (*reply[adminapi.History], error) {
	period, _ := pastusage.PeriodNamed(q.Period) // The schema has checked the name.
	series := &atollpb.UsageSeries{}
	var err error
	if a.UsageSeries != nil {
		series, err = a.UsageSeries(ctx, q)
	} else if a.History != nil && q.NamespaceId != 0 && period.Step == pastusage.Step {
		series.Points, err = a.History(ctx, q.NamespaceId)
	}
	if err != nil {
		return nil, a.toProblem(err)
	}
	now := timeOf(a.Now().UnixMilli())
	out := adminapi.History{From: now.Add(-period.Span), To: now, StepMs: period.Step.Milliseconds(), Points: []adminapi.HistoryPoint{}}
	for _, p := range series.Points {
		out.Points = append(out.Points, describeUsagePoint(p))
	}
	for _, mark := range series.Marks {
		out.Marks = append(out.Marks, describeMark(ctx, mark))
	}
	if !callerOf(ctx).isTenant() {
		out.Warnings = series.Warnings
	}
	return &reply[adminapi.History]{out}, nil
}

func describeMark(ctx context.Context, mark *atollpb.UsageMark) adminapi.HistoryMark {
	out := adminapi.HistoryMark{At: timeOf(mark.AtMs), Kind: mark.Kind}
	if callerOf(ctx).isTenant() {
		return out
	}
	out.Group, out.ToGroup = mark.Group, mark.ToGroup
	out.FromNode, out.ToNode = mark.FromNode, mark.ToNode
	out.Region = mark.Region
	if n := callerOf(ctx).state.Namespace(mark.NamespaceId); n != nil && pastusage.Concerns(mark, n) {
		out.Namespace = n.Name
	}
	return out
}

func describeUsagePoint(p *atollpb.UsagePoint) adminapi.HistoryPoint {
	counts := p.GetActivity()
	perSecond := func(n uint64) float64 { return 1000 * float64(n) / float64(max(p.CoveredMs, 1)) }
	meanNs := float64(p.LatencyMeanNs)
	if meanNs == 0 && counts.GetCommands() > 0 { // Nodes of an earlier release report no latencies.
		meanNs = float64(counts.GetExecutionNs()) / float64(counts.GetCommands())
	}
	return adminapi.HistoryPoint{
		At: timeOf(p.AtMs), Hits: counts.GetHits(), Misses: counts.GetMisses(), Limited: counts.GetLimited(), Keys: p.Keys, Bytes: p.Bytes,
		CommandsPerSecond: perSecond(counts.GetCommands()), ExecutionMsPerSecond: perSecond(counts.GetExecutionNs()) / 1e6,
		DiskReadBytesPerSecond: perSecond(counts.GetDiskReadBytes()), LoggedBytesPerSecond: perSecond(counts.GetLoggedBytes()),
		EvictionsPerSecond: perSecond(counts.GetEvictedKeys()), LatencyP99Us: float64(p.LatencyP99Ns) / 1000,
		LatencyUs: meanNs / 1000, CoveredMs: int64(p.CoveredMs), ProcessorMsPerSecond: perSecond(p.ProcessorMs),
		MemoryBytes: p.MemoryBytes, DiskBytes: p.DiskBytes, NodesDown: p.NodesDown, SizeUnknown: p.SizeUnknown,
	}
}

func examplePastUsage() adminapi.History {
	to := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	return adminapi.History{From: to.Add(-pastusage.Span), To: to, StepMs: pastusage.Step.Milliseconds(), Points: []adminapi.HistoryPoint{
		{
			At: to.Truncate(pastusage.Step), CommandsPerSecond: 812.5, LatencyUs: 14.2, Hits: 3100, Misses: 240, Limited: 2, Keys: 640, Bytes: 123456,
			LatencyP99Us: 96, ExecutionMsPerSecond: 11.5, DiskReadBytesPerSecond: 81920, LoggedBytesPerSecond: 5200, CoveredMs: 5000,
		},
	}}
}
