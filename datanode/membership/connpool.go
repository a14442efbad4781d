package membership

import (
	"errors"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/mtls"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// Dial opens an unshared connection to a cluster address, which the caller must close. It connects lazily and
// reconnects automatically.
func (c *Conns) Dial(address string) (*grpc.ClientConn, error) {
	return rpc.Dial(address, append([]grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(rpc.MessageBytesMax)),
		grpc.WithStaticStreamWindowSize(4 << 20), grpc.WithStaticConnWindowSize(8 << 20),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: 2 * time.Second,
		}),
	}, c.options...)...)
}

// Conns shares one connection for each cluster address. It is safe for concurrent use.
type Conns struct {
	options []grpc.DialOption

	mu     sync.Mutex
	conns  map[string]*grpc.ClientConn
	closed bool
}

// NewConns returns a pool whose connections use the identity's certificate, or no TLS if id is nil.
func NewConns(id *mtls.Identity) *Conns {
	if id == nil {
		return &Conns{options: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}}
	}
	return &Conns{options: id.DialOptions()}
}

// AddOptions adds options to all connections. It must be called before the first connection is made.
func (c *Conns) AddOptions(options ...grpc.DialOption) { c.options = append(c.options, options...) }

var errClosed = errors.New("this node is shutting down")

// Get returns the shared connection to a cluster address, which the caller doesn't close.
func (c *Conns) Get(address string) (grpc.ClientConnInterface, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClosed
	}
	if conn := c.conns[address]; conn != nil {
		return conn, nil
	}
	conn, err := c.Dial(address)
	if err != nil {
		return nil, err
	}
	if c.conns == nil {
		c.conns = make(map[string]*grpc.ClientConn)
	}
	c.conns[address] = conn
	return conn, nil
}

// Close closes the shared connections.
func (c *Conns) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var err error
	for _, conn := range c.conns {
		err = errors.Join(err, conn.Close())
	}
	return err
}
