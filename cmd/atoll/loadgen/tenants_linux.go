package loadgen

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/internal/redis/respclient"
)

// tenant is the part of a run that uses one namespace.
type tenant struct {
	Workload
	number int     // The index of its token in Load.Tokens.
	take   []byte  // The command with which a consumer waits for a job; empty for subscribers.
	idle   []*conn // The connections that can send operations and are not in use.
}

// connect opens the connections of all tenants, and leaves the consumers waiting.
func (r *run) connect(ctx context.Context) error {
	var err error
	if r.epoll, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
		r.epoll = -1
		return fmt.Errorf("create an epoll instance: %w", err)
	}
	l, namespaces := r.load, max(r.load.Namespaces, 1)
	if l.Workload.skewed {
		r.popularity = newZipf(namespaces)
	}
	// Each run has its own queue, because the server may not have noticed yet that the previous run's consumers are gone.
	queue := "queue:" + rand.Text()[:8]
	for i := range namespaces {
		t := &tenant{Workload: l.Workload, number: i}
		if namespaces > 1 {
			t.prefix = fmt.Sprintf("t%d:", i)
			t.Keys = max(share(t.Keys, namespaces, i), 1)
			t.letters = random(uint64(i)*0x9e3779b97f4a7c15 + 1)
		}
		t.queue, t.streamLength = t.prefix+queue, max(streamLengthMin, 2*l.Conns*l.Pipeline)
		r.tenants = append(r.tenants, t)
		if t.sequence != nil {
			if err := r.prepareSequence(ctx, t); err != nil {
				return err
			}
		}
		var senders int
		senders, t.consumers = r.connectionsOf(i)
		if err := r.connectTenant(ctx, t, senders); err != nil {
			return err
		}
	}
	r.backlogMax = int64(l.Conns * l.Pipeline)
	if l.Workload.delivery != nil && l.Workload.delivery.broadcast {
		r.backlogMax *= int64(r.tenants[0].subscribers(0))
	}
	return nil
}

// connectionsOf returns how many connections of a tenant send operations, and how many consume. In a skewed workload, Load.Conns is
// the number of pipelines in flight, and each tenant has a pool of twice the connections that it needs on average.
func (r *run) connectionsOf(tenant int) (senders, consumers int) {
	l := r.load
	if r.popularity != nil {
		mean := float64(l.Conns) * r.popularity.probability(tenant)
		return min(int(math.Ceil(2*mean)), l.Conns), int(math.Ceil(mean / 2))
	}
	conns := share(l.Conns, max(l.Namespaces, 1), tenant)
	if d := l.Workload.delivery; d != nil {
		consumers = conns * d.consumerPercent / 100
	}
	return conns - consumers, consumers
}

func (r *run) connectTenant(ctx context.Context, t *tenant, senders int) error {
	if d := t.delivery; d != nil && d.take != nil {
		t.take = respclient.AppendCommand(nil, d.take(&t.Workload)...)
	}
	for i := range t.consumers + senders {
		c, err := r.load.open(ctx, t.number, t.setup(i)...)
		if err != nil {
			return err
		}
		if err := c.detach(); err != nil {
			return err
		}
		c.number, c.tenant, c.consumer = int32(len(r.conns)), t, i < t.consumers
		r.conns = append(r.conns, c)
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: c.number}
		if err := unix.EpollCtl(r.epoll, unix.EPOLL_CTL_ADD, c.fd, &event); err != nil {
			return fmt.Errorf("watch a connection: %w", err)
		}
		if !c.consumer {
			t.idle = append(t.idle, c)
		} else if err := r.write(c, t.take, 0); err != nil {
			return err
		}
	}
	return nil
}

// senders returns the connections that send the first pipelines.
func (r *run) senders() []*conn {
	if r.popularity == nil {
		return slices.DeleteFunc(slices.Clone(r.conns), func(c *conn) bool { return c.consumer })
	}
	conns := make([]*conn, r.load.Conns)
	for i := range conns {
		conns[i] = r.takeIdle()
	}
	return conns
}

// takeIdle takes a connection from the pool of a tenant that it draws by popularity. The pools hold at least Load.Conns together.
func (r *run) takeIdle() *conn {
	for {
		if t := r.tenants[r.popularity.randomRank(&r.rand)]; len(t.idle) > 0 {
			c := t.idle[len(t.idle)-1]
			t.idle = t.idle[:len(t.idle)-1]
			return c
		}
	}
}

// close disconnects, and deletes the queues that would otherwise stay. A queue that can't be deleted is one more key that the load
// leaves behind.
func (r *run) close(ctx context.Context) {
	for _, c := range r.conns {
		_ = unix.Close(c.fd)
	}
	if r.epoll >= 0 {
		_ = unix.Close(r.epoll)
	}
	for _, t := range r.tenants {
		if t.delivery == nil || t.delivery.create == nil {
			return
		}
		c, err := r.load.open(ctx, t.number, []string{"DEL", t.queue})
		if err != nil {
			return
		}
		_ = c.Close()
	}
}
