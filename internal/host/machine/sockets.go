package machine

import (
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Sockets gives event loops the descriptors behind connections. A descriptor is positive, and valid only with the Sockets that it
// came from: on a simulated machine it must never reach a system call. No method waits for the peer.
type Sockets interface {
	// RawConn returns access to the descriptor of conn, or nil if conn is not a socket of this machine.
	RawConn(conn net.Conn) syscall.RawConn
	// Dup returns another descriptor of the socket, which keeps it open after its net.Conn is closed.
	Dup(fd int) (int, error)
	// Attach returns a net.Conn for the socket. It closes fd, even if it fails.
	Attach(fd int) (net.Conn, error)

	// Read, Peek and Write have the results of the system calls: -1 and an errno such as EAGAIN, or 0 and nil at the end of the input.
	Read(fd int, b []byte) (int, error)
	Peek(fd int, b []byte) (int, error)
	Write(fd int, b []byte) (int, error)
	// Shutdown ends both directions, which pollers report as a hangup.
	Shutdown(fd int) error
	Close(fd int) error

	// The remaining methods need Linux or a simulated machine.

	NewPoller(trigger Trigger) (Poller, error)
	// PeerClosed reports whether the peer has closed its sending side, or the connection has failed.
	PeerClosed(fd int) bool
	HasUnreadInput(fd int) bool
	// PeerUnresponsive reports whether the peer's host has acknowledged nothing for d, despite at least two retransmissions or
	// zero-window probes. A live host answers the probes even while its program doesn't read.
	PeerUnresponsive(fd int, d time.Duration) bool
}

// Trigger says when a Poller reports a socket.
type Trigger int

// The triggers.
const (
	EdgeTriggered  Trigger = iota // Once for each arrival of input or a hangup.
	LevelTriggered                // As long as a read would not block. Sockets that don't fit into one result take turns.
	// EdgeTriggeredParking is EdgeTriggered with a Wait that parks the goroutine in Go's own poller, instead of blocking its thread.
	// The thread then runs the goroutines that the caller has woken. In return, events can wake an idle thread while the caller is busy.
	EdgeTriggeredParking
)

// WakeKey is the key of the event that Poller.Wake causes.
const WakeKey = -1

// Poller reports the sockets that can be read, as epoll does.
type Poller interface {
	// Add registers a socket, whose events will have the key. The registration ends with a Remove of the same descriptor, or
	// when the socket's last descriptor is closed.
	Add(fd int, key int32) error
	Remove(fd int) error
	// Wait blocks until there are events, stores them, and returns their number. It returns 0 if a signal interrupts it.
	Wait(events []Event) int
	// TryWait is Wait without blocking.
	TryWait(events []Event) int
	// Wake causes an event with WakeKey. The poller must be edge-triggered.
	Wake()
	// Close frees the poller. No other call may be in progress.
	Close()
}

// Sockets returns the descriptor-level interface to the connections of m.
func (m Machine) Sockets() Sockets { return m.host().Sockets() }

func (realHost) Sockets() Sockets { return realSockets{} }

type realSockets struct{}

func (realSockets) RawConn(conn net.Conn) syscall.RawConn {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, _ := socket.SyscallConn() // It is nil after an error.
	return raw
}

func (realSockets) Dup(fd int) (int, error) {
	return unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 1)
}

func (realSockets) Attach(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "connection")
	conn, err := net.FileConn(f)
	_ = f.Close()
	return conn, err
}

func (realSockets) Read(fd int, b []byte) (int, error) { return syscall.Read(fd, b) }

func (realSockets) Peek(fd int, b []byte) (int, error) {
	n, _, err := unix.Recvfrom(fd, b, unix.MSG_PEEK|unix.MSG_DONTWAIT)
	return n, err
}

func (realSockets) Write(fd int, b []byte) (int, error) { return syscall.Write(fd, b) }

func (realSockets) Shutdown(fd int) error { return syscall.Shutdown(fd, syscall.SHUT_RDWR) }

func (realSockets) Close(fd int) error { return syscall.Close(fd) }
