package forward

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lateReply is how long calls keep waiting for a primary after another node has replaced it. After a switchover, the
// old primary has executed or refused every command, and its replies are already in flight. After a failover it may
// never answer, and the client is told that the outcome is unknown.
const lateReply = 500 * time.Millisecond

// tenure holds the state that all calls share while one node is the primary of a group.
type tenure struct {
	primary  string
	ended    context.Context
	end      context.CancelFunc
	alive    liveness
	noSlotAt atomic.Pointer[time.Time] // When the primary last had no room for a write stream.
}

// target is the primary to which a call is sent.
type target struct {
	atollpb.ReplicationClient
	view     *tenant.View // The view that names it.
	id       string
	epoch    uint64
	ended    context.Context // Canceled shortly after another node has become the primary.
	alive    *liveness
	noSlotAt *atomic.Pointer[time.Time]
}

// currentPrimary returns the primary of this node's group. It fails with command.ErrNotForwarded if the
// primary has gone silent: a command sent there would have an unknown outcome, while an unsent command can be retried
// on the next primary.
func (c *Client) currentPrimary() (target, error) {
	c.mu.Lock()
	v := c.cfg.Views.Current() // Read the view under the lock, so that Run can't miss a later view that replaces this primary.
	g := v.Group(c.cfg.GroupID())
	t := c.tenures[g.GetId()]
	if t == nil || t.primary != g.GetPrimary() {
		t.cancelAfter(c.cfg.TimeoutScale.Scale(lateReply))
		ended, end := context.WithCancel(context.Background())
		t = &tenure{primary: g.GetPrimary(), ended: ended, end: end}
		c.tenures[g.GetId()] = t
	}
	c.mu.Unlock()
	primary := v.Node(g.GetPrimary())
	switch {
	case primary == nil || primary.GetId() == c.cfg.NodeID:
		return target{}, fmt.Errorf("%w: the group's primary is not known", command.ErrNotForwarded)
	case c.cfg.Silent(primary.GetId()):
		return target{}, fmt.Errorf("%w: the primary %s is not responding", command.ErrNotForwarded, primary.GetId())
	}
	conn, err := c.cfg.Conn(primary.GetClusterAddr())
	if err != nil {
		return target{}, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return target{atollpb.NewReplicationClient(conn), v, primary.GetId(), g.GetEpoch(), t.ended, &t.alive, &t.noSlotAt}, nil
}

// cancelAfter cancels the calls to a former primary after its last replies have had time to arrive. t may be nil.
func (t *tenure) cancelAfter(d time.Duration) {
	if t != nil {
		time.AfterFunc(d, t.end)
	}
}

// Run watches the view, and cancels the calls to each primary that is replaced. It returns when ctx ends.
func (c *Client) Run(ctx context.Context) {
	for range c.cfg.Views.Updates(ctx) {
		c.mu.Lock()
		v := c.cfg.Views.Current() // Read the view under the lock, so that it is no older than any that currentPrimary has used.
		for id, t := range c.tenures {
			if v.Group(id).GetPrimary() != t.primary {
				t.cancelAfter(c.cfg.TimeoutScale.Scale(lateReply))
				delete(c.tenures, id)
			}
		}
		c.mu.Unlock()
	}
}

// errReplaced is the cause with which calls to a former primary are canceled.
var errReplaced = errors.New("another node has become the primary meanwhile")

// contextUntilReplaced returns a context that is canceled when ctx ends, or shortly after another node has become the primary.
func (t *target) contextUntilReplaced(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(t.ended, func() { cancel(errReplaced) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}
