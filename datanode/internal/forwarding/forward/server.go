package forward

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Server is the primary's side of forwarding.
type Server struct {
	cfg       Config
	executor  *command.Executor
	forwarder *command.Forwarder
}

// NewServer returns a Server that runs the forwarded commands on executor.
func NewServer(c Config, executor *command.Executor) *Server {
	return &Server{cfg: c, executor: executor, forwarder: command.NewForwarder(executor)}
}

// viewWait is how long a forwarded command waits for the primary's view to catch up with the replica's. It is shorter
// than the replica's timeout for a probe.
const viewWait = 2 * time.Second

// refusedViewBehind is the reason for refusing a command when that wait has timed out.
const refusedViewBehind = "the primary has not received the newest metadata yet"

// catchUpToReplicaView waits until this primary's view has reached the revision of the replica's view. That may never
// happen while the primary is cut off from the metadata service. On timeout it returns the reason to refuse the
// command.
func (s *Server) catchUpToReplicaView(ctx context.Context, revision uint64) (refused string) {
	if v := s.cfg.Views.Current(); v != nil && v.Revision() >= revision {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(viewWait))
	defer cancel()
	if _, err := s.cfg.Views.Wait(ctx, revision); err != nil {
		return refusedViewBehind
	}
	return ""
}

// Forward executes the commands that a replica sends on a stream. If it returns FailedPrecondition before the first
// reply, the replica knows that nothing was executed.
func (s *Server) Forward(stream atollpb.Replication_ForwardServer) error {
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
		if err := recipient.Of(r).Check(s.cfg.ClusterID(), s.cfg.NodeID); err != nil {
			return err
		}
		if !r.GetInOrder() {
			refused = ""
		}
		if refused == "" {
			refused = s.catchUpToReplicaView(stream.Context(), r.GetMinRevision())
		}
		reply, previous := command.ForwardReply{Refused: refused}, release
		release = func() {}
		if refused == "" {
			reply, release = s.forwarder.ExecuteChargingReply(stream.Context(), command.ForwardOrigin{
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

// ServeSession serves one forwarded session, which runs a replica client's WATCH, transactions and blocking commands. It
// keeps reading the stream while a command executes, because the client may disconnect, or be unblocked by CLIENT
// UNBLOCK.
func (s *Server) ServeSession(stream atollpb.Replication_SessionServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	of := first.GetOf()
	if err := recipient.Of(of).Check(s.cfg.ClusterID(), s.cfg.NodeID); err != nil {
		return err
	}
	h := &hostedSession{server: s, stream: stream, session: s.executor.OpenForwardedSession(), from: command.ForwardOrigin{NamespaceID: of.GetNamespaceId(), TokenID: of.GetTokenId()}}
	defer h.session.Close()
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
			h.session.Interrupt()
			return nil
		}
		if how := r.GetUnblock(); how != atollpb.SessionUnblock_SESSION_UNBLOCK_UNSPECIFIED {
			h.session.Unblock(how == atollpb.SessionUnblock_SESSION_UNBLOCK_ERROR)
			continue
		}
		requests <- r // This blocks only briefly, because the replica waits for each reply before it sends another command.
	}
}

// hostedSession is the primary's side of a forwarded session.
type hostedSession struct {
	server  *Server
	stream  atollpb.Replication_SessionServer
	session *command.ForwardedSession
	from    command.ForwardOrigin
	failed  bool // A request was refused or a reply couldn't be sent. Later requests are ignored.
}

// serve executes the commands of one request. A call may span several requests, and only the last request gets a
// response, unless an earlier request is refused.
func (h *hostedSession) serve(r *atollpb.SessionRequest) {
	if h.failed {
		return
	}
	calls := make([][][]byte, len(r.GetCalls()))
	for i, c := range r.GetCalls() {
		calls[i] = c.GetArgs()
	}
	ctx := h.stream.Context()
	reply := command.ForwardReply{Refused: h.server.catchUpToReplicaView(ctx, r.GetMinRevision())}
	if reply.Refused == "" {
		reply = h.session.Execute(ctx, h.from, calls, command.PrimaryCallOptions{
			Waited: time.Duration(r.GetWaitedMs()) * time.Millisecond, LastWrite: r.GetLastIndex(), Client: r.GetClient(),
		})
	}
	if h.failed = reply.Refused != ""; r.GetMore() && !h.failed {
		return
	}
	response := &atollpb.SessionResponse{Reply: reply.RESP, Index: reply.Index, Epoch: reply.Epoch, Refused: reply.Refused, Args: reply.Args, Outcome: reply.Outcome}
	if err := h.stream.Send(response); err != nil {
		h.failed = true
	}
}
