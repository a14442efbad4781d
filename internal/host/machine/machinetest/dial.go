package machinetest

import (
	"context"
	"net"
	"os"
	"syscall"
	"time"
)

// connectTimeout is how long Linux retransmits a SYN.
const connectTimeout = 127 * time.Second

// Dial implements machine.Network.
func (p *Process) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	port, err := parsePort(network, addr, connectError(syscall.EHOSTUNREACH))
	if err != nil {
		time.Sleep(latencyMin) // Otherwise a caller that retries at once would stop the bubble's clock.
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	c, err := p.dial(ctx, port)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: loopback(port), Err: err}
	}
	return c, nil
}

func connectError(errno syscall.Errno) error { return os.NewSyscallError("connect", errno) }

func (p *Process) dial(ctx context.Context, port int) (*conn, error) {
	timeout := time.After(connectTimeout)
	for {
		select {
		case <-time.After(p.roundTrip(port)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		c, retry, err := p.connect(port)
		if retry == nil {
			return c, err
		}
		select {
		case <-retry:
		case <-p.exited:
		case <-timeout:
			return nil, connectError(syscall.ETIMEDOUT)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (p *Process) roundTrip(port int) time.Duration {
	n := p.computer.network
	n.mu.Lock()
	defer n.mu.Unlock()
	return 2 * n.latency(n.link(p.computer, n.owners[port]))
}

// connect makes one attempt at a handshake. If there is no answer, it returns a channel that is closed when that may have changed.
func (p *Process) connect(port int) (_ *conn, retry <-chan struct{}, _ error) {
	p.sockets.lock()
	defer p.sockets.unlock()
	n := p.computer.network
	owner := n.owners[port]
	path := n.link(p.computer, owner)
	l := n.listeners[port]
	switch manner := path.current(); {
	case p.sockets.ended:
		return nil, nil, net.ErrClosed
	case manner == Fails:
		return nil, nil, connectError(syscall.EHOSTUNREACH)
	case manner == Refuses || owner == nil:
		return nil, nil, connectError(syscall.ECONNREFUSED)
	case manner == Hangs || !owner.isOn():
		return nil, n.changed, nil
	case l == nil:
		return nil, nil, connectError(syscall.ECONNREFUSED)
	}
	n.dials++
	client := n.newSocket(p.computer, path, firstDialPort+n.dials%(firstFreePort-firstDialPort))
	server := n.newSocket(owner, path, port)
	client.peer = server
	server.peer = client
	l.backlog = append(l.backlog, server)
	l.cond.Broadcast()
	return p.sockets.newConn(client), nil, nil
}
