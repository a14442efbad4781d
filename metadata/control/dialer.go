package control

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// errRefused means that a data node's port refuses connections, which suggests that its process has ended. A firewall
// can have the same effect.
var errRefused = errors.New("the node's port refuses connections")

// dialer opens gRPC connections to data nodes.
type dialer struct {
	options []grpc.DialOption
	dial    func(ctx context.Context, addr string) (net.Conn, error)

	// simulated means that options has the simulated machine's dialer, which dial must replace to see refusals.
	// On the real machine, a dialer in options is the caller's own choice.
	simulated bool
}

func newDialer(m machine.Machine, options []grpc.DialOption) dialer {
	return dialer{options: options, dial: m.DialTCP, simulated: !m.IsReal()}
}

// nodeConn is a gRPC connection to one process of a data node. Each attempt to reach a node uses a new nodeConn: gRPC
// would reconnect by itself, but could then report the error of an earlier attempt.
type nodeConn struct {
	*grpc.ClientConn
	refused atomic.Bool
}

func (r dialer) connect(addr string) (*nodeConn, error) {
	l := &nodeConn{}
	noteRefusal := grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := r.dial(ctx, addr)
		if errors.Is(err, syscall.ECONNREFUSED) {
			l.refused.Store(true)
		}
		return conn, err
	})
	options := append([]grpc.DialOption{noteRefusal}, r.options...)
	if r.simulated {
		options = append(options, noteRefusal) // gRPC uses the last dialer.
	}
	conn, err := rpc.Dial(addr, options...)
	if err != nil {
		return nil, fmt.Errorf("connect to data node %s: %w", addr, err)
	}
	l.ClientConn = conn
	return l, nil
}

// receiveHeartbeats opens the node's liveness stream (the Attend RPC), and calls received for each heartbeat. It
// returns when the stream ends, when no heartbeat arrives within silence, or when ctx ends. The error is errRefused if
// the node's port refused the connection.
func (l *nodeConn) receiveHeartbeats(ctx context.Context, r *atollpb.AttendRequest, silence time.Duration, received func(*atollpb.AttendResponse)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	quiet := time.AfterFunc(silence, cancel)
	defer quiet.Stop()
	stream, err := atollpb.NewReplicationClient(l).Attend(ctx, r)
	for err == nil {
		var heartbeat *atollpb.AttendResponse
		if heartbeat, err = stream.Recv(); err == nil {
			quiet.Reset(silence)
			received(heartbeat)
		}
	}
	if l.refused.Load() {
		return errRefused
	}
	return fmt.Errorf("receive heartbeats of data node %q: %w", r.ToNodeId, err)
}
