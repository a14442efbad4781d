package resp

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// proxyRig is a server whose connections become proxies. The test plays both their clients and the node that serves them.
type proxyRig struct {
	*rig
	t        *testing.T
	handoffs *handoff.Service // Its Run is not called, so only a write notices a revocation.
	streams  chan *multiplex.Stream
	patience time.Duration // How long a read may take.
}

// proxied is a client's connection, with the proxy's and the serving node's ends.
type proxied struct {
	*proxyRig
	client   net.Conn
	conn     *conn
	link     *handoff.Link
	owner    *multiplex.Stream
	returned chan bool // The result of conn.proxy.
}

func newProxyRig(t *testing.T, r *rig, patience time.Duration) *proxyRig {
	p := &proxyRig{rig: r, t: t, streams: make(chan *multiplex.Stream), patience: patience}
	p.handoffs = handoff.New(handoff.Config{
		NodeID: commandtest.NodeID, Views: r.Node.Views, HoldTimeout: time.Minute, TimeoutScale: 30, Log: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(p.handoffs.Close)
	p.handoffs.ServeOwn(func(in handoff.Inbound) {
		go func() {
			_ = p.handoffs.Receive(t.Context(), in, func(*tenant.View, *atollpb.HandoffSession) error { return nil })
			p.streams <- in.Stream
		}()
	})
	return p
}

// handOff gives the server a connection that has a link, and whose proxy has not started yet.
func (r *proxyRig) handOff(client, socket net.Conn) *proxied {
	h := &command.Handoff{Grant: *r.Session(r.t, commandtest.AWriteSecret).Grant(), Session: &atollpb.HandoffSession{ProxyTokenId: "t-a-rw"}}
	link, err := r.handoffs.Send(r.t.Context(), h, func() bool { return true })
	if err != nil {
		r.t.Fatal(err)
	}
	p := &proxied{proxyRig: r, client: client, link: link, owner: <-r.streams, returned: make(chan bool, 1)}
	p.conn = r.server.register(socket, command.Peer{}, 0, func(*conn) {})
	p.conn.link.Store(link)
	r.t.Cleanup(func() {
		_ = client.Close()
		p.conn.requestClose()
	})
	return p
}

func (p *proxied) start() *proxied {
	go func() {
		defer p.conn.close()
		p.returned <- p.conn.proxy(p.link, new(command.Handoff))
	}()
	return p
}

// simulateProxies runs a test with a function that opens connections on simulated sockets. The server's periodic check wakes idle
// proxies, which would hide a lost event, so reads give up long before it.
func simulateProxies(t *testing.T, test func(connect func() *proxied)) {
	bubbletest.Run(t, func(t *testing.T) {
		served, server, _ := serveSimulated(t, Listener{})
		r := newProxyRig(t, served, sweepEvery/4)
		listener, err := server.Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		test(func() *proxied { return r.connect(server.Machine(), listener) })
	})
}

func (r *proxyRig) connect(from machine.Machine, listener net.Listener) *proxied {
	client, err := from.Dial(r.t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		r.t.Fatal(err)
	}
	socket, err := listener.Accept()
	if err != nil {
		r.t.Fatal(err)
	}
	return r.handOff(client, socket)
}

// settle lets the simulated network deliver what has been sent.
func settle() { time.Sleep(2 * time.Millisecond) }

func (r *proxyRig) send(to net.Conn, text string) {
	r.t.Helper()
	if _, err := io.WriteString(to, text); err != nil {
		r.t.Error(err)
	}
}

func (r *proxyRig) expect(from net.Conn, want string) {
	r.t.Helper()
	_ = from.SetReadDeadline(time.Now().Add(r.patience))
	got := make([]byte, len(want))
	if n, err := io.ReadFull(from, got); string(got) != want {
		r.t.Errorf("read %d of %d bytes, which begin with %.40q and differ from %.40q: %v", n, len(want), got[:n], want, err)
	}
}

func (r *proxyRig) expectError(from net.Conn, want error) {
	r.t.Helper()
	_ = from.SetReadDeadline(time.Now().Add(r.patience))
	if n, err := from.Read(make([]byte, 1)); !errors.Is(err, want) {
		r.t.Errorf("read %d bytes and %v, want %v", n, err, want)
	}
}

func (p *proxied) roundTrip() {
	p.t.Helper()
	p.send(p.client, "PING\r\n")
	p.expect(p.owner, "PING\r\n")
	p.send(p.owner, "+PONG\r\n")
	p.expect(p.client, "+PONG\r\n")
}

func (p *proxied) expectEnd(wantReturned bool) {
	p.t.Helper()
	select {
	case returned := <-p.returned:
		if returned != wantReturned {
			p.t.Errorf("the session has returned: %t", returned)
		}
	case <-time.After(p.patience):
		p.t.Error("the proxy has not ended")
	}
}

// numbered returns a text of the given length in which no part repeats.
func numbered(size int) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		fmt.Fprintln(&b, i)
	}
	return b.String()[:size]
}

