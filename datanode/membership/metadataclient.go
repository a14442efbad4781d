package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/metaroute"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// Client calls the metadata service. It tries the node that answered last, and then the others. It is safe for
// concurrent use.
type Client struct {
	conns  *Conns
	views  *tenant.Views
	seeds  []string
	router metaroute.Router

	mu      sync.Mutex
	last    string
	removal error         // The first refusal that says that this node was removed. It never changes once it is set.
	removed chan struct{} // Closed when removal is set.
}

// NewClient returns a client that calls the metadata nodes listed in the view, and the seed addresses.
func NewClient(conns *Conns, views *tenant.Views, seeds []string) *Client {
	return &Client{conns: conns, views: views, seeds: seeds, removed: make(chan struct{})}
}

// SetRegion makes the client prefer the metadata nodes of a region. It must be called before the first call.
func (c *Client) SetRegion(name string) { c.router.Region = name }

// cluster returns the cluster's record, or nil if there is no view yet.
func (c *Client) cluster() *atollpb.ClusterInfo {
	if v := c.views.Current(); v != nil {
		return v.Cluster()
	}
	return nil
}

var errNoMetadata = errors.New("no metadata node answered")

// callTimeout bounds one attempt on one metadata node. An attempt also uses at most half of the caller's remaining
// time, so that another node can be tried.
const callTimeout = 5 * time.Second

func withAttempt(ctx context.Context, wait time.Duration) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	return context.WithTimeout(ctx, wait)
}

// skipAddress makes later calls start at next, because addr didn't answer. Otherwise a frozen machine would use up the
// time of every call.
func (c *Client) skipAddress(addr, next string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == addr || c.last == "" {
		c.last = next
	}
}

func (c *Client) addresses() []string {
	c.mu.Lock()
	last := c.last // It is empty before the first call, and then removed below.
	c.mu.Unlock()
	cluster := c.cluster()
	var list []string
	for _, n := range cluster.GetMetadataNodes() {
		list = append(list, n.GetClusterAddr())
	}
	list = c.router.Round(cluster, append(list, c.seeds...))
	if !c.router.IsLastResort(cluster, last) {
		list = slices.Insert(list, 0, last)
	}
	seen := make(map[string]bool)
	return slices.DeleteFunc(list, func(a string) bool {
		dup := seen[a] || a == ""
		seen[a] = true
		return dup
	})
}

// Refused reports whether err is a definite refusal by the service, which means that the call had no effect.
func Refused(err error) bool {
	switch status.Code(err) {
	case codes.FailedPrecondition, codes.InvalidArgument, codes.PermissionDenied:
		return true
	}
	return false
}

// hadNoEffect reports whether err shows that the call changed nothing, although it reached a peer.
func hadNoEffect(err error) bool {
	return Refused(err) || noService(err) || status.Code(err) == codes.Unauthenticated
}

// noService reports whether err shows that the peer isn't a metadata node.
func noService(err error) bool { return status.Code(err) == codes.Unimplemented }

// tryNextNode reports whether the call may succeed on another metadata node.
func tryNextNode(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		return true
	}
	return noService(err)
}

// Call runs f on one metadata node after another until one answers. Each attempt has five seconds, or half of the time that is left.
func (c *Client) Call(ctx context.Context, f func(context.Context, atollpb.MetadataClient) error) error {
	_, err := c.CallWithOutcome(ctx, f)
	return err
}

// CallWithOutcome is like Call, but after an error it also reports whether the call may have taken effect, because it reached a
// node that didn't refuse it.
func (c *Client) CallWithOutcome(ctx context.Context, f func(context.Context, atollpb.MetadataClient) error) (maybe bool, err error) {
	return c.CallWithOutcomeWithin(ctx, callTimeout, f)
}

