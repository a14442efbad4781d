package control

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// fetchDelay is the time from the end of a step until a node asks its peers for it. The leader records the step meanwhile.
	fetchDelay = 2 * time.Second
	// fetchWait bounds the fetches of one step, and fetchBytesMax each of their responses.
	fetchWait     = 10 * time.Second
	fetchBytesMax = 8 << 20
)

// usageArchive is the part of the past usage that outlasts a leader.
type usageArchive struct {
	pastusage.Archive
	files   *pastusage.Files
	audited atomic.Uint64 // The revision up to which the marks were taken from the audit log.
}

// runUsageArchive records each step of the past usage that this node has reports for, fetches the other nodes' steps, and stores all.
func (c *Controller) runUsageArchive(ctx context.Context) {
	if c.config.Dir != "" {
		c.archive.files.Load(time.Now(), &c.archive.Archive)
	}
	sleep := func(d time.Duration) (completed bool) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(d):
			return true
		}
	}
	for sleep(fetchDelay) {
		c.fetchArchives(ctx)
		c.saveArchive()
		sleep(time.Until(time.Now().Truncate(pastusage.Step).Add(pastusage.Step)))
		now := time.Now()
		c.recordSteps(now, now)
	}
	now := time.Now()
	c.recordSteps(now, now.Add(pastusage.Step))
	c.saveArchive()
}

func (c *Controller) saveArchive() {
	state := c.node.State()
	c.collectMarks(state)
	if c.config.Dir != "" && feature.PastUsage.EnabledAt(state.Format()) {
		c.archive.files.Save(&c.archive.Archive)
	}
}

// recordSteps moves the steps that have ended by the given time into the archive.
func (c *Controller) recordSteps(now, endedBy time.Time) {
	state := c.node.State()
	c.mu.Lock()
	if c.pastUsage.IsAheadOf(now) { // The clock was set back. A new writer keeps the repeated steps apart from the first ones.
		c.pastUsage = pastusage.New(pastusage.BytesMax)
		c.recorder = pastusage.NewRecorder()
	}
	starts := c.pastUsage.PendingSteps(endedBy)
	c.mu.Unlock()
	for _, start := range starts {
		c.archive.Merge(now, c.recorder.Record(start, c.takeStep(state, now, start)))
	}
}

// takeStep returns a step's points of the cluster, of the nodes, and of the namespaces that may be among the busiest.
func (c *Controller) takeStep(state *raftfsm.State, now, start time.Time) map[pastusage.Subject]*atollpb.UsagePoint {
	ids := c.recorder.Tracked()
	c.mu.Lock()
	points := c.pastUsage.TakeStep(start, slices.Collect(state.Groups()))
	for _, id := range c.pastUsage.Busiest(start) {
		ids[id] = struct{}{}
	}
	c.mu.Unlock()
	for n := range state.Namespaces("") { // While there is room, it is also recorded that a namespace was idle.
		if len(ids) >= pastusage.TrackedMax {
			break
		}
		ids[n.Id] = struct{}{}
	}
	for id := range ids {
		n := state.Namespace(id)
		if n == nil {
			continue
		}
		c.mu.Lock()
		p := c.pastUsage.PointAt(now, c.pastUsageQuery(state, n, now), start)
		c.mu.Unlock()
		if p != nil {
			points[pastusage.SubjectOf(n)] = p
		}
	}
	return points
}

// collectMarks adds the marks of the audit log's new records to the archive.
func (c *Controller) collectMarks(state *raftfsm.State) {
	batch := &atollpb.UsageBatch{}
	for record := range state.Audit(c.archive.audited.Load()) {
		batch.Marks = append(batch.Marks, pastusage.MarksIn(record)...)
	}
	if !feature.PromotionMarks.EnabledAt(state.Format()) {
		batch.Marks = slices.DeleteFunc(batch.Marks, func(m *atollpb.UsageMark) bool { return m.Kind == adminapi.MarkPromotion })
	}
	c.archive.Merge(time.Now(), batch)
	c.archive.audited.Store(state.Revision())
}

