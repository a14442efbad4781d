package metadata

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc"
)

// The limits of how long a request waits for a node that was unreachable before, and is silent now.
const (
	redialTimeout        = 500 * time.Millisecond
	distantRedialTimeout = 2 * time.Second // For a node of another region. A new connection takes three round trips.
)

// dataConnections connects the admin API to data nodes.
type dataConnections struct {
	node    *consensus.Node
	region  string            // As this node is configured.
	options []grpc.DialOption // Those with which the node's peers are dialed.
	scale   rpc.TimeoutScale
}

func (d *dataConnections) get(addr string) (grpc.ClientConnInterface, error) {
	conn, err := d.node.Peers().Conn(addr)
	if err != nil {
		return nil, err
	}
	return dataConn{ClientConn: conn, addr: addr, owner: d}, nil
}

// redialOptions returns the options for the connection of a single call.
func (d *dataConnections) redialOptions(addr string) []grpc.DialOption {
	timeout := d.scale.Scale(redialTimeout)
	if d.isDistant(addr) {
		timeout = d.scale.Scale(distantRedialTimeout)
	}
	params := grpc.ConnectParams{MinConnectTimeout: timeout, Backoff: backoff.DefaultConfig}
	params.Backoff.BaseDelay = timeout // gRPC allows an attempt the longer of the two times.
	return append(slices.Clip(d.options), grpc.WithConnectParams(params))
}

// isDistant reports whether an address is that of a data node in another region.
func (d *dataConnections) isDistant(addr string) bool {
	state := d.node.State()
	cluster := state.Cluster()
	for n := range state.Nodes() {
		if n.ClusterAddr == addr && region.Of(cluster, n.Region) != region.Of(cluster, d.region) {
			return true
		}
	}
	return false
}

// dataConn is a shared connection whose unary calls don't fail because of an earlier attempt to connect.
//
// After a failed attempt to connect, gRPC answers every call with that attempt's error until its backoff ends. The admin API doesn't
// retry, so it would report a node as down that has restarted and serves clients. Waiting for the shared connection instead would
// delay the requests to a node whose port refuses connections.
type dataConn struct {
	*grpc.ClientConn
	addr  string
	owner *dataConnections
}

// Invoke uses a connection of its own while the shared one is in a backoff.
func (c dataConn) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	if c.GetState() != connectivity.TransientFailure {
		return c.ClientConn.Invoke(ctx, method, request, reply, options...)
	}
	own := consensus.NewPeers(c.owner.redialOptions(c.addr)...)
	defer own.Close()
	conn, err := own.Conn(c.addr)
	if err != nil {
		return err
	}
	return conn.Invoke(ctx, method, request, reply, options...)
}
