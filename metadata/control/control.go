// Package control holds the leader's soft state about data nodes, their reports, and the controllers
// that act on it: planned promotions, and the purge of deleted namespaces.
package control

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// LiveMax is the age up to which a report says that its node is live.
	LiveMax = 3 * time.Second
	// PromotionMax is how long a planned promotion may keep the primary from acknowledging writes.
	PromotionMax = 30 * time.Second

	tick         = time.Second
	pollInterval = 10 * time.Millisecond // of a follower that waits for the leader's reports
	noteBytesMax = 256
	purgeMax     = 1024        // tombstones that one command is about
	clockSkewMax = time.Minute // that clocks may differ by before it is said
)

// Config is what a Controller needs.
type Config struct {
	Node *consensus.Node
	Log  *slog.Logger
	// PromotionMax overrides the constant; 0 keeps it.
	PromotionMax time.Duration
	// TimeoutScale multiplies LiveMax, and how long the leader waits for a node's answer.
	TimeoutScale rpc.TimeoutScale
	// DialOptions are those of connections to data nodes.
	DialOptions []grpc.DialOption
}

// Report is the last report of a registered data node.
type Report struct {
	*atollpb.NodeReport               // only NodeId is set before the first one
	Age                 time.Duration // since the leader received it, or since it became leader
	Live                bool
}

// clock returns what the node's clock shows now; false if it hasn't told yet, or is of a version that doesn't.
func (r Report) clock() (time.Time, bool) {
	return time.UnixMilli(r.GetTimeMs()).Add(r.Age), r.GetTimeMs() != 0
}

// Controller keeps the reports on the leader, and answers for them on every node.
type Controller struct {
	config Config
	node   *consensus.Node
	log    *slog.Logger

	mu       sync.Mutex
	term     uint64 // that the rest belongs to
	since    time.Time
	reports  map[string]receivedReport
	formats  map[string]formatReport // by metadata node
	reported chan struct{}           // closed at the next report

	promotions    map[uint64]time.Time // those under way by their revisions, and since when Run has seen them
	purgeRevision uint64               // of the last state, as Run saw it, without a tombstone to drop
	slowClock     string               // node whose clock Run has said to be behind

	failoverCounts   causeCounts
	leadershipChecks *batcher                       // of the majority that follows this node
	failovers        map[uint32]*failoverController // by group, of failoverTerm
	failoverTerm     uint64

	behindIDs []string  // of the nodes that are behind, as runFormatUpgrade saw them
	behindAt  time.Time // when the log names them next
}

type receivedReport struct {
	report *atollpb.NodeReport // without uses
	at     time.Time
	uses   *nodeUsage
}

