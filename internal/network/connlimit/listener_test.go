package connlimit

import (
	"context"
	"net"
	"slices"
	"testing"
)

// socket is a connection that only records its Close.
type socket struct {
	net.Conn
	closed bool
}

func (s *socket) Close() error {
	s.closed = true
	return nil
}

// port drives a Listener. Its connections are numbered in the order of their arrival.
type port struct {
	net.Listener
	t        *testing.T
	limited  *Listener
	sockets  []*socket
	accepted []net.Conn // Nil for a connection that was refused.
	waiting  bool       // The last socket hasn't been accepted yet.
}

func newPort(t *testing.T, max int) *port {
	p := &port{t: t}
	p.limited = Listen(p, max)
	return p
}

func (p *port) Accept() (net.Conn, error) {
	if !p.waiting {
		return nil, net.ErrClosed
	}
	p.waiting = false
	return p.sockets[len(p.sockets)-1], nil
}

// dial opens n connections, and returns the number of the last.
func (p *port) dial(n int) int {
	for range n {
		p.sockets, p.waiting = append(p.sockets, new(socket)), true
		c, _ := p.limited.Accept() // It fails after a refusal, since no other socket is waiting.
		p.accepted = append(p.accepted, c)
	}
	return len(p.sockets) - 1
}

func (p *port) tryHold(i int, tenant uint64) (func(), bool) {
	return Hold(ConnContext(context.Background(), p.accepted[i]), Sender{Tenant: tenant})
}

func (p *port) hold(i int, tenant uint64) func() {
	p.t.Helper()
	release, ok := p.tryHold(i, tenant)
	if !ok {
		p.t.Fatalf("connection %d can't be held", i)
	}
	return release
}

func (p *port) wantOpen(want ...int) {
	p.t.Helper()
	var got []int
	for i, s := range p.sockets {
		if !s.closed {
			got = append(got, i)
		}
	}
	if !slices.Equal(got, want) {
		p.t.Errorf("connections %v are open, want %v", got, want)
	}
}

func TestLongestIdleIsDisplaced(t *testing.T) {
	p := newPort(t, 3)
	p.dial(3)
	p.hold(0, 0)()
	p.dial(1)
	p.wantOpen(0, 2, 3)
	if _, ok := p.tryHold(1, 0); ok {
		t.Error("a request may run on a displaced connection")
	}
	_ = p.accepted[1].Close() // Its server closes it again, which must not make room twice.
	p.dial(1)
	p.wantOpen(0, 3, 4)
}

func TestHeldConnectionsStay(t *testing.T) {
	p := newPort(t, 2)
	first, second := p.hold(p.dial(1), 0), p.hold(0, 0)
	p.hold(p.dial(10), 0)
	first()
	p.dial(1)
	p.wantOpen(0, 10)
	second()
	p.dial(1)
	p.wantOpen(10, 12)
}

func TestClosedAndExemptConnectionsMakeRoom(t *testing.T) {
	p := newPort(t, 2)
	release := p.hold(p.dial(2), 7)
	Exempt(p.accepted[0])
	_ = p.accepted[1].Close()
	release()
	p.dial(3)
	p.wantOpen(0, 3, 4)
	if l := p.limited; len(l.byTenant) != 0 {
		t.Errorf("the tenant still has connections %v", l.byTenant)
	}
}

func TestTenantDisplacesOnlyItsOwnConnections(t *testing.T) {
	p := newPort(t, 8)
	p.hold(p.dial(1), 0)()
	p.hold(p.dial(1), 5)()
	for range 20 {
		p.hold(p.dial(1), 7)()
	}
	p.wantOpen(0, 1, 20, 21)
}

func TestLastEighthIsForPrivilegedSenders(t *testing.T) {
	p := newPort(t, 8)
	release := p.hold(p.dial(1), 0)
	for range 6 {
		p.hold(p.dial(1), 0)
	}
	last := p.dial(1)
	if _, ok := p.tryHold(last, 0); ok {
		t.Error("all connections are held without the privilege")
	}
	done, ok := Hold(ConnContext(context.Background(), p.accepted[last]), Sender{Privileged: true})
	if !ok {
		t.Fatal("a privileged sender is refused")
	}
	done()
	release()
	p.hold(last, 0)
}
