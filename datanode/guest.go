package datanode

import (
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type sessionStream = grpc.BidiStreamingServer[atollpb.SessionRequest, atollpb.SessionResponse]

// Session serves one forwarded session. It keeps reading the stream while a command executes, because the client may
// disconnect, or be unblocked by CLIENT UNBLOCK.
func (s *replicationServer) Session(stream sessionStream) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	of := first.GetOf()
	if err := s.checkPeer(of); err != nil {
		return err
	}
	h := &host{n: s.n, stream: stream, guest: s.n.executor.Guest(), from: command.ForwardSession{NamespaceID: of.GetNamespaceId(), TokenID: of.GetTokenId()}}
	defer h.guest.Close()
	requests := make(chan *atollpb.SessionRequest)
	var serving sync.WaitGroup
	serving.Go(func() {
		for r := range requests {
			h.serve(r)
		}
	})
	defer serving.Wait()
	defer close(requests)
	for {
		r, err := stream.Recv()
		if err != nil {
			h.guest.Leave()
			return nil
		}
		if how := r.GetUnblock(); how != atollpb.SessionUnblock_SESSION_UNBLOCK_UNSPECIFIED {
			h.guest.Unblock(how == atollpb.SessionUnblock_SESSION_UNBLOCK_ERROR)
			continue
		}
		requests <- r // This blocks only briefly, because the replica waits for each reply before it sends another command.
	}
}

// hostedSession is the primary's side of a forwarded session.
type host struct {
	n      *Node
	stream sessionStream
	guest  *command.Guest
	from   command.ForwardSession
	over   bool // A request was refused or a reply couldn't be sent. Later requests are ignored.
}

// serve executes the commands of one request. It responds only to the last request of a call, or with a refusal.
func (h *host) serve(r *atollpb.SessionRequest) {
	if h.over {
		return
	}
	calls := make([][][]byte, len(r.GetCalls()))
	for i, c := range r.GetCalls() {
		calls[i] = c.GetArgs()
	}
	ctx := h.stream.Context()
	reply := command.ForwardReply{Refused: h.n.awaitReplicaView(ctx, r.GetMinRevision())}
	if reply.Refused == "" {
		reply = h.guest.Execute(ctx, h.from, calls, command.VisitOptions{
			Waited: time.Duration(r.GetWaitedMs()) * time.Millisecond, LastWrite: r.GetLastIndex(), Client: r.GetClient(),
		})
	}
	if h.over = reply.Refused != ""; r.GetMore() && !h.over {
		return
	}
	response := &atollpb.SessionResponse{Reply: reply.RESP, Index: reply.Index, Epoch: reply.Epoch, Refused: reply.Refused, Args: reply.Args, Outcome: reply.Outcome}
	if err := h.stream.Send(response); err != nil {
		h.over = true
	}
}

// checkPeer refuses a request that is meant for another node or cluster, or that has another wire version.
func (s *replicationServer) checkPeer(r *atollpb.ForwardRequest) error {
	if err := rpc.CheckWire(r.GetWireVersion()); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	switch {
	case r.GetClusterId() != s.n.identity.ClusterID():
		return status.Errorf(codes.FailedPrecondition, "cluster_id: this node belongs to cluster %s", s.n.identity.ClusterID())
	case r.GetToNodeId() != s.n.cfg.NodeID:
		return status.Errorf(codes.FailedPrecondition, "to_node_id: this is node %s", s.n.cfg.NodeID)
	}
	return nil
}
