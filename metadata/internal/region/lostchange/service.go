package lostchange

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/outage"
)

const (
	checkEvery    = 500 * time.Millisecond
	reportTimeout = time.Minute
	// reportsMax and viewBytesMax bound the memory for the views of data nodes.
	reportsMax   = 2
	viewBytesMax = 1 << 30
)

// Service runs on every metadata node, and implements atollpb.MetadataFailbackServer.
type Service struct {
	atollpb.UnimplementedMetadataFailbackServer
	node *consensus.Node
	gate *gate.Gate
	log  *slog.Logger

	asked        chan struct{}          // Closed once this process has asked the standby regions.
	receiving    chan struct{}          // A semaphore for the reports of data nodes.
	reportingOwn chan struct{}          // A semaphore for the report of this node's former states.
	reportedTo   atomic.Pointer[string] // The id of the Raft log that has those states' revocations.
}

// New returns a Service. Call Run to start its background work.
func New(node *consensus.Node, g *gate.Gate, log *slog.Logger) *Service {
	return &Service{
		node: node, gate: g, log: log,
		asked: make(chan struct{}), receiving: make(chan struct{}, reportsMax), reportingOwn: make(chan struct{}, 1),
	}
}

// Run announces promotions, and reports this node's former states, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	conn := func(addr string) (grpc.ClientConnInterface, error) { return s.node.Peers().Conn(addr) }
	announcer := failback.Announcer{Knowledge: s.knowledge, Conn: conn}
	announcer.AskStandbys(ctx)
	close(s.asked)
	tasks.Go(func() { announcer.Run(ctx) })
	var failures outage.Teller
	for range retry.Ticks(ctx, checkEvery) {
		if !s.owesReport(s.node.State()) {
			continue
		}
		err := s.reportFormerStates(ctx)
		if err == nil {
			continue
		}
		if tell, times := failures.RecordFailure(time.Now(), err.Error()); tell {
			s.log.Warn("can't report this node's metadata from before the promotion yet; retrying", "err", err, "times", times)
		}
	}
}

// AwaitStandbysAsked delays a data node's join until this process has asked whether another region was promoted. A region that restarts
// would otherwise choose primaries faster than the news arrives, take writes that are lost at once, and need full syncs.
func (s *Service) AwaitStandbysAsked(ctx context.Context) error {
	select {
	case <-s.asked:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Service) knowledge() failback.Knowledge {
	state := s.node.Committed()
	return failback.Knowledge{Own: s.node.ClaimOf(state), Successor: s.node.Successor(), Cluster: state.Cluster(), Nodes: state.Nodes()}
}

// Read is consensus.Node.Read for callers that check tokens. The result has the revocations that this node had before a promotion.
func (s *Service) Read(ctx context.Context) (*raftfsm.State, error) {
	reportedTo := s.reportedTo.Load() // A report that ends during the read may be missing in its result.
	state, err := s.node.Read(ctx)
	if err != nil || !needsReport(state, reportedTo) {
		return state, err
	}
	if err := s.reportFormerStates(ctx); err != nil {
		// The caller's own request has had no effect, whatever became of the report.
		return nil, fmt.Errorf("%w: report this node's metadata from before the promotion: %s", consensus.ErrNoLeader, err.Error())
	}
	return s.node.Read(ctx)
}

func (s *Service) owesReport(state *raftfsm.State) bool {
	return needsReport(state, s.reportedTo.Load())
}

func needsReport(state *raftfsm.State, reportedTo *string) bool {
	cluster := state.Cluster()
	if cluster.GetLineage().GetPromotionId() == "" {
		return false
	}
	if len(lineage.Witnesses(cluster)) > 0 { // The service would refuse the report, and the operator must be able to recover it.
		return false
	}
	return reportedTo == nil || *reportedTo != lineage.RaftLogID(cluster)
}

func (s *Service) reportFormerStates(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	select {
	case s.reportingOwn <- struct{}{}:
		defer func() { <-s.reportingOwn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	state, err := s.node.Read(ctx)
	if err != nil || !s.owesReport(state) {
		return err
	}
	formers, err := s.node.FormerStates()
	if err != nil {
		return err
	}
	for _, former := range formers {
		if err := s.reportState(ctx, state, former.Salvaged); err != nil {
			return err
		}
		if err := s.node.MarkReported(former.LogID); err != nil {
			s.log.Warn("this node will report its former metadata again at its next start", "err", err)
		}
	}
	s.reportedTo.Store(new(lineage.RaftLogID(state.Cluster())))
	return nil
}

func (s *Service) reportState(ctx context.Context, state, former *raftfsm.State) error {
	if former.Cluster() == nil || isReported(state, former.Claim()) {
		return nil
	}
	view, err := witness.ViewOf(former)
	if err != nil {
		return err
	}
	_, err = s.mergerFor(s.node.NodeID()).merge(ctx, state, view)
	return err
}

func (s *Service) mergerFor(nodeID string) merger {
	return merger{propose: s.node.Propose, nodeID: nodeID, log: s.log}
}

// Announce stops the node if a promotion has replaced its state.
func (s *Service) Announce(_ context.Context, r *atollpb.AnnounceRequest) (*atollpb.AnnounceResponse, error) {
	failback.Receive(s.gate, s.node.Committed().Cluster(), r)
	return &atollpb.AnnounceResponse{}, nil
}

// ReportBranch merges a data node's view. If that is known already, it answers after the first frame.
func (s *Service) ReportBranch(stream atollpb.MetadataFailback_ReportBranchServer) error {
	ctx := stream.Context()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	select {
	case s.receiving <- struct{}{}:
		defer func() { <-s.receiving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	state, err := s.node.Read(ctx)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	view := first.Frame
	claim := lineage.Of(view.GetCluster(), view.GetRevision())
	if !view.GetFull() || !lineage.Promoted(state.Claim(), claim) {
		return status.Error(codes.FailedPrecondition, "the report is not a full view from before a promotion that this node knows of")
	}
	answer := &atollpb.ReportBranchResponse{Revision: state.Revision(), HistoryId: state.Cluster().MetadataHistoryId}
	if isReported(state, claim) {
		return stream.SendAndClose(answer)
	}
	if err := receiveRest(view, stream.Recv); err != nil {
		return status.Errorf(codes.InvalidArgument, "receive the view: %v", err)
	}
	answer.Revision, err = s.mergerFor(first.NodeId).merge(ctx, state, view)
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	return stream.SendAndClose(answer)
}

// receiveRest merges the remaining frames into the first. The view must be whole, because a missing token counts as revoked.
func receiveRest(view *atollpb.ViewFrame, receive func() (*atollpb.ReportBranchRequest, error)) error {
	size := proto.Size(view)
	for !view.Last {
		next, err := receive()
		if err != nil {
			return err
		}
		if next.Frame.GetRevision() != view.Revision || next.Frame.GetCluster() != nil {
			return fmt.Errorf("a frame doesn't continue the view of revision %d", view.Revision)
		}
		size += proto.Size(next.Frame)
		if size > viewBytesMax {
			return fmt.Errorf("it has more than %d bytes", viewBytesMax)
		}
		proto.Merge(view, next.Frame)
	}
	return nil
}
