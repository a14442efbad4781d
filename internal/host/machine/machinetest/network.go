package machinetest

import (
	"math/rand/v2"
	"sync"
	"syscall"
	"time"
)

const (
	// The one-way latency of a healthy link is between latencyMin and twice that.
	latencyMin = 500 * time.Microsecond

	slowLinkLatency        = 200 * time.Millisecond
	slowLinkBytesPerSecond = 300_000

	// With Go's default keep-alive, an idle connection sends a probe at this interval, and ends if nine get no answer.
	keepAliveEvery   = 15 * time.Second
	keepAliveTimeout = 150 * time.Second
)

// Network connects computers with TCP. All addresses are 127.0.0.1 and a port, and an address belongs to the computer that last
// listened on it. Nothing ever reaches a real socket.
//
// The network plays the part of all kernels, so it completes handshakes and fills receive buffers while a processor hangs. It has no
// goroutines. A write appends segments to the peer's socket, where a timer delivers them in order. Keep-alive probes are not sent:
// a timer for their outcome starts only when a peer becomes unreachable, so an idle connection costs nothing.
type Network struct {
	mu        sync.Mutex // Guards all links, listeners, sockets, descriptors and pollers.
	random    *rand.Rand
	links     map[[2]*Computer]*link
	owners    map[int]*Computer // By port.
	listeners map[int]*listener // By port.
	sockets   map[*socket]bool  // Both ends of each connection, until both are closed.
	dials     int
	changed   chan struct{} // Closed and replaced when a link or a computer's power changes.
}

type link struct {
	Part
	busyUntil time.Time     // When a slow link will have transmitted the segments that have reserved it.
	delay     time.Duration // Added to the latency.
}

// NewNetwork returns a network without computers. The seed determines the latencies.
func NewNetwork(seed uint64) *Network {
	return &Network{
		random: rand.New(rand.NewPCG(seed, 0)), links: map[[2]*Computer]*link{}, owners: map[int]*Computer{},
		listeners: map[int]*listener{}, sockets: map[*socket]bool{}, changed: make(chan struct{}),
	}
}

// Link returns the part that carries, in both directions, the connections that one computer opens to another. A partition takes
// two links.
//
//   - Fails: open connections are reset, and dials get EHOSTUNREACH.
//   - Refuses: open connections are reset, and dials get ECONNREFUSED.
//   - Hangs: nothing is delivered. Dials time out after 127 s, and connections after 150 s.
//   - Slow: the latency grows by 200 ms, and the connections share 300 kB/s.
func (n *Network) Link(from, to *Computer) *Part {
	n.mu.Lock()
	defer n.mu.Unlock()
	return &n.link(from, to).Part
}

// SetDelay adds to the one-way latency between two computers, as a long distance does.
func (n *Network) SetDelay(a, b *Computer, delay time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.link(a, b).delay = delay
	n.link(b, a).delay = delay
}

func (n *Network) link(from, to *Computer) *link {
	key := [2]*Computer{from, to}
	if n.links[key] == nil {
		n.links[key] = &link{Part: Part{onSet: n.applyChange}}
	}
	return n.links[key]
}

func (n *Network) latency(l *link) time.Duration {
	latency := l.delay + latencyMin + time.Duration(n.random.Int64N(int64(latencyMin)))
	if l.current() == Slow {
		latency += slowLinkLatency
	}
	return latency
}

// reserve returns when a slow link will have transmitted that many more bytes.
func (l *link) reserve(bytes int) time.Time {
	backlog := max(0, time.Until(l.busyUntil))
	l.busyUntil = time.Now().Add(backlog + time.Duration(bytes)*time.Second/slowLinkBytesPerSecond)
	return l.busyUntil
}

// applyChange updates all connections and dials after a link or a computer's power has changed.
func (n *Network) applyChange() {
	n.mu.Lock()
	defer n.mu.Unlock()
	close(n.changed)
	n.changed = make(chan struct{})
	for s := range n.sockets {
		if manner := s.link.current(); manner == Fails || manner == Refuses {
			s.fail(syscall.ECONNRESET)
		}
		if !s.peer.computer.isOn() {
			s.inFlight = nil
			s.peerForgot = true
		}
		s.updateKeepAlive()
		s.deliver()
	}
}

// disconnect closes the listeners and sockets of a process that has ended.
func (n *Network) disconnect(p *Process) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p.sockets.ended = true
	for _, l := range n.listeners {
		if l.process == p {
			l.close()
		}
	}
	for _, s := range p.sockets.byFD {
		if s != nil {
			s.close()
		}
	}
	p.sockets.byFD = nil
}
