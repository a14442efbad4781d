package machinetest

import (
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

const testKey = 7

// polled is the server's socket after it has moved to a poller.
type polled struct {
	*rig
	sockets machine.Sockets
	poller  machine.Poller
	fd      int
	events  [4]machine.Event
}

func withPoller(trigger machine.Trigger, run func(*polled)) func(*rig) {
	return func(r *rig) {
		p := &polled{rig: r, sockets: r.serverMachine.Sockets()}
		var err error
		p.poller, err = p.sockets.NewPoller(trigger)
		r.must(err)
		defer p.poller.Close()
		r.must(p.sockets.RawConn(r.server).Control(func(fd uintptr) { p.fd, err = p.sockets.Dup(int(fd)) }))
		r.must(err)
		r.must(r.server.Close())
		r.must(p.poller.Add(p.fd, testKey))
		run(p)
	}
}

func (p *polled) awaitEvent(key int32, hungUp bool) {
	p.Helper()
	n := 0
	for n == 0 {
		n = p.poller.Wait(p.events[:])
	}
	equal(p.rig, n, 1)
	equal(p.rig, p.events[0].Key(), key)
	equal(p.rig, p.events[0].HungUp(), hungUp)
}

func (p *polled) hasEvents(want int) {
	p.Helper()
	equal(p.rig, p.poller.TryWait(p.events[:]), want)
}

func (p *polled) gets(call func(int, []byte) (int, error), want string, wantErr error) {
	p.Helper()
	b := make([]byte, 16)
	n, err := call(p.fd, b)
	p.fails(err, wantErr)
	equal(p.rig, string(b[:max(n, 0)]), want)
}

func testEdges(p *polled) {
	for _, text := range []string{"a", "b"} {
		p.hasEvents(0)
		p.write(p.client, text)
		p.awaitEvent(testKey, false)
		p.poller.Wake()
		p.awaitEvent(machine.WakeKey, false)
	}
	p.gets(p.sockets.Read, "ab", nil)
	p.gets(p.sockets.Read, "", syscall.EAGAIN)
	equal(p.rig, p.sockets.PeerClosed(p.fd), false)
	p.must(p.client.Close())
	p.awaitEvent(testKey, true)
	equal(p.rig, p.sockets.PeerClosed(p.fd), true)
	p.gets(p.sockets.Read, "", nil)
	p.must(p.sockets.Close(p.fd))
}

func TestPollers(t *testing.T) {
	cases{
		"edges":          withPoller(machine.EdgeTriggered, testEdges),
		"edges, parking": withPoller(machine.EdgeTriggeredParking, testEdges),
		"levels, also after a change of descriptor": withPoller(machine.LevelTriggered, func(p *polled) {
			equal(p.rig, p.sockets.HasUnreadInput(p.fd), false)
			p.write(p.client, "a")
			p.awaitEvent(testKey, false)
			p.gets(p.sockets.Peek, "a", nil)
			equal(p.rig, p.sockets.HasUnreadInput(p.fd), true)
			c, err := p.sockets.Attach(p.fd)
			p.must(err)
			p.hasEvents(1)
			p.read(c, "a")
			p.hasEvents(0)
			p.must(c.Close())
			p.fails(readByte(p.client), io.EOF)
			p.hasEvents(0)
		}),
		"shutdown and removal": withPoller(machine.LevelTriggered, func(p *polled) {
			p.must(errorOf(p.sockets.Write(p.fd, []byte("a"))))
			p.must(p.sockets.Shutdown(p.fd))
			p.awaitEvent(testKey, true)
			p.read(p.client, "a")
			p.fails(readByte(p.client), io.EOF)
			p.fails(p.poller.Add(p.fd, testKey), syscall.EEXIST)
			p.must(p.poller.Remove(p.fd))
			p.fails(p.poller.Remove(p.fd), syscall.ENOENT)
			p.hasEvents(0)
			p.must(p.sockets.Close(p.fd))
		}),
	}.runOnBoth(t)
}

func TestPollerFaults(t *testing.T) {
	cases{
		"kill": withPoller(machine.EdgeTriggered, func(p *polled) {
			go p.process.Kill()
			p.awaitEvent(testKey, true)
			p.gets(p.sockets.Read, "", net.ErrClosed)
			p.hasEvents(0)
		}),
		"unresponsive peer": withPoller(machine.EdgeTriggered, func(p *polled) {
			p.must(errorOf(p.sockets.Write(p.fd, make([]byte, bufferBytes))))
			p.gets(p.sockets.Write, "", syscall.EAGAIN)
			for _, manner := range []Manner{Works, Hangs} {
				p.link.Set(manner)
				time.Sleep(time.Minute)
				equal(p.rig, p.sockets.PeerUnresponsive(p.fd, time.Minute), manner == Hangs)
			}
		}),
		"only the owner gets the descriptor": func(r *rig) {
			equal(r, machine.Machine{}.Sockets().RawConn(r.server), nil)
			equal(r, r.clientMachine.Sockets().RawConn(r.server), nil)
		},
	}.runSimulated(t)
}
