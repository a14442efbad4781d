package datanode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lateReply is how long calls keep waiting for a primary after another node has replaced it. After a switchover, the
// old primary has executed or refused every command, and its replies are already in flight. After a failover it may
// never answer, and the client is told that the outcome is unknown.
const lateReply = 500 * time.Millisecond

type primaries struct {
	mu sync.Mutex
	of map[uint32]*reign
}

// tenure holds the state that all calls share while one node is the primary of a group.
type reign struct {
	primary string
	over    context.Context
	end     context.CancelFunc
	alive   liveness
}

// target is the primary to which a call is sent.
type callee struct {
	atollpb.ReplicationClient
	id    string
	epoch uint64
	over  context.Context // Canceled shortly after another node has become the primary.
	alive *liveness
}

// primaryOf returns the primary of the group that owns a namespace. It fails with command.ErrNotForwarded if the
// primary has gone silent: a command sent there would have an unknown outcome, while an unsent command can be retried
// on the next primary.
func (n *Node) primaryOf(namespace uint64) (callee, error) {
	p := &n.primaries
	p.mu.Lock()
	v := n.views.Current() // Read the view under the lock, so that Run sees the new tenure together with any later view.
	g := n.groupOf(v, namespace)
	r := p.of[g.GetId()]
	if r == nil || r.primary != g.GetPrimary() {
		r.endAfter(n.cfg.TimeoutScale.Of(lateReply))
		over, end := context.WithCancel(context.Background())
		r = &reign{primary: g.GetPrimary(), over: over, end: end}
		if p.of == nil {
			p.of = make(map[uint32]*reign)
		}
		p.of[g.GetId()] = r
	}
	p.mu.Unlock()
	primary := v.Node(g.GetPrimary())
	switch {
	case primary == nil || primary.GetId() == n.cfg.NodeID:
		return callee{}, fmt.Errorf("%w: the group's primary is not known", command.ErrNotForwarded)
	case n.member.Silent(primary.GetId()):
		return callee{}, fmt.Errorf("%w: the primary %s is silent", command.ErrNotForwarded, primary.GetId())
	}
	conn, err := n.conns.Get(primary.GetClusterAddr())
	if err != nil {
		return callee{}, fmt.Errorf("%w: %w", command.ErrNotForwarded, err)
	}
	return callee{atollpb.NewReplicationClient(conn), primary.GetId(), g.GetEpoch(), r.over, &r.alive}, nil
}

// endAfter cancels the calls to a former primary after its last replies have had time to arrive. t may be nil.
func (r *reign) endAfter(d time.Duration) {
	if r != nil {
		time.AfterFunc(d, r.end)
	}
}

// Run watches the view, and cancels the calls to each primary that is replaced. It returns when ctx ends.
func (n *Node) endReigns(ctx context.Context) {
	p := &n.primaries
	for {
		changed := n.views.Changed()
		p.mu.Lock()
		v := n.views.Current()
		for id, r := range p.of {
			if v.Group(id).GetPrimary() != r.primary {
				r.endAfter(n.cfg.TimeoutScale.Of(lateReply))
				delete(p.of, id)
			}
		}
		p.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// errReplaced is the cause with which calls to a former primary are canceled.
var errReplaced = errors.New("another node has become the primary meanwhile")

// until returns a context that is canceled when ctx ends or the primary's tenure does.
func (c *callee) until(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.over, func() { cancel(errReplaced) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}
