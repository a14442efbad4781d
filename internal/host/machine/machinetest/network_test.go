package machinetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/testkit/simtest"
)

// rig is a connection between two machines.
type rig struct {
	*testing.T
	clientMachine, serverMachine machine.Machine
	listener                     net.Listener
	client, server               net.Conn

	// These are nil on the real machine.
	process  *Process // The server.
	computer *Computer
	link     *Part
}

type cases map[string]func(r *rig)

// runSimulated runs each case on a network of its own.
func (all cases) runSimulated(t *testing.T) {
	simtest.Run(t, func(t *testing.T) {
		for name, run := range all {
			t.Run(name, func(t *testing.T) {
				n := NewNetwork(1)
				client, server := n.NewComputer("client"), n.NewComputer("server")
				r := &rig{T: t, clientMachine: client.NewProcess().Machine(), computer: server, link: n.Link(client, server)}
				r.startServer()
				r.connect()
				run(r)
			})
		}
	})
}

// runOnBoth shows that the simulation behaves as the operating system does.
func (all cases) runOnBoth(t *testing.T) {
	all.runSimulated(t)
	for name, run := range all {
		t.Run("real/"+name, func(t *testing.T) {
			r := &rig{T: t}
			r.connect()
			run(r)
		})
	}
}

func (r *rig) startServer() {
	r.process = r.computer.NewProcess()
	r.serverMachine = r.process.Machine()
}

func (r *rig) connect() {
	var err error
	r.listener, err = r.serverMachine.Listen(r.Context(), "tcp", "127.0.0.1:0")
	r.must(err)
	r.client, err = r.dial()
	r.must(err)
	r.server, err = r.listener.Accept()
	r.must(err)
	for _, c := range []io.Closer{r.listener, r.client, r.server} {
		r.Cleanup(func() { _ = c.Close() })
	}
}

func (r *rig) dial() (net.Conn, error) {
	return r.clientMachine.DialTCP(r.Context(), r.listener.Addr().String())
}

func errorOf[T any](_ T, err error) error { return err }

func readByte(c io.Reader) error { return errorOf(c.Read(make([]byte, 1))) }

func (r *rig) fails(got, want error) {
	r.Helper()
	if !errors.Is(got, want) {
		r.Fatalf("got the error %v, want %v", got, want)
	}
}

func (r *rig) must(err error) {
	r.Helper()
	r.fails(err, nil)
}

func equal[T comparable](r *rig, got, want T) {
	r.Helper()
	if got != want {
		r.Fatalf("got %v, want %v", got, want)
	}
}

func (r *rig) write(w io.Writer, text string) {
	r.Helper()
	r.must(errorOf(io.WriteString(w, text)))
}

func (r *rig) read(c io.Reader, want string) {
	r.Helper()
	got := make([]byte, len(want))
	r.must(errorOf(io.ReadFull(c, got)))
	equal(r, string(got), want)
}

// takes checks the simulated duration of f, to within a few latencies.
func (r *rig) takes(want time.Duration, f func()) {
	r.Helper()
	start := time.Now()
	f()
	if got := time.Since(start); (got - want).Abs() > 10*latencyMin {
		r.Fatalf("it took %v, want %v", got, want)
	}
}

func hangForAMinute(p *Part) {
	p.Set(Hangs)
	time.AfterFunc(time.Minute, func() { p.Set(Works) })
}

func (r *rig) cutPower(seed uint64) { r.must(r.computer.CutPower(rand.New(rand.NewPCG(seed, 0)))) }

