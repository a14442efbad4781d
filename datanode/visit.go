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

// callsBytesMax is from where on calls of a transaction are sent in another message.
const callsBytesMax = 1 << 20

// Visit is command.Node.
func (n *Node) Visit(from command.ForwardSession) command.Visit { return &visit{n: n, from: from} }

// visit is a session at the group's primary, on a stream of its own.
type visit struct {
	n      *Node
	from   command.ForwardSession
	to     callee
	cancel context.CancelCauseFunc

	mu     sync.Mutex // sends
	stream grpc.BidiStreamingClient[atollpb.SessionRequest, atollpb.SessionResponse]
}

// open begins the stream, whose context is ctx.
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

// Call is command.Visit.
func (v *visit) Call(ctx context.Context, calls [][][]byte, o command.VisitOptions) (command.ForwardReply, error) {
	var opening context.Context
	if v.stream == nil {
		to, err := v.n.primaryOf(v.from.NamespaceID)
		if err != nil {
			return command.ForwardReply{}, err
		}
		v.Close() // an earlier attempt to open
		v.to = to
		opening, v.cancel = to.until(context.Background()) // the stream outlives the call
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
	unsent := v.send(calls, o) // then the last message has not gone, and it alone has an effect
	r, err := v.stream.Recv()  // which has the reason, too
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

// send sends the calls, the last one in the last message. Each message names the revision: a primary that doesn't know the token yet would pass over SELECT.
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

// Unblock is command.Visit.
func (v *visit) Unblock(withError bool) {
	how := atollpb.SessionUnblock_SESSION_UNBLOCK_TIMEOUT
	if withError {
		how = atollpb.SessionUnblock_SESSION_UNBLOCK_ERROR
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.stream != nil {
		_ = v.stream.Send(&atollpb.SessionRequest{Unblock: how}) // where the stream has broken, the command ends by that
	}
}

// Close is command.Visit.
func (v *visit) Close() {
	if v.cancel != nil {
		v.cancel(nil)
	}
}
