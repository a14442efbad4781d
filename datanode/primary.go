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

// lateReply is how long the replies of a primary may still come once another one has taken its place. One that has handed over has executed or refused
// everything by then, and its replies are on their way. One that was silent never answers, and a client learns that nobody knows.
const lateReply = 500 * time.Millisecond

// primaries are those that this node passes commands on to, by their groups. What waits for one of them ends soon after a view has named another one.
type primaries struct {
	mu sync.Mutex
	of map[uint32]*reign
}

// reign is the time of one primary.
type reign struct {
	primary string
	over    context.Context
	end     context.CancelFunc
	alive   liveness
}

// callee is whom a session's commands are passed on to.
type callee struct {
	atollpb.ReplicationClient
	id    string
	epoch uint64
	over  context.Context // ends soon after another one has taken its place
	alive *liveness
}

// primaryOf returns the primary of a session's namespace. It refuses one that is silent: what is sent to it may be executed at any time, or never, and a command
// that waits here can follow the next primary.
func (n *Node) primaryOf(namespace uint64) (callee, error) {
	p := &n.primaries
	p.mu.Lock()
	v := n.views.Current() // under the lock: endReigns sees every later view
	g := n.groupOf(v, namespace)
	r := p.of[g.GetId()]
	if r == nil || r.primary != g.GetPrimary() {
		r.endSoon()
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

// endSoon ends what waits for a former primary, once its last replies have had the time to come.
func (r *reign) endSoon() {
	if r != nil {
		time.AfterFunc(lateReply, r.end)
	}
}

// endReigns ends what waits for former primaries, until ctx ends.
func (n *Node) endReigns(ctx context.Context) {
	p := &n.primaries
	for {
		changed := n.views.Changed()
		p.mu.Lock()
		v := n.views.Current()
		for id, r := range p.of {
			if v.Group(id).GetPrimary() != r.primary {
				r.endSoon()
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

// errReplaced says why a call has no answer.
var errReplaced = errors.New("another node has become the primary meanwhile")

// until returns a context that ends with ctx, and with the time of the primary.
func (c *callee) until(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.over, func() { cancel(errReplaced) })
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}
