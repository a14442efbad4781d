package datanode

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// callsBytesMax is the size at which the commands of a transaction are split into another gRPC message.
const callsBytesMax = 1 << 20

// NewSession returns a forwarded session. It contacts the primary only on the first Call.
func (n *Node) Visit(from command.ForwardSession) command.Visit { return &visit{n: n, from: from} }

// session is the replica's side of a forwarded session. It implements command.Visit on its own gRPC stream.
type visit struct {
	n      *Node
	from   command.ForwardSession
	to     callee
	cancel context.CancelCauseFunc

	mu     sync.Mutex // Serializes sends, because Unblock is called from other goroutines.
	stream grpc.BidiStreamingClient[atollpb.SessionRequest, atollpb.SessionResponse]
}

// open opens the stream and sends the session's identity. The stream lasts until ctx ends.
func (v *visit) open(ctx context.Context) error {
	to := &v.to
	stream, err := to.Session(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stream = stream
	err = stream.Send(&atollpb.SessionRequest{MinRevision: v.from.MinRevision, Of: &atollpb.ForwardRequest{
		ClusterId: v.n.identity.ClusterID(), ToNodeId: to.id, Epoch: to.epoch, NamespaceId: v.from.NamespaceID, TokenId: v.from.TokenID,
		WireVersion: rpc.WireVersion,
	}})
	if err != nil {
		return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return nil
}

// Call has the primary execute the commands in order, and returns the reply to the last one.
func (v *visit) Call(ctx context.Context, calls [][][]byte, o command.VisitOptions) (command.ForwardReply, error) {
	var opening context.Context
	if v.stream == nil {
		to, err := v.n.primaryOf(v.from.NamespaceID)
		if err != nil {
			return command.ForwardReply{}, err
		}
		v.Close() // Clean up after an earlier attempt that failed to open the stream.
		v.to = to
		opening, v.cancel = to.until(context.Background()) // The stream outlives this call.
	} else if v.n.member.Silent(v.to.id) {
		return command.ForwardReply{}, fmt.Errorf("%w: the primary %s is silent", command.ErrNotForwarded, v.to.id)
	}
	cancel := v.cancel
	defer context.AfterFunc(ctx, func() { cancel(nil) })()
	defer v.n.watchPrimary(&v.to, o.SilenceMax, cancel)()
	if opening != nil {
		if err := v.open(opening); err != nil {
			return command.ForwardReply{}, err
		}
	}
	// If sending fails, the last message wasn't sent. Only that message has an effect, so the call can be retried.
	unsent := v.send(calls, o)
	r, err := v.stream.Recv() // After a failed send, Recv returns the reason.
	switch status.Code(err) {
	case codes.OK:
		v.to.alive.answers.Add(1)
		return command.ForwardReply{RESP: r.GetReply(), Index: r.GetIndex(), Epoch: r.GetEpoch(), Refused: r.GetRefused(), Args: r.GetArgs(), Outcome: r.GetOutcome()}, nil
	case codes.Unimplemented:
		return command.ForwardReply{}, command.ErrNoVisits
	case codes.FailedPrecondition:
		unsent = err
	}
	if unsent != nil {
		return command.ForwardReply{}, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return command.ForwardReply{}, fmt.Errorf("wait for the primary's reply: %w", err)
}

// send sends the commands, with the last command in a final message by itself. Every message carries the view's
// revision, because a primary that doesn't know the session's token yet would skip the leading SELECT.
func (v *visit) send(calls [][][]byte, o command.VisitOptions) error {
	r, size := &atollpb.SessionRequest{More: true, MinRevision: o.MinRevision, Client: o.Client}, 0
	for i, args := range calls {
		if i == len(calls)-1 || size > callsBytesMax {
			if err := v.sendOne(r); err != nil {
				return err
			}
			r, size = &atollpb.SessionRequest{More: true, MinRevision: o.MinRevision, Client: o.Client}, 0
		}
		r.Calls = append(r.Calls, &atollpb.SessionCall{Args: args})
		for _, a := range args {
			size += len(a)
		}
	}
	r.More, r.WaitedMs, r.LastIndex = false, uint64(o.Waited/time.Millisecond), o.LastWrite
	return v.sendOne(r)
}

func (v *visit) sendOne(r *atollpb.SessionRequest) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.stream.Send(r)
}

// Unblock ends the wait of the session's blocked command, as CLIENT UNBLOCK does.
func (v *visit) Unblock(withError bool) {
	how := atollpb.SessionUnblock_SESSION_UNBLOCK_TIMEOUT
	if withError {
		how = atollpb.SessionUnblock_SESSION_UNBLOCK_ERROR
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.stream != nil {
		_ = v.stream.Send(&atollpb.SessionRequest{Unblock: how}) // If the stream is broken, that ends the command anyway.
	}
}

// Close closes the stream, which ends the session on the primary.
func (v *visit) Close() {
	if v.cancel != nil {
		v.cancel(nil)
	}
}