// New returns a controller; Run makes it act.
func New(config Config) *Controller {
	if config.PromotionMax == 0 {
		config.PromotionMax = PromotionMax
	}
	if len(config.DialOptions) == 0 {
		config.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	return &Controller{
		config: config, node: config.Node, log: config.Log,
		reports: map[string]receivedReport{}, reported: make(chan struct{}),
		leadershipChecks: newBatcher(), failoverCounts: causeCounts{counts: map[Cause]int{}},
	}
}

func (c *Controller) liveMax() time.Duration { return c.config.TimeoutScale.Of(LiveMax) }

// lead returns the term in which this node leads, with the soft state of that term. It takes mu.
func (c *Controller) lead() (uint64, bool) {
	term, ok := c.node.Leading()
	if !ok {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != term {
		c.term, c.since, c.reports, c.formats = term, time.Now(), map[string]receivedReport{}, map[string]formatReport{}
	}
	return term, true
}

// HandleReport takes a data node's report, or hands it to the leader. It answers FailedPrecondition to a
// node that isn't registered with that incarnation and address, and Unavailable when there is no leader.
func (c *Controller) HandleReport(ctx context.Context, r *atollpb.ReportRequest) (*atollpb.ReportResponse, error) {
	if r.ClusterId != c.node.ClusterID() {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v", r.Report.GetNodeId(), consensus.ErrForeign)
	}
	if _, ok := c.lead(); !ok {
		_, leader, err := c.node.LeaderClient()
		if err == nil && r.Forwarded { // two nodes that each take the other for the leader must not hand it to and fro
			err = consensus.ErrNoLeader
		}
		if err != nil {
			return nil, status.Error(codes.Unavailable, err.Error())
		}
		r.Forwarded = true
		return leader.Report(ctx, r)
	}
	state := c.node.State()
	node := state.Node(r.Report.GetNodeId())
	if node == nil || node.Incarnation != r.Report.Incarnation {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q is not registered with this incarnation", r.Report.GetNodeId())
	}
	if at := r.Report.ClusterAddr; at != "" && at != node.ClusterAddr { // an earlier version doesn't tell
		return nil, status.Errorf(codes.FailedPrecondition, "node %q is registered at %s, not at %s", node.Id, node.ClusterAddr, at)
	}
	if refusal := state.Reads(node.Id, r.Report.FormatVersion); refusal != nil { // an earlier program was started just when the version was raised
		return nil, status.Error(codes.FailedPrecondition, refusal.Message)
	}
	if len(r.Report.Note) > noteBytesMax {
		r.Report.Note = strings.ToValidUTF8(r.Report.Note[:noteBytesMax], "")
	}
	c.mu.Lock()
	c.reports[r.Report.NodeId] = receivedReport{r.Report, time.Now(), c.takeUses(state, r.Report)}
	close(c.reported)
	c.reported = make(chan struct{})
	c.mu.Unlock()
	return &atollpb.ReportResponse{Revision: state.Revision()}, nil
}

// Reports returns the last report of every registered node, by id, without its uses.
func (c *Controller) Reports(ctx context.Context) ([]Report, error) {
	return c.reportsWith(ctx, &atollpb.ReportsRequest{})
}

// Uses returns the last report of every registered node, by id, with all that it has told of its uses of a
// namespace and of the namespace's tokens.
func (c *Controller) Uses(ctx context.Context, namespaceID uint64) ([]Report, error) {
	return c.reportsWith(ctx, &atollpb.ReportsRequest{NamespaceId: namespaceID})
}

// UsesOf is Uses for several namespaces, without what was told of tokens.
func (c *Controller) UsesOf(ctx context.Context, namespaceIDs []uint64) ([]Report, error) {
	return c.reportsWith(ctx, &atollpb.ReportsRequest{NamespaceIds: namespaceIDs})
}

func (c *Controller) reportsWith(ctx context.Context, r *atollpb.ReportsRequest) ([]Report, error) {
	if _, ok := c.lead(); ok {
		return c.localReports(r), nil
	}
	leader, _, err := c.node.LeaderClient()
	if err != nil {
		return nil, err
	}
	r.ClusterId = c.node.ClusterID()
	response, err := leader.Reports(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("ask the leader for reports: %w: %w", consensus.ErrNoLeader, err)
	}
	var reports []Report
	for _, e := range response.Entries {
		age := time.Duration(e.AgeMs) * time.Millisecond
		reports = append(reports, Report{e.Report, age, age <= c.liveMax()})
	}
	return reports, nil
}

// localReports returns the reports that this node, the leader, has. A node that has not reported to it yet counts
// as live until the leader is old enough to know better: else a wait for every live node would pass over
// all of them after a change of leader. They come with the uses that r asks for.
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
			report = last.uses.with(report, state, r)
		}
		reports = append(reports, Report{report, age, age <= c.liveMax()})
	}
	return reports
}

// HandleReports answers Consensus.Reports.
func (c *Controller) HandleReports(_ context.Context, r *atollpb.ReportsRequest) (*atollpb.ReportsResponse, error) {
	if r.ClusterId != c.node.ClusterID() {
		return nil, status.Error(codes.FailedPrecondition, consensus.ErrForeign.Error())
	}
	if _, ok := c.lead(); !ok {
		return nil, status.Error(codes.Unavailable, consensus.ErrNoLeader.Error())
	}
	response := &atollpb.ReportsResponse{}
	for _, report := range c.localReports(r) {
		response.Entries = append(response.Entries, &atollpb.ReportsResponse_Entry{
			Report: report.NodeReport, AgeMs: report.Age.Milliseconds(),
		})
	}
	return response, nil
}

// Lag names the registered nodes that have not applied a revision, as far as the leader has heard.
type Lag struct {
	Nodes       []string // every one of them
	Unreachable []string // those of them that are not live: they may act on the state before
}

// WaitApplied waits at most d for every live data node to report a view at or above a revision. Where
// nobody can say who has applied it, every registered node lags.
func (c *Controller) WaitApplied(ctx context.Context, revision uint64, d time.Duration) Lag {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		c.mu.Lock()
		reported := c.reported
		c.mu.Unlock()
		lag, err := c.lag(ctx, revision)
		if err == nil && len(lag.Nodes) == len(lag.Unreachable) {
			return lag
		}
		wait := tick
		if _, ok := c.node.Leading(); !ok {
			wait = pollInterval
		}
		poll := time.NewTimer(wait)
		select {
		case <-reported:
		case <-poll.C:
		case <-timer.C:
			poll.Stop()
			return lag
		case <-ctx.Done():
			poll.Stop()
			return lag
		}
		poll.Stop()
	}
}

