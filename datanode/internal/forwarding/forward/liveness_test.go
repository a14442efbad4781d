package forward

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/grpctest"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// stalling is a fake primary that answers a limited number of probes, and no other request.
type stalling struct {
	atollpb.UnimplementedReplicationServer
	probes atomic.Int64 // The number of probes that it will still answer.
}

func (p *stalling) Forward(s grpc.BidiStreamingServer[atollpb.ForwardRequest, atollpb.ForwardResponse]) error {
	if r, err := s.Recv(); err == nil && r.GetProbe() && p.probes.Add(-1) >= 0 {
		return s.Send(&atollpb.ForwardResponse{Refused: "the forwarded command is malformed"}) // like the first release
	}
	<-s.Context().Done()
	return s.Context().Err()
}

func (p *stalling) Session(s grpc.BidiStreamingServer[atollpb.SessionRequest, atollpb.SessionResponse]) error {
	<-s.Context().Done()
	return s.Context().Err()
}

// A forwarded call outlasts SilenceMax as long as the primary answers probes, and fails once it stops answering.
func TestCallsLastWhileThePrimaryAnswers(t *testing.T) {
	primary := new(stalling)
	c, address := newClient(t), grpctest.Serve(t, &atollpb.Replication_ServiceDesc, primary)
	c.setPrimary(t, 3, "primary", address)
	calls := [][][]byte{{[]byte("INCR"), []byte("k")}}
	for what, call := range map[string]func(command.ForwardOrigin) error{
		"a write": func(from command.ForwardOrigin) error {
			return c.Forward(t.Context(), from, calls, func(command.ForwardReply) {})
		},
		"a session": func(from command.ForwardOrigin) error {
			v := c.NewSession(from)
			defer v.Close()
			_, err := v.Call(t.Context(), calls, command.PrimaryCallOptions{SilenceMax: from.SilenceMax})
			return err
		},
	} {
		// On a busy machine the primary may look unresponsive, so double the timeout until all probes are answered in time.
		for silence := 100 * time.Millisecond; ; silence *= 2 {
			primary.probes.Store(2 * silentChecks)
			err := call(command.ForwardOrigin{NamespaceID: 1, Proto: 2, SilenceMax: silence})
			if err != nil && !errors.Is(err, command.ErrNotForwarded) && primary.probes.Load() <= 0 {
				break
			}
			if silence > 10*time.Second {
				t.Fatalf("%s ended with %d probes to go: %v", what, primary.probes.Load(), err)
			}
		}
	}
}

// inBackoff is a connection that waits before its next attempt to connect.
type inBackoff struct{ grpc.ClientConnInterface }

func (inBackoff) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, status.Error(codes.Unavailable, "connection refused")
}

// Both kinds of probe reach a primary that has restarted, although the shared connection has not reconnected yet.
func TestProbesDuringABackoff(t *testing.T) {
	primary := new(stalling)
	primary.probes.Store(2)
	c := newClient(t)
	c.cfg.Conn = func(string) (grpc.ClientConnInterface, error) { return inBackoff{}, nil }
	c.setPrimary(t, 3, "primary", grpctest.Serve(t, &atollpb.Replication_ServiceDesc, primary))
	calls := [][][]byte{{}}

	to, err := c.currentPrimary()
	if err != nil {
		t.Fatal(err)
	}
	c.probe(t.Context(), &to, time.Minute)
	if answers := to.alive.answers.Load(); answers != 1 {
		t.Errorf("the probe for a slow call got %d answers, want 1", answers)
	}
	if err := c.Forward(t.Context(), command.ForwardOrigin{Proto: 2, Probe: true}, calls, func(command.ForwardReply) {}); err != nil {
		t.Errorf("the probe of WRITABLE: %v", err)
	}
	err = c.Forward(t.Context(), command.ForwardOrigin{Proto: 2}, calls, func(command.ForwardReply) {})
	if !errors.Is(err, command.ErrNotForwarded) {
		t.Errorf("a write ended with %v, want %v", err, command.ErrNotForwarded)
	}
}
