package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Forward has the primary execute a session's writes in order, on one stream. See command.Node for the contract.
func (n *Node) Forward(ctx context.Context, session command.ForwardSession, calls [][][]byte, reply func(command.ForwardReply)) error {
	to, err := n.primaryOf(session.NamespaceID)
	if err != nil {
		return err
	}
	ctx, cancel := to.until(ctx)
	defer cancel(nil)
	defer n.watchPrimary(&to, session.SilenceMax, cancel)()
	stream, err := to.Forward(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	sent := make(chan error, 1)
	go func() { // This goroutine ends at the latest when cancel closes the stream.
		sent <- n.sendCalls(stream, to.id, to.epoch, session, calls)
	}()
	for i := range calls {
		r, err := stream.Recv()
		if err != nil {
			why := context.Cause(ctx)
			cancel(nil)
			errSend := <-sent
			if i == 0 && status.Code(err) == codes.FailedPrecondition {
				return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
			}
			return fmt.Errorf("forward to %s: %w", to.id, errors.Join(err, why, errSend))
		}
		to.alive.answers.Add(1)
		reply(command.ForwardReply{RESP: r.GetReply(), Index: r.GetIndex(), Epoch: cmp.Or(r.GetEpoch(), to.epoch), Refused: r.GetRefused(), Outcome: r.GetOutcome()})
	}
	return <-sent
}

// groupOf returns the group that owns a namespace. For namespace 0, which is a session that hasn't authenticated, it
// returns this node's group.
func (n *Node) groupOf(v *tenant.View, namespace uint64) *atollpb.Group {
	if namespace == 0 {
		return v.Group(n.member.GroupID())
	}
	return v.GroupOf(namespace)
}

type forwardClient = grpc.BidiStreamingClient[atollpb.ForwardRequest, atollpb.ForwardResponse]

// sendCalls sends the commands and leaves the stream open. The primary takes the end of the stream to mean that the
// last reply has arrived, and then releases that reply's memory.
func (n *Node) sendCalls(stream forwardClient, to string, epoch uint64, from command.ForwardSession, calls [][][]byte) error {
	for _, args := range calls {
		r := &atollpb.ForwardRequest{
			ClusterId: n.identity.ClusterID(), ToNodeId: to, Epoch: epoch, NamespaceId: from.NamespaceID, TokenId: from.TokenID,
			Db: uint32(from.DB), Protocol: uint32(from.Proto), Args: args, MinRevision: from.MinRevision,
			WireVersion: rpc.WireVersion, Probe: from.Probe, InOrder: true, Client: from.Client,
		}
		if err := stream.Send(r); err != nil {
			if errors.Is(err, io.EOF) {
				return nil // The stream is broken, and Recv returns the reason.
			}
			return err
		}
	}
	return nil
}

type replicationServer struct {
	atollpb.UnimplementedReplicationServer
	n *Node
}

func (s *replicationServer) Follow(stream grpc.BidiStreamingServer[atollpb.SinkMessage, atollpb.SourceMessage]) error {
	return s.n.member.Follow(stream)
}

func (s *replicationServer) Snapshot(r *atollpb.SnapshotRequest, stream grpc.ServerStreamingServer[atollpb.SnapshotFrame]) error {
	return s.n.member.Snapshot(r, stream)
}

func (s *replicationServer) Publish(stream grpc.ClientStreamingServer[atollpb.PublishRequest, atollpb.PublishResponse]) error {
	return s.n.relay.Receive(stream)
}

func (s *replicationServer) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	return s.n.member.Promise(ctx, r)
}

func (s *replicationServer) Attend(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	return s.n.member.Attend(r, stream)
}

// viewWait is how long a forwarded command waits for the primary's view to catch up with the replica's. It is shorter
// than the replica's timeout for a probe.
const viewWait = 2 * time.Second

// awaitReplicaView waits until this primary's view has reached the revision of the replica's view. That may never
// happen while the primary is cut off from the metadata service. On timeout it returns the reason to refuse the
// command.
func (n *Node) awaitReplicaView(ctx context.Context, revision uint64) (refused string) {
	if v := n.views.Current(); v != nil && v.Revision() >= revision {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.TimeoutScale.Of(viewWait))
	defer cancel()
	if _, err := n.views.Wait(ctx, revision); err != nil {
		return "the primary has not received the newest metadata yet"
	}
	return ""
}

// Forward executes the commands that a replica sends on a stream. If it returns FailedPrecondition before the first
// reply, the replica knows that nothing was executed.
func (s *replicationServer) Forward(stream grpc.BidiStreamingServer[atollpb.ForwardRequest, atollpb.ForwardResponse]) error {
	refused, replyBytes := "", 0
	release := func() {} // Releases the memory of the reply that is being sent.
	defer func() { release() }()
	for {
		r, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := s.checkPeer(r); err != nil {
			return err
		}
		if !r.GetInOrder() {
			refused = ""
		}
		if refused == "" {
			refused = s.n.awaitReplicaView(stream.Context(), r.GetMinRevision())
		}
		reply, previous := command.ForwardReply{Refused: refused}, release
		release = func() {}
		if refused == "" {
			reply, release = s.n.forwarder.ExecuteHeld(stream.Context(), command.ForwardSession{
				NamespaceID: r.GetNamespaceId(), TokenID: r.GetTokenId(), DB: int(r.GetDb()), Proto: int(r.GetProtocol()),
				MinRevision: r.GetMinRevision(), Probe: r.GetProbe(), Client: r.GetClient(),
			}, r.GetArgs())
			replyBytes += len(reply.RESP)
			refused = cmp.Or(reply.Refused, command.BatchRefusal(r.GetClient(), replyBytes))
		}
		err = stream.Send(&atollpb.ForwardResponse{Reply: reply.RESP, Index: reply.Index, Epoch: reply.Epoch, Refused: reply.Refused, Outcome: reply.Outcome})
		previous() // Send returns only after the previous reply has been written, so that reply's memory is free now.
		if err != nil {
			return err
		}
	}
}
