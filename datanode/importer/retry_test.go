package importer

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// listen serves connections on loopback until the test ends, and returns the address. It closes a connection when serve returns.
func listen(t *testing.T, serve func(net.Conn)) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			serving.Go(func() {
				defer context.AfterFunc(t.Context(), func() { _ = c.Close() })()
				serve(c)
				_ = c.Close()
			})
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		serving.Wait()
	})
	return l.Addr().String()
}

// proxy forwards connections to a server. pass copies the server's bytes to the client, and the connection ends when it returns.
func proxy(t *testing.T, server string, pass func(client io.Writer, server io.Reader)) string {
	return listen(t, func(client net.Conn) {
		c, err := net.Dial("tcp", server)
		if err != nil {
			return
		}
		var forward sync.WaitGroup
		forward.Go(func() {
			_, _ = io.Copy(c, client)
			_ = c.Close()
		})
		pass(client, c)
		_ = client.Close()
		forward.Wait()
	})
}

// If the first connection to the source or to Atoll fails, as with a wrong address, the import fails.
func TestFirstConnection(t *testing.T) {
	t.Parallel()
	nobody := Address{Network: "tcp", Host: porttest.Addrs(t, 1)[0]}
	newMove(t, nobody).stops("can't be reached")
	web := listen(t, func(c net.Conn) {
		_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\n\r\n")
		_, _ = io.Copy(io.Discard, c)
	})
	newMove(t, Address{Network: "tcp", Host: web}).stops("HTTP/1.1 400")

	target := newMove(t, nobody).live().Routes.Targets[0]
	target.Dial = nobody.Dial
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := target.Open(ctx); !errors.Is(err, ErrGaveUp) {
		t.Errorf("Open ends with %v", err)
	}
}

// The import fails if the source stops responding or disconnects for good.
func TestSourceGivenUp(t *testing.T) {
	t.Parallel()
	for _, silent := range []bool{true, false} {
		s := startSource(t, "--port")
		s.do("SET a 1")
		var broken atomic.Bool
		host := proxy(t, s.addr.Host, func(client io.Writer, server io.Reader) {
			for b := make([]byte, 4096); ; {
				n, err := server.Read(b)
				if err != nil || broken.Load() && !silent {
					return
				}
				if !broken.Load() {
					_, _ = client.Write(b[:n])
				}
			}
		})
		m := newMove(t, Address{Network: "tcp", Host: host, Patience: 2 * time.Second})
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		l, ended := m.live(), make(chan error, 1)
		go func() { ended <- l.Run(ctx) }()
		await(t, "the copy", func() bool { return len(ended) > 0 || strings.Contains(m.ask("IMPORT STATE"), psyncMarkPrefix) })
		broken.Store(true)
		s.do("SET b 2")
		if err := <-ended; !errors.Is(err, ErrGaveUp) {
			t.Errorf("silent %v: the import ends with %v", silent, err)
		}
	}
}

// The import fails if the node accepts connections but never acknowledges a batch, whether it closes them or stops responding.
func TestNodeGivenUp(t *testing.T) {
	t.Parallel()
	for _, silent := range []bool{true, false} {
		node := Address{Network: "tcp", Patience: time.Second, Host: listen(t, func(c net.Conn) {
			in := NewConn(c)
			if _, err := in.ReadReply(); err == nil {
				_, _ = io.WriteString(c, "*1\r\n*3\r\n$4\r\nlive\r\n$1\r\n0\r\n:1\r\n")
			}
			if silent {
				_, _ = io.Copy(io.Discard, c)
			}
		})}
		target := newMove(t, Address{}).live().Routes.Targets[0]
		target.Dial, target.Patience = node.Dial, node.Patience
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		err := target.Open(ctx)
		if err == nil {
			err = target.End(ctx)
		}
		if !errors.Is(err, ErrGaveUp) {
			t.Errorf("silent %v: the import ends with %v", silent, err)
		}
	}
}

// A connection that breaks in the middle of a TLS record must not be mistaken for a corrupt RDB file: the copy restarts. If it
// breaks every time, the import fails.
func TestCutWithinTLSRecord(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	options, trust := certify(t, "127.0.0.1")
	s := startSource(t, "--tls-port", append(options[0], "--rdbcompression", "no")...)
	s.do("SETRANGE a 200000 x")
	var cuts atomic.Int64
	host := proxy(t, s.addr.Host, func(client io.Writer, server io.Reader) {
		if _, err := io.CopyN(client, server, 100_001); err == nil && cuts.Add(-1) < 0 {
			_, _ = io.Copy(client, server)
		}
	})
	cuts.Store(1)
	newMove(t, address(t, "rediss://"+host+"/0", trust)).finishes(1)
	cuts.Store(1000)
	newMove(t, address(t, "rediss://"+host, trust)).stops("interrupted the full sync")
}
