package machinetest

import (
	"context"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
)

// Dials take their local ports from firstDialPort up to firstFreePort, where the ports for listeners on port 0 begin.
const (
	firstDialPort = 32768
	firstFreePort = 49152
)

func loopback(port int) *net.TCPAddr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

// parsePort returns the port of an address in the simulated network. For any other IP address, it returns errForeign.
func parsePort(network, addr string, errForeign error) (int, error) {
	if network != "tcp" && network != "tcp4" {
		return 0, net.UnknownNetworkError(network)
	}
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return 0, err
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return 0, &net.AddrError{Err: "invalid port", Addr: portText}
	}
	switch host {
	case "127.0.0.1", "localhost", "0.0.0.0", "::", "":
		return int(port), nil
	}
	if net.ParseIP(host) == nil {
		return 0, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return 0, errForeign
}

type listener struct {
	process *Process
	addr    *net.TCPAddr
	cond    sync.Cond
	backlog []*socket
	closed  bool
}

// Listen implements machine.Network.
func (p *Process) Listen(_ context.Context, network, addr string) (net.Listener, error) {
	port, err := parsePort(network, addr, os.NewSyscallError("bind", syscall.EADDRNOTAVAIL))
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Err: err}
	}
	n := p.computer.network
	p.sockets.lock()
	defer p.sockets.unlock()
	if p.sockets.ended {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: loopback(port), Err: net.ErrClosed}
	}
	if n.listeners[port] != nil {
		return nil, &net.OpError{Op: "listen", Net: network, Addr: loopback(port), Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}
	}
	if port == 0 {
		port = firstFreePort
		for n.owners[port] != nil {
			port++
		}
	}
	l := &listener{process: p, addr: loopback(port), cond: sync.Cond{L: &n.mu}}
	n.listeners[port] = l
	n.owners[port] = p.computer
	return l, nil
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	l.cond.L.Lock()
	defer l.cond.L.Unlock()
	l.process.sockets.await(func() bool { return l.closed || len(l.backlog) > 0 }, l.cond.Wait)
	if l.closed {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	s := l.backlog[0]
	l.backlog = l.backlog[1:]
	return l.process.sockets.newConn(s), nil
}

func (l *listener) Close() error {
	l.process.sockets.lock()
	defer l.process.sockets.unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.addr, Err: net.ErrClosed}
	}
	l.close()
	return nil
}

func (l *listener) close() {
	l.closed = true
	delete(l.process.computer.network.listeners, l.addr.Port)
	for _, s := range l.backlog {
		s.endOutput(resetSegment)
		s.close()
	}
	l.backlog = nil
	l.cond.Broadcast()
}
