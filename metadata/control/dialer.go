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

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// errRefused means that nothing listens at a data node's address: its process is gone.
var errRefused = errors.New("the node's port refuses connections")

// dialer connects to data nodes.
type dialer struct {
	options []grpc.DialOption
	dial    func(ctx context.Context, addr string) (net.Conn, error)
}

func newDialer(options []grpc.DialOption) dialer {
	var d net.Dialer
	return dialer{options, func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }}
}

// nodeConn is a connection to one process. Another process at the same address needs another line: gRPC would make the connection anew by itself, but tell of
// an attempt of before.
type nodeConn struct {
	*grpc.ClientConn
	refused atomic.Bool
}

func (r dialer) connect(addr string) (*nodeConn, error) {
	l := &nodeConn{}
	conn, err := rpc.Dial(addr, append([]grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := r.dial(ctx, addr)
		if errors.Is(err, syscall.ECONNREFUSED) {
			l.refused.Store(true)
		}
		return conn, err
	})}, r.options...)...)
	if err != nil {
		return nil, fmt.Errorf("connect to data node %s: %w", addr, err)
	}
	l.ClientConn = conn
	return l, nil
}

// receiveHeartbeats calls heard with all that the process says, until it ends, has said nothing for silence, or the context ends. The error is errRefused if there is no
// process.
func (l *nodeConn) receiveHeartbeats(ctx context.Context, r *atollpb.AttendRequest, silence time.Duration, promiseCount func(*atollpb.AttendResponse)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	quiet := time.AfterFunc(silence, cancel)
	defer quiet.Stop()
	stream, err := atollpb.NewReplicationClient(l).Attend(ctx, r)
	for err == nil {
		var heartbeat *atollpb.AttendResponse
		if heartbeat, err = stream.Recv(); err == nil {
			quiet.Reset(silence)
			promiseCount(heartbeat)
		}
	}
	if l.refused.Load() {
		return errRefused
	}
	return fmt.Errorf("attend data node %q: %w", r.ToNodeId, err)
}
