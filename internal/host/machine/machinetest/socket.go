package machinetest

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	// bufferBytes bounds the bytes of one direction that have been written and not yet read.
	bufferBytes = 1 << 20
	// segmentBytes is how much a connection sends on a slow link before the next connection does.
	segmentBytes = 16 << 10
)

type segmentKind int

const (
	dataSegment segmentKind = iota
	finSegment
	resetSegment
)

type segment struct {
	kind     segmentKind
	data     []byte
	due      time.Time
	reserved bool // due includes the transmission on a slow link.
}

// socket is the kernel's state of one end of a connection. Its methods need Network.mu.
type socket struct {
	network  *Network
	computer *Computer
	link     *link
	addr     *net.TCPAddr
	peer     *socket

	inFlight    []segment // On their way to this socket.
	received    [][]byte
	unreadBytes int // In inFlight and received.
	delivery    *time.Timer

	inputEnded  bool
	outputEnded bool
	rejectsData bool  // Data that arrives is answered with a reset.
	failed      bool  // The connection was reset or has timed out.
	err         error // Why it has failed. As in Linux, only one call gets the error.
	closed      bool

	peerForgot  bool      // The peer's computer has lost power since the handshake.
	silentSince time.Time // Zero while the peer's computer is reachable.
	keepAlive   *time.Timer

	descriptors   int
	registrations []*registration
	input, output readiness
}

// readiness wakes the goroutines that wait for one direction of a socket.
type readiness struct {
	cond  sync.Cond
	edges int
}

func (r *readiness) signal() {
	r.edges++
	r.cond.Broadcast()
}

func (n *Network) newSocket(c *Computer, l *link, port int) *socket {
	s := &socket{network: n, computer: c, link: l, addr: loopback(port)}
	s.input.cond.L = &n.mu
	s.output.cond.L = &n.mu
	n.sockets[s] = true
	return s
}

// after is time.AfterFunc for a function that needs n.mu.
func (n *Network) after(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		f()
	})
}

func (s *socket) readable() bool { return len(s.received) > 0 || s.inputEnded }

func (s *socket) writable() bool { return s.peer.unreadBytes < bufferBytes || s.outputEnded }

func (s *socket) takeError() error {
	err := s.err
	s.err = nil
	return err
}

func (s *socket) peek(b []byte) (int, error) {
	if !s.readable() {
		return -1, syscall.EAGAIN
	}
	if len(s.received) == 0 && s.err != nil {
		return -1, s.takeError()
	}
	n := 0
	for i := 0; i < len(s.received) && n < len(b); i++ {
		n += copy(b[n:], s.received[i])
	}
	return n, nil
}

func (s *socket) read(b []byte) (int, error) {
	n, err := s.peek(b)
	if n <= 0 {
		return n, err
	}
	left := n
	for left > 0 && left >= len(s.received[0]) {
		left -= len(s.received[0])
		s.received[0] = nil
		s.received = s.received[1:]
	}
	if left > 0 {
		s.received[0] = s.received[0][left:]
	}
	s.unreadBytes -= n
	s.peer.output.signal()
	return n, nil
}

func (s *socket) write(b []byte) (int, error) {
	switch {
	case s.err != nil:
		return -1, s.takeError()
	case s.outputEnded:
		return -1, syscall.EPIPE
	case !s.writable():
		return -1, syscall.EAGAIN
	}
	n := min(len(b), bufferBytes-s.peer.unreadBytes)
	s.peer.unreadBytes += n
	for data := range slices.Chunk(bytes.Clone(b[:n]), segmentBytes) {
		s.send(dataSegment, data)
	}
	return n, nil
}

func (s *socket) send(kind segmentKind, data []byte) {
	if !s.computer.isOn() {
		return
	}
	due := time.Now().Add(s.network.latency(s.link))
	s.peer.inFlight = append(s.peer.inFlight, segment{kind: kind, data: data, due: due})
	if len(s.peer.inFlight) == 1 {
		s.peer.deliver()
	}
}

// deliver receives the segments that are due, and sets the timer for the next one.
func (s *socket) deliver() {
	manner := s.link.current()
	if manner == Hangs || !s.computer.isOn() {
		return
	}
	for len(s.inFlight) > 0 {
		next := &s.inFlight[0]
		if wait := time.Until(next.due); wait > 0 {
			s.deliverAfter(wait)
			return
		}
		if manner == Slow && !next.reserved {
			next.due = s.link.reserve(len(next.data))
			next.reserved = true
			continue
		}
		arrived := *next
		next.data = nil
		s.inFlight = s.inFlight[1:]
		s.receive(arrived)
	}
}

func (s *socket) deliverAfter(d time.Duration) {
	if s.delivery == nil {
		s.delivery = s.network.after(d, s.deliver)
	} else {
		s.delivery.Reset(d)
	}
}

func (s *socket) receive(arrived segment) {
	switch {
	case arrived.kind == resetSegment:
		s.fail(syscall.ECONNRESET)
	case arrived.kind == finSegment:
		s.endInput()
	case s.rejectsData:
		s.send(resetSegment, nil)
	default:
		s.received = append(s.received, arrived.data)
		s.signalInput()
	}
}

func (s *socket) signalInput() {
	s.input.signal()
	for _, r := range s.registrations {
		r.enqueue()
	}
}

func (s *socket) endInput() {
	s.inputEnded = true
	s.signalInput()
}

func (s *socket) endOutput(last segmentKind) {
	if !s.outputEnded || last == resetSegment {
		s.send(last, nil)
	}
	s.outputEnded = true
	s.output.signal()
}

// fail ends the connection without a notice to the peer. The input that has arrived can still be read.
func (s *socket) fail(errno syscall.Errno) {
	if s.failed {
		return
	}
	if !s.inputEnded { // After a FIN, reads get EOF and writes EPIPE.
		s.err = errno
	}
	s.failed = true
	s.inFlight = nil
	s.outputEnded = true
	s.shutdown()
}

func (s *socket) shutdown() {
	s.rejectsData = true
	s.endOutput(finSegment)
	s.endInput()
}

func (s *socket) close() {
	if len(s.received) > 0 {
		s.endOutput(resetSegment)
	}
	s.received = nil
	s.closed = true
	s.shutdown()
	if s.peer.closed {
		delete(s.network.sockets, s)
		delete(s.network.sockets, s.peer)
	}
}

// updateKeepAlive schedules the outcome of keep-alive probes when the peer's computer becomes unreachable or reachable.
func (s *socket) updateKeepAlive() {
	silent := s.link.current() == Hangs || !s.peer.computer.isOn()
	wasSilent := !s.silentSince.IsZero()
	if silent == wasSilent {
		return
	}
	if silent {
		s.silentSince = time.Now()
		s.failAfter(keepAliveTimeout, syscall.ETIMEDOUT)
		return
	}
	s.silentSince = time.Time{}
	s.keepAlive.Stop()
	if s.peerForgot || s.peer.failed {
		s.failAfter(keepAliveEvery, syscall.ECONNRESET)
	}
}

func (s *socket) failAfter(d time.Duration, errno syscall.Errno) {
	if s.keepAlive != nil {
		s.keepAlive.Stop()
	}
	s.keepAlive = s.network.after(d, func() { s.fail(errno) })
}