// copiedByGoroutines returns counts of the input and the replies that only the proxy's own goroutines advance.
func (p *proxied) copiedByGoroutines() [2]int {
	bubbletest.Wait()
	p.conn.out.mu.Lock()
	defer p.conn.out.mu.Unlock()
	return [2]int{p.conn.readSince, p.conn.out.sent}
}

func TestProxyLoopCopies(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		p := connect().start()
		for _, bulk := range []string{"", numbered(3*proxyBytes + 1)} {
			p.send(p.client, bulk)
			p.expect(p.owner, bulk)
			p.roundTrip()
			before := p.copiedByGoroutines()
			for range 5 {
				settle()
				p.roundTrip()
			}
			if p.copiedByGoroutines() != before {
				t.Errorf("after %d bytes of bulk input, the goroutines have copied short commands", len(bulk))
			}
		}
	})
}

// Whatever waits in the socket when the loop takes over has only one event.
func TestProxyLoopDrainsInput(t *testing.T) {
	for name, c := range map[string]struct {
		ahead, input string
		ends         bool
	}{
		"short":        {input: "PING\r\n"},
		"one buffer":   {input: numbered(proxyBytes)},
		"long":         {input: numbered(3*proxyBytes + 1)},
		"with its end": {input: "PING\r\n", ends: true},
		"read ahead":   {ahead: "ECHO ", input: "hello\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			simulateProxies(t, func(connect func() *proxied) {
				p := connect()
				if c.ahead != "" {
					p.conn.chargeReadAhead(aheadChunkBytes)
					p.conn.ahead.chunks = [][]byte{[]byte(c.ahead)}
				}
				p.send(p.client, c.input)
				if c.ends {
					_ = p.client.(interface{ CloseWrite() error }).CloseWrite()
				}
				settle()
				p.start()
				p.expect(p.owner, c.ahead+c.input)
				if c.ends {
					p.expectError(p.owner, io.EOF)
				}
				p.send(p.owner, "+OK\r\n")
				p.expect(p.client, "+OK\r\n")
			})
		})
	}
}

// Whatever waits in the link when the loop takes over has no notification.
func TestProxyLoopDrainsReplies(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		for _, size := range []int{5, proxyBytes, 3*proxyBytes + 1} {
			p := connect()
			p.send(p.owner, numbered(size))
			settle()
			p.start()
			p.expect(p.client, numbered(size))
		}
	})
}

// A peer that doesn't read holds up its own direction only, and then gets every byte in order.
func TestProxyLoopBackPressure(t *testing.T) {
	for name, ends := range map[string]func(*proxied) (from, to net.Conn){
		"input":   func(p *proxied) (from, to net.Conn) { return p.client, p.owner },
		"replies": func(p *proxied) (from, to net.Conn) { return p.owner, p.client },
	} {
		t.Run(name, func(t *testing.T) {
			simulateProxies(t, func(connect func() *proxied) {
				const piece, pieces = 10_007, 200 // Pieces are shorter than a buffer, and together exceed a socket and a window.
				slow, text := connect().start(), numbered(piece*pieces)
				var others []*proxied
				for range slow.server.Limits.Threads { // One of them shares the loop.
					others = append(others, connect().start())
				}
				from, to := ends(slow)
				sent := make(chan struct{})
				go func() {
					defer close(sent)
					for i := range pieces {
						slow.send(from, text[i*piece:][:piece])
						settle()
					}
				}()
				select {
				case <-sent:
					t.Error("the proxy has taken everything, although its peer reads nothing")
				case <-time.After(sweepEvery / 2):
				}
				for _, other := range others {
					other.roundTrip()
				}
				slow.send(to, "the other direction")
				slow.expect(from, "the other direction")
				slow.expect(to, text)
				<-sent
			})
		})
	}
}

// A link with a backlog of replies is left to its own goroutine, and the other links of the batch don't wait for it.
func TestProxyLoopLeavesBulkReplies(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		bulk, short := connect(), connect()
		defer bulk.start()
		defer short.start()
		bulk.send(bulk.owner, numbered(3*proxyBytes))
		short.send(short.owner, "+OK\r\n")
		settle()
		var w replyWriter
		w.batch.open(bulk.server)
		for _, p := range []*proxied{bulk, short} {
			p.conn.withFD(func(fd int) {
				w.post(&direction{session: p.conn.session, link: p.link, buf: make([]byte, proxyBytes), lent: true, fd: fd})
			})
		}
		w.flush()
		short.expect(short.client, "+OK\r\n")
		bulk.expectError(bulk.client, os.ErrDeadlineExceeded)
	})
}

