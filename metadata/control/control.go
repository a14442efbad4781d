// Package control runs the metadata leader's controllers, and keeps the data nodes' status reports in memory for them.
// The controllers perform failovers and switchovers, purge deleted namespaces, raise the cluster's format version, and
// assign backups to a data node. On a follower, the package forwards requests to the leader.
//
// Each replication group that has a failover configuration (a group.Record) gets a failoverController. Groups in a
// cluster of format version 1 have no such configuration, and support only switchovers (see stepLegacySwitchover).
package control

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/tenancy/nameindex"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

const (
	// LiveMax is how long a data node counts as live after its last report, before Config.TimeoutScale is applied.
	LiveMax = 3 * time.Second
	// PromotionMax is how long a switchover may wait for its target before it is aborted.
	PromotionMax = 30 * time.Second

	tick         = time.Second
	pollInterval = 10 * time.Millisecond // Interval for polling reports when no notification is available.
	noteBytesMax = 256
	purgeMax     = 1024        // Maximum number of deleted namespaces in one Raft command.
	clockSkewMax = time.Minute // A warning is logged if a slow clock delays a purge by more than this.
)

// Config configures a Controller.
type Config struct {
	Node *consensus.Node
	Log  *slog.Logger
	// PromotionMax overrides the constant of the same name, unless it is 0.
	PromotionMax time.Duration
	// TimeoutScale multiplies LiveMax, and the timeouts of the leader's calls to other nodes.
	TimeoutScale rpc.TimeoutScale
	// FailoverOnRefusal makes a refused connection end a primary's lease, although a firewall may have refused it.
	FailoverOnRefusal bool
	// UpgradeHold keeps the cluster from raising its format version by itself, whichever node leads.
	UpgradeHold bool
	// DialOptions are used for connections to data nodes. The default is plain text.
	DialOptions []grpc.DialOption
	// Machine is the computer that the node runs on. The zero value is the real one.
	Machine machine.Machine
	// Dir, if it is set, is where the node stores its retention clock. That keeps a jump of the wall clock from ending the DeleteGrace
	// of deleted namespaces early. The past usage is stored there too.
	Dir         string
	DeleteGrace time.Duration
}

// Report is the latest status report of a registered data node.
type Report struct {
	// Until the node has reported, only NodeId and Incarnation (the id of its data directory) are set.
	*atollpb.NodeReport
	Age  time.Duration // Time since the report arrived or, if there is none, since the leader was elected.
	Live bool
}

// estimateNodeTime estimates the current time on the node's clock. It returns false if the node has not reported its time, which
// older releases don't do.
func (r Report) estimateNodeTime() (time.Time, bool) {
	return time.UnixMilli(r.GetTimeMs()).Add(r.Age), r.GetTimeMs() != 0
}

// Controller runs on every metadata node. On the leader it stores the data nodes' reports and runs the controllers. On
// a follower it forwards requests to the leader.
type Controller struct {
	config Config
	node   *consensus.Node
	log    *slog.Logger

	mu        sync.Mutex
	term      uint64 // The Raft term in which the fields since, reports and formats were filled.
	since     time.Time
	reports   map[string]receivedReport
	formats   map[string]formatReport // Keyed by metadata node id.
	reported  broadcast.Signal        // Announces each report.
	pastUsage *pastusage.Store
	recorder  *pastusage.Recorder // Only recordSteps uses or replaces it. Others read its id.
	rescore   map[uint64]struct{} // Namespaces whose usage has changed since ranker scored them. Nil without a ranking.

	shardRates shardRates // Guarded by mu, and reset in each term.

	retention *retention.Clock // Only Run uses it. It is nil without Config.Dir.

	archive usageArchive

	ranker ranker
	names  *nameindex.Index

	// When Run first saw each pending switchover of a group without automatic failover. Keyed by the switchover's revision.
	legacySwitchovers map[uint64]time.Time
	purgeRevision     uint64 // The last revision at which Run found no deleted namespace that all nodes had purged.
	slowClock         string // The node whose slow clock Run last warned about.

	failoverCounts   causeCounts
	leadershipChecks *batcher                       // Shares one check of Raft leadership among concurrent lease requests.
	failovers        map[uint32]*failoverController // Keyed by group id. They belong to failoverTerm.
	failoverTerm     uint64

	lastLiveness atomic.Pointer[timedLiveness]

	behindIDs []string  // The nodes that blocked the format upgrade at the last check.
	behindAt  time.Time // When behindIDs is logged next.
}

type receivedReport struct {
	report *atollpb.NodeReport // The report without its usage statistics, which are in the field uses.
	at     time.Time
	uses   *nodeUsage
}

