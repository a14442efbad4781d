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

// Forward is command.Node: it has the primary execute a session's writes, on one stream, in order.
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
	go func() { // ends with the stream: cancel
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

// groupOf returns the group of a session's namespace, or that of this node where the session has none yet.
func (n *Node) groupOf(v *tenant.View, namespace uint64) *atollpb.Group {
	if namespace == 0 {
		return v.Group(n.member.GroupID())
	}
	return v.GroupOf(namespace)
}

type forwardClient = grpc.BidiStreamingClient[atollpb.ForwardRequest, atollpb.ForwardResponse]

// sendCalls leaves the stream open: its end tells the primary that the last reply has arrived.
func (n *Node) sendCalls(stream forwardClient, to string, epoch uint64, from command.ForwardSession, calls [][][]byte) error {
	for _, args := range calls {
		r := &atollpb.ForwardRequest{
			ClusterId: n.identity.ClusterID(), ToNodeId: to, Epoch: epoch, NamespaceId: from.NamespaceID, TokenId: from.TokenID,
			Db: uint32(from.DB), Protocol: uint32(from.Proto), Args: args, MinRevision: from.MinRevision,
			WireVersion: rpc.WireVersion, Probe: from.Probe, InOrder: true, Client: from.Client,
		}
		if err := stream.Send(r); err != nil {
			if errors.Is(err, io.EOF) {
				return nil // the stream has broken; Recv says why
			}
			return err
		}
	}
	return nil
}

// replicationServer is the gRPC service of this node.
type replicationServer struct {
	atollpb.UnimplementedReplicationServer
	n *Node
}

// Follow is atollpb.ReplicationServer.
func (s *replicationServer) Follow(stream grpc.BidiStreamingServer[atollpb.SinkMessage, atollpb.SourceMessage]) error {
	return s.n.member.Follow(stream)
}

// Snapshot is atollpb.ReplicationServer.
func (s *replicationServer) Snapshot(r *atollpb.SnapshotRequest, stream grpc.ServerStreamingServer[atollpb.SnapshotFrame]) error {
	return s.n.member.Snapshot(r, stream)
}

// Publish is atollpb.ReplicationServer.
func (s *replicationServer) Publish(stream grpc.ClientStreamingServer[atollpb.PublishRequest, atollpb.PublishResponse]) error {
	return s.n.relay.Receive(stream)
}

// Promise is atollpb.ReplicationServer.
func (s *replicationServer) Promise(ctx context.Context, r *atollpb.PromiseRequest) (*atollpb.PromiseResponse, error) {
	return s.n.member.Promise(ctx, r)
}

// Attend is atollpb.ReplicationServer.
func (s *replicationServer) Attend(r *atollpb.AttendRequest, stream grpc.ServerStreamingServer[atollpb.AttendResponse]) error {
	return s.n.member.Attend(r, stream)
}

// viewWait is how long a forwarded command waits for the primary's view to catch up with the replica's. It is shorter than a replica waits for a probe.
const viewWait = 2 * time.Second

// awaitReplicaView waits for the view that a replica has, which a primary may get later, or not at all while it is cut off from the metadata service. It returns the
// refusal if the view doesn't come.
func (n *Node) awaitReplicaView(ctx context.Context, revision uint64) (refused string) {
	if v := n.views.Current(); v != nil && v.Revision() >= revision {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, viewWait)
	defer cancel()
	if _, err := n.views.Wait(ctx, revision); err != nil {
		return "the primary has not received the newest metadata yet"
	}
	return ""
}

// Forward is atollpb.ReplicationServer. A refusal before the first command is FailedPrecondition: then
// nothing was executed.
func (s *replicationServer) Forward(stream grpc.BidiStreamingServer[atollpb.ForwardRequest, atollpb.ForwardResponse]) error {
	refused, replyBytes := "", 0
	release := func() {} // the memory of the reply in transit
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
		previous() // Send waits until the reply before this one has been written
		if err != nil {
			return err
		}
	}
}