// One read from the other node may bring replies for more links than a batch holds, and several for each.
func TestProxyLoopServesManyLinks(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		all := make([]*proxied, 2*batchMax+1)
		for i := range all {
			all[i] = connect().start()
		}
		settle()
		for i, p := range all {
			p.send(p.client, fmt.Sprint("to ", i))
			p.send(p.owner, "from ")
			p.send(p.owner, fmt.Sprint(i))
		}
		for i, p := range all {
			p.expect(p.owner, fmt.Sprint("to ", i))
			p.expect(p.client, fmt.Sprint("from ", i))
		}
	})
}

// The last replies and the mark may arrive together, or the mark alone. Later input stays in the socket or reaches the other node.
func TestProxyLoopReturnsSession(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		for _, last := range []string{"", "+OK\r\n", numbered(proxyBytes)} {
			p := connect().start()
			p.roundTrip()
			p.send(p.owner, last)
			_ = p.owner.WriteMark()
			p.send(p.owner, "the session")
			p.expect(p.client, last)
			p.expectError(p.owner, io.EOF)
			p.expectEnd(true)
			p.expect(p.link.Stream, "the session")
			p.expectError(p.client, io.EOF)
		}
	})
}

// P3: no byte is passed on once this node has applied the revocation.
func TestProxyLoopStopsAtARevocation(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		p := connect().start()
		p.roundTrip()
		revoked := commandtest.FullView(p.Node.Views.Revision() + 1)
		revoked.Tokens = revoked.Tokens[:1]
		p.InstallView(p.t, revoked)
		p.send(p.client, "SET k v\r\n")
		p.expectError(p.owner, net.ErrClosed)
		p.expectEnd(false)
	})
}

// Each way to end a proxy reaches the goroutines while they sleep, and leaves nothing in the loop.
func TestProxyLoopEnds(t *testing.T) {
	for name, end := range map[string]func(*proxied){
		"closed by this node":      func(p *proxied) { p.conn.requestClose() },
		"link closed by this node": func(p *proxied) { p.link.Close() },
		"closed by the other node": func(p *proxied) {
			p.send(p.owner, "+OK\r\n")
			_ = p.owner.Close()
			p.expect(p.client, "+OK\r\n")
		},
		"closed by the client": func(p *proxied) {
			_ = p.client.Close()
			p.expectError(p.owner, io.EOF)
			_ = p.owner.Close()
		},
		"shutdown": func(p *proxied) {
			p.server.draining.Store(true)
			p.conn.wake()
			p.expectError(p.owner, io.EOF)
			p.send(p.owner, "+OK\r\n")
			p.expect(p.client, "+OK\r\n")
			_ = p.owner.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateProxies(t, func(connect func() *proxied) {
				p := connect().start()
				p.roundTrip()
				settle()
				end(p)
				p.expectEnd(false)
				settle()
				if input := &p.server.proxyLoops.loops[0].input; len(input.lent) > 0 {
					t.Error("the loop still has the descriptor")
				}
			})
		})
	}
}

// Real sockets have batched transfers and Go's poller. Clients come and go, so descriptors are reused while the loops work.
func TestProxyLoopOnRealSockets(t *testing.T) {
	r := newProxyRig(t, start(t, false, Limits{}), 5*time.Minute)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var clients sync.WaitGroup
	defer clients.Wait()
	running := make(chan struct{}, 2*batchMax)
	for i := range 200 {
		running <- struct{}{}
		p := r.connect(machine.Machine{}, listener).start()
		clients.Go(func() { _, _ = io.Copy(p.owner, p.owner) })
		clients.Go(func() {
			for round := range 20 {
				text := fmt.Sprint(i, numbered(round*round*100))
				p.send(p.client, text)
				p.expect(p.client, text)
			}
			p.send(p.client, "unanswered")
			p.conn.requestClose()
			p.expectEnd(false)
			<-running
		})
	}
}

// At max-clients, the connection that has been idle longest must go.
func TestProxyLoopCountsAsActivity(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		busy := connect().start()
		busy.roundTrip()
		settle()
		idle := connect().start()
		idle.roundTrip()
		settle()
		busy.roundTrip()
		if !idle.conn.isIdlerThan(busy.conn) {
			busy.t.Error("a proxy with traffic counts as idle")
		}
	})
}

// A goroutine may still hold a proxy whose session has returned. Closing a real socket would wait for the successor's loan.
func TestClosingAReplacedProxyEndsItsSuccessor(t *testing.T) {
	simulateProxies(t, func(connect func() *proxied) {
		p := connect()
		next := p.server.replaceProxyConn(p.conn)
		defer next.close()
		p.conn.requestClose()
		if !next.closed() {
			p.t.Error("the successor goes on")
		}
	})
}