// CallWithOutcomeWithin is like CallWithOutcome, with the given timeout for each attempt.
func (c *Client) CallWithOutcomeWithin(ctx context.Context, each time.Duration, f func(context.Context, atollpb.MetadataClient) error) (maybe bool, err error) {
	return c.callAnyService(ctx, each, func(ctx context.Context, p probe) error { return f(ctx, atollpb.NewMetadataClient(p)) })
}

// ChangeMove sends r to one metadata node after another until one answers.
func (c *Client) ChangeMove(ctx context.Context, r *atollpb.ChangeMoveRequest) (reply *atollpb.ChangeMoveResponse, err error) {
	_, err = c.callAnyService(ctx, callTimeout, func(ctx context.Context, p probe) (err error) {
		reply, err = atollpb.NewMoveControlClient(p).ChangeMove(ctx, r)
		return err
	})
	return reply, err
}

// snapshotTimeout bounds the download of a metadata snapshot from one node.
const snapshotTimeout = 2 * time.Minute

// ReadMetaSnapshot calls receive with the stream of one metadata node after another, until a node has sent its whole encrypted snapshot.
func (c *Client) ReadMetaSnapshot(ctx context.Context, clusterID string, receive func(atollpb.MetaSnapshot_ReadEncryptedClient) error) error {
	_, err := c.callAnyService(ctx, snapshotTimeout, func(ctx context.Context, p probe) error {
		stream, err := atollpb.NewMetaSnapshotClient(p).ReadEncrypted(ctx, &atollpb.MetaSnapshotRequest{ClusterId: clusterID})
		if err != nil {
			return err
		}
		return receive(stream)
	})
	return err
}

// callAnyService is like CallWithOutcomeWithin, for any gRPC service of the metadata nodes.
func (c *Client) callAnyService(ctx context.Context, each time.Duration, f func(context.Context, probe) error) (maybe bool, err error) {
	errs := errNoMetadata
	list := c.addresses()
	for i, addr := range list {
		conn, err := c.conns.Get(addr)
		if err != nil {
			return maybe, err
		}
		attempt, cancel := withAttempt(ctx, each)
		p := probe{conn, new(bool)}
		err = f(attempt, p)
		cancel()
		c.router.Record(c.cluster(), addr, !tryNextNode(err))
		if err == nil {
			c.mu.Lock()
			c.last = addr
			c.mu.Unlock()
			return false, nil
		}
		if status.Code(err) == codes.PermissionDenied {
			c.noteRemoval(err)
		}
		maybe = maybe || (*p.reached && !hadNoEffect(err))
		if noService(err) {
			err = fmt.Errorf("the node at this address is not a metadata node: %w", err)
		}
		errs = fmt.Errorf("%w: %s: %w", errNoMetadata, addr, err)
		if !tryNextNode(err) {
			return maybe, err
		}
		c.skipAddress(addr, list[(i+1)%len(list)])
		if ctx.Err() != nil {
			break
		}
	}
	return maybe, errs
}

// noteRemoval records that a metadata node has refused this node's certificate. The metadata node has confirmed that with
// a linearizable read, so one refusal is enough.
func (c *Client) noteRemoval(refusal error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.removal == nil {
		c.removal = errors.New(status.Convert(refusal).Message())
		close(c.removed)
	}
}

// Removed reports whether a call has shown that this node was removed from the cluster, or replaced by another.
func (c *Client) Removed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.removal != nil
}

// AwaitRemoval returns the metadata service's refusal once Removed is true, or nil when ctx ends.
func (c *Client) AwaitRemoval(ctx context.Context) error {
	select {
	case <-c.removed:
		return c.removal
	case <-ctx.Done():
		return nil
	}
}

// probe is a connection that records whether a call reached the peer.
type probe struct {
	grpc.ClientConnInterface
	reached *bool
}

// Invoke implements grpc.ClientConnInterface.
func (p probe) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	var at peer.Peer
	err := p.ClientConnInterface.Invoke(ctx, method, args, reply, append(opts, grpc.Peer(&at))...)
	*p.reached = *p.reached || at.Addr != nil
	return err
}
