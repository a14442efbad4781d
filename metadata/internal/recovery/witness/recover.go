package witness

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/watch"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	recoverTimeout = 80 * time.Second
	adoptTimeout   = 30 * time.Second // For the nodes to receive the new lineage.
	adoptPollEvery = 100 * time.Millisecond
	// graceMin is how long deleted namespaces can be undeleted after a recovery, as after a restore.
	graceMin = 24 * time.Hour
	// linesMax bounds each list in a response. The leader's log has all lines.
	linesMax = 1000
)

// Server implements atollpb.MetadataHistoryServer.
type Server struct {
	atollpb.UnimplementedMetadataHistoryServer
	Service *Service
}

// Inspect describes this node's committed state.
func (s Server) Inspect(r *atollpb.InspectRequest, stream grpc.ServerStreamingServer[atollpb.InspectResponse]) error {
	if err := s.Service.awaitProgress(stream.Context(), r); err != nil {
		return err
	}
	state := s.Service.node.Committed()
	if err := stream.Send(&atollpb.InspectResponse{Claim: s.Service.node.ClaimOf(state)}); err != nil {
		return err
	}
	if state.Cluster() == nil || !r.GetView() {
		return nil
	}
	return watch.SendFullView(state, func(frame *atollpb.ViewFrame) error {
		return stream.Send(&atollpb.InspectResponse{Frame: frame})
	})
}

// Recover carries out a recovery that another metadata node has forwarded.
func (s Server) Recover(ctx context.Context, r *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
	response, err := s.Service.recoverAsLeader(ctx, r)
	if err != nil {
		return nil, status.Error(codes.Aborted, err.Error())
	}
	return response, nil
}

// Recover makes the leader continue from the newest state that any node has. The errors are those of package consensus.
func (s *Service) Recover(ctx context.Context, r *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, recoverTimeout)
	defer cancel()
	_, addr, ok := s.node.Leader()
	if !ok {
		return nil, consensus.ErrNoLeader
	}
	if len(lineage.Witnesses(s.node.State().Cluster())) == 0 { // The leader may run an earlier release.
		return &atollpb.RecoverResponse{Refused: errNoWitness.Error()}, nil
	}
	if s.leads() {
		return s.recoverAsLeader(ctx, r)
	}
	conn, err := s.node.Peers().Conn(addr)
	if err != nil {
		return nil, err
	}
	response, err := atollpb.NewMetadataHistoryClient(conn).Recover(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", consensus.ErrIndeterminate, err)
	}
	return response, nil
}

var errNoWitness = errors.New("there is nothing to recover: no node is known to have metadata that the service lacks")

func (s *Service) recoverAsLeader(ctx context.Context, r *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
	s.recovering.Lock()
	defer s.recovering.Unlock()
	p, err := s.prepare(ctx, r)
	if err == nil && !r.DryRun {
		err = s.install(ctx, p, r)
	}
	if errors.Is(err, consensus.ErrIndeterminate) {
		return nil, err
	}
	if err != nil {
		return &atollpb.RecoverResponse{Refused: err.Error()}, nil
	}
	return &atollpb.RecoverResponse{
		From: p.winner.id, FromRevision: p.winner.claim.Revision, Revision: p.revision,
		Notes: shorten(p.notes), Losses: shorten(p.losses), Absent: shorten(p.absent),
	}, nil
}

func shorten(lines []string) []string {
	if len(lines) <= linesMax {
		return lines
	}
	return append(lines[:linesMax:linesMax], fmt.Sprintf("%d more, which the metadata leader logs", len(lines)-linesMax))
}

func (s *Service) prepare(ctx context.Context, r *atollpb.RecoverRequest) (*plan, error) {
	state, err := s.node.Read(ctx)
	if err != nil {
		return nil, err
	}
	if len(lineage.Witnesses(state.Cluster())) == 0 {
		return nil, errNoWitness
	}
	claim := s.node.ClaimOf(state)
	service := &holding{address: address{keyOf(claim), claim.ClusterAddr}, claim: claim}
	service.view, err = ViewOf(state)
	if err != nil {
		return nil, err
	}
	found, err := s.survey(ctx, service)
	if err != nil {
		return nil, err
	}
	return newPlan(state, found, r)
}

// ViewOf returns a copy of the records that a state's full view has, in one frame.
func ViewOf(state *raftfsm.State) (*atollpb.ViewFrame, error) {
	view := new(atollpb.ViewFrame)
	err := watch.SendFullView(state, func(frame *atollpb.ViewFrame) error {
		proto.Merge(view, frame)
		return nil
	})
	return view, err
}

func (s *Service) install(ctx context.Context, p *plan, r *atollpb.RecoverRequest) error {
	lines := []string{fmt.Sprintf("continues revision %d of %v", p.winner.claim.Revision, p.winner.nodeKey)}
	lines = append(lines, p.losses...)
	lines = append(lines, p.notes...)
	for _, line := range lines {
		s.log.Warn("recovering the metadata", "detail", line)
	}
	now := time.Now()
	recovered := p.state.Recover(raftfsm.Recovery{
		View: p.view, ForkRevision: p.forkWith(p.service), Revision: p.revision, HistoryID: newID(), Revoke: p.revoke,
		Partial:      len(p.absent) > 0 && p.winner != p.service,
		GraceUntilMs: now.Add(graceMin).UnixMilli(), TimeMs: now.UnixMilli(), Actor: r.Actor, Source: r.Source, Notes: lines,
	})
	if err := s.node.Install(ctx, recovered); err != nil {
		return err
	}
	for _, at := range s.awaitAdoption(ctx, p) {
		p.absent = append(p.absent, at.String())
	}
	return nil
}

// awaitAdoption waits until the remaining nodes that have answered the survey have the new lineage. It returns those that don't.
func (s *Service) awaitAdoption(ctx context.Context, p *plan) []address {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	var waiting []address
	for _, at := range addressesIn(p.view) {
		if node := p.nodes[at.nodeKey]; node != nil {
			waiting = append(waiting, node.address)
		}
	}
	for len(waiting) > 0 && retry.Sleep(ctx, adoptPollEvery) {
		var behind []address
		for i, node := range s.inspectAll(ctx, waiting) {
			if node == nil || node.claim.GetRevision() < p.revision {
				behind = append(behind, waiting[i])
			}
		}
		waiting = behind
	}
	return waiting
}

func newID() string { return strings.ToLower(rand.Text()) }
