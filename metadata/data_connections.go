package metadata

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc"
)

// redialTimeout limits how long a request waits for a node that was unreachable before, and is silent now. It covers a new connection
// to another region.
const redialTimeout = 2 * time.Second

// dataConnections connects the admin API to data nodes.
type dataConnections struct {
	shared  *consensus.Peers
	options []grpc.DialOption // For the connections of single calls.
}

// newDataConnections takes the options with which shared dials.
func newDataConnections(shared *consensus.Peers, options []grpc.DialOption, scale rpc.TimeoutScale) dataConnections {
	timeout := scale.Scale(redialTimeout)
	params := grpc.ConnectParams{MinConnectTimeout: timeout, Backoff: backoff.DefaultConfig}
	params.Backoff.BaseDelay = timeout // gRPC allows an attempt the longer of the two times.
	return dataConnections{shared: shared, options: append(slices.Clip(options), grpc.WithConnectParams(params))}
}

func (d dataConnections) get(addr string) (grpc.ClientConnInterface, error) {
	conn, err := d.shared.Conn(addr)
	if err != nil {
		return nil, err
	}
	return dataConn{ClientConn: conn, addr: addr, options: d.options}, nil
}

// dataConn is a shared connection whose unary calls don't fail because of an earlier attempt to connect.
//
// After a failed attempt to connect, gRPC answers every call with that attempt's error until its backoff ends. The admin API doesn't
// retry, so it would report a node as down that has restarted and serves clients. Waiting for the shared connection instead would
// delay the requests to a node whose port refuses connections.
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
