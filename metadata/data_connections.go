package metadata

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"github.com/atolldb/atoll/metadata/consensus"
)

// dataConnections connects the admin API to data nodes.
type dataConnections struct {
	shared  *consensus.Peers
	options []grpc.DialOption // The options with which shared dials.
}

func (d dataConnections) get(addr string) (grpc.ClientConnInterface, error) {
	conn, err := d.shared.Conn(addr)
	if err != nil {
		return nil, err
	}
	return dataConn{ClientConn: conn, addr: addr, options: d.options}, nil
}

// dataConn is a shared connection whose unary calls fail only if the node is unreachable now.
//
// After a failed attempt to connect, gRPC answers every call with that attempt's error until its backoff ends. The admin API doesn't
// retry, so it would report a node as down that has restarted and serves clients. Waiting for the shared connection instead would
// delay each request to a node that is down.
type dataConn struct {
	*grpc.ClientConn
	addr    string
	options []grpc.DialOption
}

// Invoke uses a connection of its own while the shared one is in a backoff.
func (c dataConn) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	if c.GetState() != connectivity.TransientFailure {
		return c.ClientConn.Invoke(ctx, method, request, reply, options...)
	}
	own := consensus.NewPeers(c.options...)
	defer own.Close()
	conn, err := own.Conn(c.addr)
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, method, request, reply, options...)
}