func TestConnections(t *testing.T) {
	cases{
		"addresses": func(r *rig) {
			equal(r, r.client.LocalAddr().String(), r.server.RemoteAddr().String())
			r.fails(errorOf(r.clientMachine.Listen(r.Context(), "tcp", r.client.RemoteAddr().String())), syscall.EADDRINUSE)
			r.must(r.listener.Close())
			r.fails(errorOf(r.listener.Accept()), net.ErrClosed)
			r.fails(errorOf(r.dial()), syscall.ECONNREFUSED)
		},
		"half close": func(r *rig) {
			r.write(r.client, "request")
			r.must(r.client.(interface{ CloseWrite() error }).CloseWrite())
			r.fails(errorOf(io.WriteString(r.client, "x")), syscall.EPIPE)
			r.read(r.server, "request")
			r.fails(readByte(r.server), io.EOF)
			r.write(r.server, "reply")
			r.read(r.client, "reply")
		},
		"close with unread input": func(r *rig) {
			r.write(r.client, "ab")
			r.read(r.server, "a")
			r.must(r.server.Close())
			r.fails(readByte(r.client), syscall.ECONNRESET)
			r.fails(readByte(r.client), io.EOF)
		},
		"write to a closed peer": func(r *rig) {
			r.must(r.server.Close())
			r.fails(readByte(r.client), io.EOF)
			r.write(r.client, "x")
			r.fails(errorOf(io.Copy(r.client, rand.NewChaCha8([32]byte{}))), syscall.EPIPE)
		},
		"interrupted reads": func(r *rig) {
			time.AfterFunc(time.Millisecond, func() { _ = r.client.SetReadDeadline(time.Unix(1, 0)) })
			r.fails(readByte(r.client), os.ErrDeadlineExceeded)
			time.AfterFunc(time.Millisecond, func() { _ = r.server.Close() })
			r.fails(readByte(r.server), net.ErrClosed)
		},
		"back pressure": func(r *rig) {
			r.must(r.client.SetWriteDeadline(time.Now().Add(20 * time.Millisecond)))
			var sent bytes.Buffer
			n, err := io.Copy(r.client, io.TeeReader(rand.NewChaCha8([32]byte{}), &sent))
			r.fails(err, os.ErrDeadlineExceeded)
			r.must(r.client.SetWriteDeadline(time.Time{}))
			go func() {
				_, _ = r.client.Write(sent.Bytes()[n:])
				_ = r.client.Close()
			}()
			got, err := io.ReadAll(r.server)
			r.must(err)
			equal(r, bytes.Equal(got, sent.Bytes()), true)
		},
	}.runOnBoth(t)
}

func TestOnlyLoopbackAddressesExist(t *testing.T) {
	for addr, valid := range map[string]bool{
		"localhost:7": true, "0.0.0.0:7": true, ":7": true, "192.0.2.1:7": false, "host.invalid:7": false, ":65536": false, "7": false,
	} {
		if _, err := parsePort("tcp", addr, syscall.EHOSTUNREACH); (err == nil) != valid {
			t.Errorf("%s: got the error %v", addr, err)
		}
	}
}

func TestLinkFaults(t *testing.T) {
	resets := func(manner Manner, dialError error) func(*rig) {
		return func(r *rig) {
			r.link.Set(manner)
			r.fails(readByte(r.client), syscall.ECONNRESET)
			r.fails(readByte(r.server), syscall.ECONNRESET)
			r.fails(errorOf(r.dial()), dialError)
			r.clientMachine, r.serverMachine = r.serverMachine, r.clientMachine
			r.connect() // The opposite link still works.
		}
	}
	cases{
		"fails":   resets(Fails, syscall.EHOSTUNREACH),
		"refuses": resets(Refuses, syscall.ECONNREFUSED),
		"hangs and heals": func(r *rig) {
			r.write(r.server, "a")
			hangForAMinute(r.link)
			r.takes(time.Minute, func() { r.read(r.client, "a") })
			hangForAMinute(r.link)
			r.takes(time.Minute, func() { r.must(errorOf(r.dial())) })
			time.Sleep(2 * keepAliveTimeout)
			r.write(r.client, "b")
			r.read(r.server, "b")
		},
		"hangs for good": func(r *rig) {
			r.link.Set(Hangs)
			r.takes(keepAliveTimeout, func() { r.fails(readByte(r.client), syscall.ETIMEDOUT) })
			r.takes(connectTimeout, func() { r.fails(errorOf(r.dial()), syscall.ETIMEDOUT) })
			ctx, cancel := context.WithTimeout(r.Context(), time.Second)
			defer cancel()
			r.fails(errorOf(r.clientMachine.DialTCP(ctx, r.listener.Addr().String())), context.DeadlineExceeded)
		},
		"slow": func(r *rig) {
			r.link.Set(Slow)
			text := string(make([]byte, slowLinkBytesPerSecond))
			r.write(r.client, text)
			r.write(r.server, text)
			r.takes(slowLinkLatency+2*time.Second, func() {
				r.read(r.server, text)
				r.read(r.client, text)
			})
		},
	}.runSimulated(t)
}