func (c *Controller) lag(ctx context.Context, revision uint64) (lag Lag, err error) {
	reports, err := c.Reports(ctx)
	if err != nil {
		for node := range c.node.State().Nodes() {
			lag.Nodes = append(lag.Nodes, node.Id)
		}
		return lag, err
	}
	for _, r := range reports {
		if r.ViewRevision >= revision {
			continue
		}
		lag.Nodes = append(lag.Nodes, r.NodeId)
		if !r.Live {
			lag.Unreachable = append(lag.Unreachable, r.NodeId)
		}
	}
	return lag, nil
}

// Promote makes a replica the primary. Without acceptLoss it begins a planned promotion, which loses
// nothing and needs the present primary; the result's revision is that of its beginning. With acceptLoss
// a new history begins at once. The target has to be live and to hold the group's data in both cases.
func (c *Controller) Promote(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Result, error) {
	state, err := c.node.Read(ctx)
	if err != nil {
		return raftfsm.Result{}, err
	}
	reports, err := c.Reports(ctx)
	if err != nil {
		return raftfsm.Result{}, err
	}
	group := state.GroupOf(target)
	if state.Node(target) != nil && group.GetPrimary() != target && !repeated(state, o) {
		if err := promotable(group, reports, target, acceptLoss, c.liveMax()); err != nil {
			return raftfsm.Result{}, err
		}
	}
	if acceptLoss {
		data := find(reports, target).GetWritten().GetHistoryId()
		return c.node.Propose(ctx, &raftfsm.ForcePromotion{Target: target, NewHistoryID: newID(), DataHistoryID: data}, o)
	}
	return c.node.Propose(ctx, &raftfsm.BeginPromotion{Target: target}, o)
}

// repeated reports whether the state machine will answer from memory.
func repeated(state *raftfsm.State, o consensus.ProposeOptions) bool {
	_, ok := state.Recall(o.RequestID, o.Digest)
	return ok
}

// promotable checks what only reports can say; the state machine checks the rest.
func promotable(group *atollpb.Group, reports []Report, target string, acceptLoss bool, liveMax time.Duration) error {
	refuse := func(format string, args ...any) error {
		return &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: "node", Message: fmt.Sprintf(format, args...)}
	}
	find := func(id string) Report {
		i := slices.IndexFunc(reports, func(r Report) bool { return r.NodeId == id })
		if i < 0 || !reports[i].Live || reports[i].State == atollpb.NodeState_NODE_STATE_UNSPECIFIED {
			return Report{}
		}
		return reports[i]
	}
	t := find(target)
	better := ahead(group, reports, t)
	switch {
	case !t.Live:
		return refuse("node %q has not reported within %v: it can't be promoted", target, liveMax)
	case acceptLoss && t.Written.GetEpoch() > group.Epoch: // the metadata was restored from a backup of before it was the primary
		return nil
	case t.State != atollpb.NodeState_NODE_STATE_SERVING:
		return refuse("node %q is not serving yet: it can't be promoted", target)
	case t.Written.GetHistoryId() != group.HistoryId:
		return refuse("node %q holds another history than the group's: it can't be promoted", target)
	case t.Syncing && !acceptLoss:
		return refuse("node %q is taking a full sync: it can't be promoted before that has ended", target)
	case t.Syncing && better != "":
		return refuse("node %q is taking a full sync, and what it shows is old: node %q has more", target, better)
	case !acceptLoss && !find(group.Primary).Live && !replaceable(group, target):
		return refuse("the primary, node %q, has not reported within %v: promoting without it may lose acknowledged writes, which takes atoll group promote --accept-loss", group.Primary, liveMax)
	}
	return nil
}

// ahead returns a live replica that serves more of the group's history than t, empty if there is none.
func ahead(group *atollpb.Group, reports []Report, t Report) string {
	for _, r := range reports {
		if r.Live && !r.Syncing && r.NodeId != group.Primary && r.State == atollpb.NodeState_NODE_STATE_SERVING &&
			r.Written.GetHistoryId() == group.HistoryId && r.Written.GetIndex() > t.Written.GetIndex() {
			return r.NodeId
		}
	}
	return ""
}

// newID returns 130 random bits in letters and digits.
func newID() string { return strings.ToLower(rand.Text()) }