// New returns a Controller. Call Run to start its background work.
func New(config Config) *Controller {
	config.PromotionMax = cmp.Or(config.PromotionMax, PromotionMax)
	if len(config.DialOptions) == 0 {
		config.DialOptions = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	return &Controller{
		config: config, node: config.Node, log: config.Log,
		reports:   map[string]receivedReport{},
		pastUsage: pastusage.New(pastusage.BytesMax), names: nameindex.New(config.Node),
		recorder:         pastusage.NewRecorder(),
		archive:          usageArchive{files: pastusage.NewFiles(config.Machine, filepath.Join(config.Dir, consensus.UsageHistoryDir), config.Log)},
		leadershipChecks: newBatcher(), failoverCounts: causeCounts{counts: map[Cause]int{}},
	}
}

func (c *Controller) livenessTimeout() time.Duration { return c.config.TimeoutScale.Scale(LiveMax) }

// leaderTerm reports whether this node is the Raft leader, and returns its term. On the first call in a new term it discards
// the reports of the previous term. The caller must not hold mu.
func (c *Controller) leaderTerm() (uint64, bool) {
	term, ok := c.node.ReadyLeaderTerm()
	if !ok {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.term != term {
		c.shardRates = shardRates{}
		c.term = term
		c.since = time.Now()
		c.reports = map[string]receivedReport{}
		c.formats = map[string]formatReport{}
	}
	return term, true
}

// loopNode is the node as the controllers' loops see it. They learn their term from leaderTerm, so that no step reads the reports
// of an earlier term.
type loopNode struct {
	*consensus.Node
	controller *Controller
}

// ReadyLeaderTerm implements leadership.Node.
func (n loopNode) ReadyLeaderTerm() (uint64, bool) { return n.controller.leaderTerm() }

func (c *Controller) loopNode() loopNode { return loopNode{c.node, c} }

// leaderToForwardTo returns a client of the leader, to which a follower forwards a data node's request. A request is
// forwarded only once, because two nodes may each believe that the other is the leader. Errors are gRPC statuses.
func (c *Controller) leaderToForwardTo(forwarded bool) (atollpb.MetadataClient, error) {
	_, leader, err := c.node.LeaderClient()
	if err == nil && forwarded {
		err = consensus.ErrNoLeader
	}
	if err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return leader, nil
}

// HandleReport stores a data node's status report, or forwards it to the leader. It returns FailedPrecondition if the
// node is not registered with the data directory and address in the report, and Unavailable if there is no leader.
func (c *Controller) HandleReport(ctx context.Context, r *atollpb.ReportRequest) (*atollpb.ReportResponse, error) {
	if r.ClusterId != c.node.ClusterID() {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q %v", r.Report.GetNodeId(), consensus.ErrForeign)
	}
	if _, ok := c.leaderTerm(); !ok {
		leader, err := c.leaderToForwardTo(r.Forwarded)
		if err != nil {
			return nil, err
		}
		r.Forwarded = true
		return leader.Report(ctx, r)
	}
	state := c.node.State()
	node := state.Node(r.Report.GetNodeId())
	if node == nil || node.Incarnation != r.Report.Incarnation {
		return nil, status.Errorf(codes.FailedPrecondition, "node %q is not registered, or is registered with a different data directory", r.Report.GetNodeId())
	}
	if at := r.Report.ClusterAddr; at != "" && at != node.ClusterAddr { // Older releases don't report their address.
		return nil, status.Errorf(codes.FailedPrecondition, "node %q is registered at %s, not at %s", node.Id, node.ClusterAddr, at)
	}
	// A node of an older release may have started just as the cluster's format version was raised.
	if refusal := state.CheckFormatReadable(node.Id, r.Report.FormatVersion); refusal != nil {
		return nil, status.Error(codes.FailedPrecondition, refusal.Message)
	}
	if len(r.Report.Note) > noteBytesMax {
		r.Report.Note = strings.ToValidUTF8(r.Report.Note[:noteBytesMax], "")
	}
	c.mu.Lock()
	c.reports[r.Report.NodeId] = receivedReport{r.Report, time.Now(), c.accumulateUsage(state, r.Report)}
	c.reported.Wake()
	c.mu.Unlock()
	return &atollpb.ReportResponse{Revision: state.Revision(), Liveness: c.unavailableNodes()}, nil
}

// Lag lists the registered data nodes that have not applied a revision, according to their latest reports.
type Lag struct {
	Nodes       []string // All nodes that lag.
	Unreachable []string // The lagging nodes that are not live. They may still be serving with older metadata.
}

// WaitApplied waits at most d until every live data node reports that it has applied a metadata revision, and returns
// the nodes that have not. If the reports can't be fetched, it returns every registered node.
func (c *Controller) WaitApplied(ctx context.Context, revision uint64, d time.Duration) Lag {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		reported := c.reported.Next()
		lag, err := c.measureViewLag(ctx, revision)
		if err == nil && len(lag.Nodes) == len(lag.Unreachable) {
			return lag
		}
		wait := tick
		if _, ok := c.node.ReadyLeaderTerm(); !ok {
			wait = pollInterval
		}
		select {
		case <-reported:
		case <-time.After(wait):
		case <-timer.C:
			return lag
		case <-ctx.Done():
			return lag
		}
	}
}

func (c *Controller) measureViewLag(ctx context.Context, revision uint64) (lag Lag, err error) {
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

// Promote makes a replica the primary. The replica must be live and hold the group's data.
//
// Without acceptLoss it begins a switchover, which loses no writes, and returns the revision at which the
// switchover began. With acceptLoss it performs a forced failover: the replica becomes primary at once, and the writes that
// it lacks are lost.
func (c *Controller) Promote(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Result, error) {
	command, err := c.PlanPromotion(ctx, target, acceptLoss, o)
	if err != nil {
		return raftfsm.Result{}, err
	}
	return c.node.Propose(ctx, command, o)
}

// PlanPromotion checks a switchover or a forced failover against the nodes' reports, and returns the command that Promote would propose.
func (c *Controller) PlanPromotion(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Command, error) {
	state, err := c.node.Read(ctx)
	if err != nil {
		return nil, err
	}
	reports, err := c.Reports(ctx)
	if err != nil {
		return nil, err
	}
	group := state.GroupOfNode(target)
	_, repeated := state.LookupRequest(o.RequestID, o.Digest) // the state machine answers a retry with the first result
	if state.Node(target) != nil && group.GetPrimary() != target && !repeated {
		if err := checkNewPrimary(state.Cluster(), group, reports, target, acceptLoss, c.livenessTimeout()); err != nil {
			return nil, err
		}
	}
	if acceptLoss {
		data := find(reports, target).GetWritten().GetHistoryId()
		force := &raftfsm.ForcePromotion{Target: target, NewHistoryID: newID(), DataHistoryID: data}
		if target == group.GetPrimary() && data != "" {
			force.KeepPrimary, err = c.waitsForOperator(ctx, group)
			if err != nil {
				return nil, err
			}
		}
		return force, nil
	}
	return &raftfsm.BeginPromotion{Target: target}, nil
}

// checkNewPrimary checks the preconditions of a switchover or a forced failover that depend on reports. The state machine checks the others.
func checkNewPrimary(cluster *atollpb.ClusterInfo, group *atollpb.Group, reports []Report, target string, acceptLoss bool, liveMax time.Duration) error {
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
	better := replicaAhead(group, reports, t)
	switch {
	case !t.Live:
		return refuse("node %q has not reported within %v: it can't become the primary", target, liveMax)
	// The metadata was restored from a backup that is older than the target's data.
	case acceptLoss && t.Written.GetEpoch() > group.Epoch:
		return nil
	case wasSetAside(cluster, group, t.Written):
		return refuse("node %q holds data from before the metadata was recovered, whose ids may now belong to other namespaces: it can't become the primary", target)
	case acceptLoss && awaitsPromotedData(group, t, find(group.Primary)):
		return nil
	// No node of a halted group serves.
	case acceptLoss && group.Record.GetWitness() != "" && t.Written.GetHistoryId() == group.HistoryId:
		return nil
	case t.State != atollpb.NodeState_NODE_STATE_SERVING && !(acceptLoss && awaitsCommit(t)):
		return refuse("node %q is not serving yet: it can't become the primary", target)
	case t.Written.GetHistoryId() != group.HistoryId:
		return refuse("node %q holds data from another replication history than its group's: it can't become the primary", target)
	case t.Syncing && !acceptLoss:
		return refuse("node %q is in a full sync: it can't become the primary until that has finished", target)
	case t.Syncing && better != "":
		return refuse("node %q is in a full sync, and its data is out of date: node %q has newer data", target, better)
	case !acceptLoss && !find(group.Primary).Live && !replaceable(group, target):
		return refuse("the primary, node %q, has not reported within %v: replacing it may lose acknowledged writes, and requires atoll group set-primary --accept-loss", group.Primary, liveMax)
	}
	return nil
}

// awaitsCommit reports whether a node would serve if a primary committed the last entries of its full sync. Released nodes
// report that state only by this note, whose text is therefore a constant of the protocol.
func awaitsCommit(r Report) bool { return r.GetNote() == group.NoteUncommittedSync }

// replicaAhead returns the id of a live, serving replica that has more of the group's log than t, or "" if there is
// none.
func replicaAhead(group *atollpb.Group, reports []Report, t Report) string {
	for _, r := range reports {
		if r.Live && !r.Syncing && r.NodeId != group.Primary && r.State == atollpb.NodeState_NODE_STATE_SERVING &&
			r.Written.GetHistoryId() == group.HistoryId && r.Written.GetIndex() > t.Written.GetIndex() {
			return r.NodeId
		}
	}
	return ""
}

// newID returns 130 random bits as lower-case letters and digits.
func newID() string { return strings.ToLower(rand.Text()) }

// isOutdated reports whether some node has metadata that the service lacks. The groups' records may then name the wrong primaries.
func (c *Controller) isOutdated() bool { return len(lineage.Witnesses(c.node.State().Cluster())) > 0 }
