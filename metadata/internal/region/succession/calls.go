package succession

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// These timeouts are multiplied by the timeout scale.
	stepTimeout = 3 * time.Second
	idleTimeout = 10 * time.Second // For each part of a state, since the whole may be large and the link slow.

	partBytes = 256 << 10
)

// Server implements atollpb.SuccessionServer.
type Server struct {
	atollpb.UnimplementedSuccessionServer
	Node *consensus.Node
}

// Vote takes a step, and describes the node.
func (s Server) Vote(stream atollpb.Succession_VoteServer) error {
	request, err := stream.Recv()
	if err != nil {
		return err
	}
	var state *raftfsm.State
	if request.Step == fence.Accept {
		state, err = receiveState(func() ([]byte, error) {
			part, err := stream.Recv()
			return part.GetState(), err
		})
	}
	if err == nil {
		err = s.Node.TakeStep(request, state)
	}
	if err != nil {
		return status.Error(codes.Unavailable, err.Error())
	}
	return stream.SendAndClose(s.Node.Vote())
}

// Fetch sends one of the node's states.
func (s Server) Fetch(r *atollpb.FetchStateRequest, stream atollpb.Succession_FetchServer) error {
	parts := partWriter(func(part []byte) error { return stream.Send(&atollpb.FetchStateResponse{State: part}) })
	switch {
	case r.Kind == atollpb.StateKind_STATE_KIND_SALVAGED:
		salvaged, err := s.Node.Salvaged()
		if err != nil {
			return err
		}
		return salvaged.State.WriteSnapshot(parts)
	case r.Kind == atollpb.StateKind_STATE_KIND_ACCEPTED:
		state, err := s.Node.Accepted(r.LogId)
		if err != nil {
			return err
		}
		return state.WriteSnapshot(parts)
	case r.Kind != atollpb.StateKind_STATE_KIND_SNAPSHOT || r.Joiner == nil:
		return status.Error(codes.InvalidArgument, "the request has an unknown kind, or lacks the joining node")
	}
	meta, snapshot, err := s.Node.OpenSnapshot(r.Joiner)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	encoded, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	if err := stream.Send(&atollpb.FetchStateResponse{SnapshotMeta: encoded}); err != nil {
		return err
	}
	_, err = io.Copy(parts, snapshot)
	return err
}

// partWriter sends what is written to it in messages of bounded size.
type partWriter func(part []byte) error

func (send partWriter) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, partBytes) {
		if err := send(bytes.Clone(part)); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// receiveState reads parts until io.EOF, and decodes them. The encoding has a checksum, so a truncated state is refused.
func receiveState(next func() ([]byte, error)) (*raftfsm.State, error) {
	var encoded bytes.Buffer
	for {
		part, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		encoded.Write(part)
	}
	fsm, err := raftfsm.Backup(&encoded)
	if err != nil {
		return nil, err
	}
	return fsm.State(), nil
}

// answer is the outcome of a step on one node.
type answer struct {
	addr string
	vote *atollpb.SuccessionVote // Nil after an error.
	err  error
}

// askAll sends a step to several nodes at once, and yields their answers as they arrive.
func (s *Service) askAll(ctx context.Context, addrs []string, r *atollpb.SuccessionRequest, state *raftfsm.State) iter.Seq[answer] {
	return func(yield func(answer) bool) {
		var calls sync.WaitGroup
		defer calls.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		answers := make(chan answer, len(addrs))
		for _, addr := range addrs {
			calls.Go(func() {
				vote, err := s.ask(ctx, addr, r, state)
				s.Observe(vote.GetClaim())
				s.Observe(vouchedFor(vote.GetFence().GetSuccessor()))
				answers <- answer{addr, vote, explain(err)}
			})
		}
		for range addrs {
			if !yield(<-answers) {
				return
			}
		}
	}
}

// Describe asks metadata nodes about their Raft logs, and returns the answers by address. It leaves out the nodes that don't answer.
func (s *Service) Describe(ctx context.Context, addrs []string) map[string]*atollpb.SuccessionVote {
	votes := map[string]*atollpb.SuccessionVote{}
	for answer := range s.askAll(ctx, addrs, &atollpb.SuccessionRequest{}, nil) {
		if answer.err == nil {
			votes[answer.addr] = answer.vote
		}
	}
	return votes
}

// vouchedFor returns a copy of a claim that a metadata node has believed, marked as a metadata node's. It returns nil for nil.
func vouchedFor(claim *lineage.Claim) *lineage.Claim {
	claim = lineage.Brief(claim)
	if claim != nil {
		claim.Voter = true
	}
	return claim
}

// explain words the error of a call for an operator.
func explain(err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.Canceled, codes.DeadlineExceeded:
		return errors.New("it doesn't answer")
	case codes.Unimplemented:
		return errors.New("it runs an earlier release, or is no metadata node")
	}
	return errors.New(status.Convert(err).Message())
}

func (s *Service) ask(ctx context.Context, addr string, r *atollpb.SuccessionRequest, state *raftfsm.State) (*atollpb.SuccessionVote, error) {
	conn, err := s.node.Peers().Conn(addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(s.scale.Scale(stepTimeout), cancel)
	defer timeout.Stop()
	stream, err := atollpb.NewSuccessionClient(conn).Vote(ctx, grpc.WaitForReady(true))
	if err != nil {
		return nil, err
	}
	err = stream.Send(r)
	if err == nil && state != nil {
		err = state.WriteSnapshot(partWriter(func(part []byte) error {
			timeout.Reset(s.scale.Scale(idleTimeout))
			return stream.Send(&atollpb.SuccessionRequest{State: part})
		}))
	}
	if err != nil && !errors.Is(err, io.EOF) { // After io.EOF, the answer has the cause.
		return nil, err
	}
	return stream.CloseAndRecv()
}

// fetch returns one of a node's states, and for a snapshot also Raft's description.
func (s *Service) fetch(ctx context.Context, addr string, r *atollpb.FetchStateRequest) (*raft.SnapshotMeta, *raftfsm.State, error) {
	conn, err := s.node.Peers().Conn(addr)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(s.scale.Scale(idleTimeout), cancel)
	defer timeout.Stop()
	stream, err := atollpb.NewSuccessionClient(conn).Fetch(ctx, r)
	if err != nil {
		return nil, nil, explain(err)
	}
	var encodedMeta []byte
	state, err := receiveState(func() ([]byte, error) {
		timeout.Reset(s.scale.Scale(idleTimeout))
		part, err := stream.Recv()
		encodedMeta = append(encodedMeta, part.GetSnapshotMeta()...)
		return part.GetState(), err
	})
	if err != nil {
		return nil, nil, explain(err)
	}
	if logID := lineage.RaftLogID(state.Cluster()); logID != r.LogId {
		return nil, nil, fmt.Errorf("the node has moved to raft log %s", logID)
	}
	if r.Kind != atollpb.StateKind_STATE_KIND_SNAPSHOT {
		return nil, state, nil
	}
	meta := new(raft.SnapshotMeta)
	return meta, state, json.Unmarshal(encodedMeta, meta)
}
