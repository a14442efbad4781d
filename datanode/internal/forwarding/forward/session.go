package forward

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// callsBytesMax is the size at which the commands of a transaction are split into another gRPC message.
const callsBytesMax = 1 << 20

// NewSession returns a session on the primary, for a client's WATCH, transactions and blocking commands. It contacts
// the primary only on the first Call.
func (c *Client) NewSession(from command.ForwardOrigin) command.PrimarySession {
	return &session{client: c, from: from}
}

// session is the replica's side of a forwarded session. It implements command.PrimarySession on its own gRPC stream.
type session struct {
	client *Client
	from   command.ForwardOrigin
	to     target
	cancel context.CancelCauseFunc

	mu     sync.Mutex // Serializes sends, because Unblock is called from other goroutines.
	stream atollpb.Replication_SessionClient
}

// open opens the stream and sends the session's identity. The stream lasts until ctx ends.
func (s *session) open(ctx context.Context) error {
	to := &s.to
	stream, err := to.Session(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream = stream
	err = stream.Send(&atollpb.SessionRequest{MinRevision: s.from.MinRevision, Of: &atollpb.ForwardRequest{
		ClusterId: s.client.cfg.ClusterID(), ToNodeId: to.id, Epoch: to.epoch, NamespaceId: s.from.NamespaceID, TokenId: s.from.TokenID,
		WireVersion: rpc.WireVersion,
	}})
	if err != nil {
		return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return nil
}

// Call has the primary execute the commands in order, and returns the reply to the last one.
func (s *session) Call(ctx context.Context, calls [][][]byte, o command.PrimaryCallOptions) (command.ForwardReply, error) {
	var opening context.Context
	if s.stream == nil {
		to, err := s.client.currentPrimary()
		if err != nil {
			return command.ForwardReply{}, err
		}
		s.Close() // Clean up after an earlier attempt that failed to open the stream.
		s.to = to
		opening, s.cancel = to.contextUntilReplaced(context.Background()) // The stream outlives this call.
	} else if s.client.cfg.Silent(s.to.id) {
		return command.ForwardReply{}, fmt.Errorf("%w: the primary %s is not responding", command.ErrNotForwarded, s.to.id)
	}
	cancel := s.cancel
	defer context.AfterFunc(ctx, func() { cancel(nil) })()
	defer s.client.watchPrimary(&s.to, o.SilenceMax, cancel)()
	if opening != nil {
		if err := s.open(opening); err != nil {
			return command.ForwardReply{}, err
		}
	}
	// If sending fails, the final message wasn't sent. The earlier messages have no effect without it, so the call can
	// be retried.
	unsent := s.send(calls, o)
	r, err := s.stream.Recv() // After a failed send, Recv returns the reason.
	switch status.Code(err) {
	case codes.OK:
		s.to.alive.answers.Add(1)
		return command.ForwardReply{RESP: r.GetReply(), Index: r.GetIndex(), Epoch: r.GetEpoch(), Refused: r.GetRefused(), Args: r.GetArgs(), Outcome: r.GetOutcome()}, nil
	case codes.Unimplemented:
		return command.ForwardReply{}, command.ErrSessionsUnsupported
	case codes.FailedPrecondition:
		unsent = err
	}
	if unsent != nil {
		return command.ForwardReply{}, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return command.ForwardReply{}, fmt.Errorf("wait for the primary's reply: %w", err)
}

// send sends the commands, with the last command in a final message by itself. Every message carries the view's
// revision, so that the primary knows the session's token from the start. Otherwise the primary would skip the leading
// SELECT.
func (s *session) send(calls [][][]byte, o command.PrimaryCallOptions) error {
	r, size := &atollpb.SessionRequest{More: true, MinRevision: o.MinRevision, Client: o.Client}, 0
	for i, args := range calls {
		if i == len(calls)-1 || size > callsBytesMax {
			if err := s.sendOne(r); err != nil {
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
	return s.sendOne(r)
}

func (s *session) sendOne(r *atollpb.SessionRequest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream.Send(r)
}

// Unblock ends the wait of the session's blocked command, as CLIENT UNBLOCK does.
func (s *session) Unblock(withError bool) {
	how := atollpb.SessionUnblock_SESSION_UNBLOCK_TIMEOUT
	if withError {
		how = atollpb.SessionUnblock_SESSION_UNBLOCK_ERROR
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stream != nil {
		_ = s.stream.Send(&atollpb.SessionRequest{Unblock: how}) // If the stream is broken, that ends the command anyway.
	}
}

// Close closes the stream, which ends the session on the primary.
func (s *session) Close() {
	if s.cancel != nil {
		s.cancel(nil)
	}
}
