package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Config describes the node that a Client or a Server belongs to.
type Config struct {
	NodeID       string
	GroupID      func() uint32
	ClusterID    func() string // A function, because the node learns the id only when it first joins.
	Views        *tenant.Views
	TimeoutScale rpc.TimeoutScale

	// Conn returns a connection to the node with a cluster address. Only a Client uses it.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// Dial returns an unshared connection, which the caller closes. Only a Client uses it.
	Dial func(address string) (*grpc.ClientConn, error)
	// OpenStream starts a write stream, as handoff.Service.OpenWriteStream does. Only a Client uses it.
	OpenStream func(ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession) (*multiplex.Stream, *handoff.Peer, error)
	// Silent reports whether replication has not heard from a primary for a while. Only a Client uses it.
	Silent func(nodeID string) bool
}

// Client is the replica's side of forwarding. It is safe for concurrent use.
type Client struct {
	cfg Config

	mu      sync.Mutex
	tenures map[uint32]*tenure // The state of each group's current primary, by group id.
}

// NewClient returns a Client. Its calls notice a change of primary only while Run is running.
func NewClient(c Config) *Client { return &Client{cfg: c, tenures: make(map[uint32]*tenure)} }

// Forward sends a session's writes to the primary on one stream, to be executed in order. It calls reply for each
// result. command.ErrNotForwarded means that nothing was executed. After any other error the outcome is unknown.
func (c *Client) Forward(ctx context.Context, session command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
	to, err := c.currentPrimary()
	if err != nil {
		return err
	}
	ctx, cancel := to.contextUntilReplaced(ctx)
	defer cancel(nil)
	defer c.watchPrimary(&to, session.SilenceMax, cancel)()
	stream, err := c.openForward(ctx, &to, session.Probe)
	if err != nil {
		return fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	sent := make(chan error, 1)
	go func() { // This goroutine ends at the latest when cancel closes the stream.
		sent <- c.sendCalls(stream, to.id, to.epoch, session, calls)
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

// openForward opens a stream to the primary. The caller must cancel ctx when it is done with the stream.
//
// After a failed attempt to connect, the shared connection fails every call until its backoff ends. Write streams and the log use
// other connections, and may already reach a primary that has restarted. A probe must not report that primary as unreachable, so it
// uses a connection of its own in that case. Writes are retried by their caller instead.
func (c *Client) openForward(ctx context.Context, to *target, probe bool) (atollpb.Replication_ForwardClient, error) {
	stream, err := to.Forward(ctx)
	if !probe || status.Code(err) != codes.Unavailable {
		return stream, err
	}
	conn, err := c.cfg.Dial(to.view.Node(to.id).GetClusterAddr())
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // Only a second Close fails.
	return atollpb.NewReplicationClient(conn).Forward(ctx)
}

// sendCalls sends the commands and leaves the stream open. The primary takes the end of the stream to mean that the
// last reply has arrived, and then releases that reply's memory.
func (c *Client) sendCalls(stream atollpb.Replication_ForwardClient, to string, epoch uint64, from command.ForwardOrigin, calls [][][]byte) error {
	for _, args := range calls {
		r := &atollpb.ForwardRequest{
			ClusterId: c.cfg.ClusterID(), ToNodeId: to, Epoch: epoch, NamespaceId: from.NamespaceID, TokenId: from.TokenID,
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