// fetchArchives asks all other metadata nodes, because the leader lacks what was recorded while it was down.
func (c *Controller) fetchArchives(ctx context.Context) {
	state := c.node.State()
	if !feature.PastUsage.EnabledAt(state.Format()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, fetchWait)
	defer cancel()
	var wg sync.WaitGroup
	for _, peer := range state.Cluster().GetMetadataNodes() {
		if peer.Id == c.node.NodeID() {
			continue
		}
		wg.Go(func() {
			if err := c.fetchArchive(ctx, peer.ClusterAddr); err != nil {
				c.log.Debug("fetch the past usage", "node_id", peer.Id, "err", err)
			}
		})
	}
	wg.Wait()
}

func (c *Controller) fetchArchive(ctx context.Context, addr string) error {
	conn, err := c.node.Peers().Conn(addr)
	if err != nil {
		return err
	}
	return c.archive.Fetch(time.Now(), func(inventory *atollpb.UsageInventory) (*atollpb.UsageBatch, error) {
		request := &atollpb.ReportsRequest{ClusterId: c.node.ClusterID(), UsageInventory: inventory}
		response, err := atollpb.NewConsensusClient(conn).Reports(ctx, request, grpc.MaxCallRecvMsgSize(fetchBytesMax))
		return response.GetUsageBatch(), err
	})
}

// UsageSeries returns a period of the past usage of a namespace, a data node or the cluster.
func (c *Controller) UsageSeries(ctx context.Context, q *atollpb.UsageQuery) (*atollpb.UsageSeries, error) {
	request := &atollpb.ReportsRequest{Usage: q}
	if period, _ := pastusage.PeriodNamed(q.Period); period.Step == pastusage.Step {
		request.HistoryOf = q.NamespaceId // A leader of an earlier release answers this instead.
	}
	response, err := c.requestReportsFromLeader(ctx, request)
	if err != nil {
		return nil, err
	}
	series := response.Usage
	if series == nil {
		const warning = "the metadata leader runs an earlier release, which keeps only the last hour of each namespace"
		return &atollpb.UsageSeries{Points: response.History, Warnings: []string{warning}}, nil
	}
	for _, warning := range c.archive.files.Warnings(time.Now(), c.node.NodeID()) {
		if !slices.Contains(series.Warnings, warning) {
			series.Warnings = append(series.Warnings, warning)
		}
	}
	return series, nil
}

func (c *Controller) localUsageSeries(q *atollpb.UsageQuery) *atollpb.UsageSeries {
	period, ok := pastusage.PeriodNamed(q.Period)
	if !ok {
		return &atollpb.UsageSeries{Warnings: []string{fmt.Sprintf("the metadata leader doesn't know the period %q", q.Period)}}
	}
	state, now := c.node.State(), time.Now()
	c.collectMarks(state)
	marks, complete := c.archive.Marks(now, period)
	series := &atollpb.UsageSeries{Warnings: c.archive.files.Warnings(now, c.node.NodeID())}
	if !complete {
		series.Warnings = append(series.Warnings, fmt.Sprintf("only the cluster's last %d failovers and moves are marked", pastusage.MarksMax))
	}
	if !feature.PastUsage.EnabledAt(state.Format()) {
		series.Warnings = append(series.Warnings,
			fmt.Sprintf("until the upgrade to format version %d is finished, the past usage is kept only in the metadata leader's memory", feature.PastUsage.Format()))
	}
	switch {
	case q.NamespaceId != 0:
		if n := state.Namespace(q.NamespaceId); n != nil {
			series.Points = c.namespacePoints(state, n, period)
			series.Marks = slices.DeleteFunc(marks, func(m *atollpb.UsageMark) bool { return !pastusage.Concerns(m, n) })
		}
	case q.DataNode != "":
		group := state.GroupOfNode(q.DataNode).GetId()
		series.Points = c.archive.Points(now, pastusage.Subject{Node: q.DataNode}, period, pastusage.Recent{})
		series.Marks = slices.DeleteFunc(marks, func(m *atollpb.UsageMark) bool { return !pastusage.ConcernsGroup(m, group) })
	default:
		series.Points = c.archive.Points(now, pastusage.Subject{}, period, pastusage.Recent{})
		series.Marks = marks
	}
	return series
}