func TestProcessorFaults(t *testing.T) {
	cases{
		"hangs during a read": func(r *rig) {
			r.write(r.client, "a")
			time.AfterFunc(time.Microsecond, func() { hangForAMinute(&r.computer.Processor) })
			r.takes(time.Minute, func() { r.read(r.server, "a") })
		},
		"backlog": func(r *rig) {
			hangForAMinute(&r.computer.Processor)
			r.takes(0, func() { r.must(errorOf(r.dial())) })
			r.takes(time.Minute, func() { r.must(errorOf(r.listener.Accept())) })
		},
		"slow": func(r *rig) {
			r.computer.Processor.Set(Slow)
			r.takes(slowProcessorDelay, func() { r.write(r.server, "a") })
		},
		"SIGSTOP": func(r *rig) {
			r.process.Signal(syscall.SIGSTOP)
			time.AfterFunc(time.Minute, func() { r.process.Signal(syscall.SIGCONT) })
			r.takes(0, func() { r.must(errorOf(r.computer.NewProcess().Machine().Stat(r.TempDir()))) })
			r.takes(time.Minute, func() { r.write(r.server, "a") })
		},
	}.runSimulated(t)
}

func TestEndOfProcess(t *testing.T) {
	cases{
		"kill": func(r *rig) {
			r.write(r.server, "a")
			r.process.Signal(syscall.SIGSTOP)
			go r.process.Kill()
			r.fails(errorOf(io.WriteString(r.server, "b")), net.ErrClosed)
			equal(r, r.process.Wait(), Killed)
			r.read(r.client, "a")
			r.fails(readByte(r.client), io.EOF)
			r.fails(errorOf(r.dial()), syscall.ECONNREFUSED)
			addr := r.listener.Addr().String()
			r.fails(errorOf(r.process.Listen(r.Context(), "tcp", addr)), net.ErrClosed)
			r.must(errorOf(r.computer.NewProcess().Listen(r.Context(), "tcp", addr)))
			r.fails(errorOf(r.process.Dial(r.Context(), "tcp", addr)), net.ErrClosed)
			r.fails(r.listener.Close(), net.ErrClosed)
			r.must(errorOf(r.dial()))
		},
		"SIGTERM": func(r *rig) {
			r.process.Start(func(ctx context.Context) int {
				<-ctx.Done()
				return 3
			})
			r.process.Signal(syscall.SIGTERM)
			equal(r, r.process.Wait(), 3)
		},
		"power stays off": func(r *rig) {
			r.cutPower(1)
			r.write(r.client, "a")
			r.takes(keepAliveTimeout, func() { r.fails(readByte(r.client), syscall.ETIMEDOUT) })
		},
		"write after a reboot": func(r *rig) {
			r.cutPower(1)
			time.AfterFunc(time.Minute, r.computer.PowerOn)
			r.takes(time.Minute, func() { r.fails(errorOf(r.dial()), syscall.ECONNREFUSED) })
			r.write(r.client, "a")
			r.takes(0, func() { r.fails(readByte(r.client), syscall.ECONNRESET) })
		},
		"keep-alive after a reboot": func(r *rig) {
			r.cutPower(1)
			equal(r, r.computer.NewProcess().BootID() == r.process.BootID(), false)
			r.takes(keepAliveEvery, func() { r.fails(readByte(r.client), syscall.ECONNRESET) })
		},
	}.runSimulated(t)
}
