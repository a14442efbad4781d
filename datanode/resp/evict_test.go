package resp

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// conn returns the server's side of c, which has authenticated.
func (r *rig) conn(c *client) *conn {
	c.t.Helper()
	id := c.say("CLIENT ID\r\n", 1)
	r.server.mu.Lock()
	defer r.server.mu.Unlock()
	for s := range r.server.conns {
		if fmt.Sprintf(":%d\r\n", s.session.ID) == id {
			return s
		}
	}
	c.t.Fatalf("there is no session %q", id)
	return nil
}

// until waits for something that happens in another goroutine.
func until(t testing.TB, what string, f func() bool) {
	t.Helper()
	for began := time.Now(); !f(); time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("there is still no " + what)
		}
	}
}

// The memory of a connection that is evicted while it waits for a lock counts until the connection closes.
func TestEvictionWhileWaitingForLock(t *testing.T) {
	const bound, size = 8 << 20, 3 << 20
	r := start(t, false, Limits{MemoryBytes: bound})
	handle, err := r.Node.Acquire(0)
	if err != nil {
		t.Fatal(err)
	}
	var tx store.Tx
	handle.Store().Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Exclusive: true})
	end := sync.OnceFunc(func() {
		tx.End()
		handle.Release()
	})
	defer end()
	before, m, lingers := live(), &r.server.memory, false
	// The connections are equally large, so an eviction may pick the one that is still reading instead of one that waits.
	for i := 0; i < sizetest.Pick(t, 8, 30) || !lingers && i < 100; i++ {
		c := r.as(t, commandtest.AWriteSecret)
		s := r.conn(c)
		// The connection may be evicted during this write.
		_, _ = fmt.Fprintf(c, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", size, strings.Repeat("v", size))
		until(t, "end or start of the command", func() bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return s.mem.evicted.Load() || (s.busy.Load() && s.mem.held > size/2)
		})
		m.mu.Lock()
		if sum := m.total + m.lingering; sum > bound+size {
			t.Errorf("%d bytes are held, %d by those that were cut", sum, m.lingering)
		}
		lingers = m.lingering > 0
		m.mu.Unlock()
	}
	m.mu.Lock()
	if m.lingering < size/2 {
		t.Errorf("%d bytes are held by connections that were cut and wait for the lock", m.lingering)
	}
	m.mu.Unlock()
	if got := max(live(), before) - before; got > 2*bound {
		t.Errorf("%d bytes are in use, the bound is %d", got, bound)
	}
	value := strings.Repeat("v", bound/bystanderShare/2)
	if got := r.as(t, commandtest.BWriteSecret).say(fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", len(value), value), 1); got != "+OK\r\n" {
		t.Errorf("another namespace gets %q", got)
	}
	end()
	until(t, "room", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.lingering == 0
	})
	if got := r.as(t, commandtest.AWriteSecret).say("SET k "+strings.Repeat("v", 60<<10)+"\r\n", 1); got != "+OK\r\n" {
		t.Errorf("got %q", got)
	}
}

// While the evicted connections of other namespaces still hold the memory, a connection gets an equal share of the limit.
func TestEqualShareBesideEvictedConnections(t *testing.T) {
	const bound = 48 << 20
	for _, tt := range []struct{ namespaces, share int }{
		{1, bound / 2},
		{2, bound / 3},
		{100, bound / bystanderShare},
	} {
		r := start(t, false, Limits{MemoryBytes: bound})
		addEvicted := func(bytes int) {
			m := &r.server.memory
			m.mu.Lock()
			defer m.mu.Unlock()
			for i := range uint64(tt.namespaces) {
				m.addEvictedBytes(commandtest.BID+i, bytes/tt.namespaces)
			}
		}
		addEvicted(bound)
		c := r.holder(t, commandtest.AWriteSecret, 0)
		if err := r.server.chargeConn(c, tt.share, false); err != nil {
			t.Errorf("beside %d namespaces, %d bytes are refused: %v", tt.namespaces, tt.share, err)
		}
		if err := r.server.chargeConn(c, tt.share+1, false); err == nil {
			t.Errorf("beside %d namespaces, a connection gets more than %d bytes", tt.namespaces, tt.share)
		}
		addEvicted(-bound)
	}
}

// holder returns an inactive connection that has size bytes in the memory account.
func (r *rig) holder(t *testing.T, secret string, size int) *conn {
	t.Helper()
	ours, theirs := net.Pipe()
	s := r.Registry.Open(command.Peer{Remote: "192.0.2.1:1", Local: "192.0.2.2:6379"}, 0, time.Now(), func() { _ = ours.Close() })
	if secret != "" {
		r.Do(t, s, "AUTH", secret)
	}
	c := &conn{server: r.server, raw: ours, nc: ours, session: s, mem: connMemory{held: size, anonymous: secret == ""}}
	m := &r.server.memory
	m.mu.Lock()
	m.total += size
	if c.mem.anonymous {
		m.anonymous += size
	}
	m.mu.Unlock()
	r.server.mu.Lock()
	r.server.conns[c] = struct{}{}
	r.server.mu.Unlock()
	t.Cleanup(func() {
		_, _ = ours.Close(), theirs.Close()
		r.server.releaseConnMemory(c)
		r.server.mu.Lock()
		delete(r.server.conns, c)
		r.server.mu.Unlock()
		r.Registry.Remove(s)
	})
	return c
}

// The memory of evicted anonymous connections no longer counts when the server looks for the largest namespace.
func TestReclaimEvictsAnonymousFirst(t *testing.T) {
	const bound = 8 << 20
	r := start(t, false, Limits{MemoryBytes: bound})
	anonymous := []*conn{r.holder(t, "", 3<<20), r.holder(t, "", 3<<20)}
	tenants := []*conn{r.holder(t, commandtest.AWriteSecret, 3<<20+1), r.holder(t, commandtest.BWriteSecret, 3<<20), r.holder(t, commandtest.DefaultSecret, 0)}
	if err := r.server.chargeConn(tenants[2], 3<<20, false); err != nil {
		t.Errorf("the caller: %v", err)
	}
	if m := &r.server.memory; m.total != 6<<20 || m.anonymous != 0 || m.lingering != 0 {
		t.Errorf("%d of %d bytes are held, %d by the anonymous, %d by the dying", m.total, bound, m.anonymous, m.lingering)
	}
	for i, c := range append(anonymous, tenants...) {
		if want := i < 3; c.mem.evicted.Load() != want {
			t.Errorf("connection %d: cut is %v, want %v", i, !want, want)
		}
	}
}

// One reclaim frees enough for many later allocations, because each reclaim scans all connections.
func TestReclaimLeavesMargin(t *testing.T) {
	const bound, n = 8 << 20, 128
	r := start(t, false, Limits{MemoryBytes: bound})
	for _, tt := range []struct {
		secret string
		share  int
	}{{commandtest.AWriteSecret, bound}, {"", bound / anonymousShare}} {
		var all []*conn
		for range n {
			all = append(all, r.holder(t, tt.secret, tt.share/n))
		}
		evicted := func() (k int) {
			for _, c := range all {
				if c.mem.evicted.Load() {
					k++
				}
			}
			return k
		}
		_ = r.server.chargeConn(all[0], tt.share/n+1, tt.secret == "")
		if got := evicted(); got != n/8 { // One connection is a byte larger than the others.
			t.Errorf("%d connections were cut, want %d", got, n/8)
		}
		for _, c := range all {
			r.server.releaseConnMemory(c)
		}
	}
}

// lines is a log handler that counts the lines, and records how many were suppressed before each.
type lines struct {
	mu         sync.Mutex
	suppressed []int64
}

func (l *lines) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (l *lines) WithAttrs([]slog.Attr) slog.Handler               { return l }
func (l *lines) WithGroup(string) slog.Handler                    { return l }
func (l *lines) Handle(_ context.Context, record slog.Record) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	record.Attrs(func(a slog.Attr) bool {
		if a.Key == "suppressed" {
			l.suppressed = append(l.suppressed, a.Value.Int64())
		}
		return true
	})
	return nil
}

// Clients without a token can't fill the disk with log lines.
func TestLogLinesAreRateLimited(t *testing.T) {
	for what, provoke := range map[string]func(*testing.T, *rig, *script){
		"cross-protocol": func(t *testing.T, _ *rig, l *script) {
			c := l.dial(t)
			_, _ = io.WriteString(c, "POST / HTTP/1.1\r\n")
			_, _ = io.Copy(io.Discard, c)
		},
		"cut": func(t *testing.T, r *rig, _ *script) {
			_ = r.server.chargeConn(r.holder(t, "", 0), 1<<20, true)
		},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			l, seen := newScript(), &lines{}
			r := serve(t, Limits{MemoryBytes: 1 << 20}, Listener{Listener: l})
			r.server.Log = slog.New(seen)
			for range 10 {
				provoke(t, r, l)
			}
			time.Sleep(logEvery)
			for range 2 {
				provoke(t, r, l)
			}
			bubbletest.Wait()
			seen.mu.Lock()
			defer seen.mu.Unlock()
			if got := fmt.Sprint(seen.suppressed); got != "[0 9]" {
				t.Errorf("%s: suppressed before each line: %s", what, got)
			}
		})
	}
}

// An evicted client isn't told that nothing was executed while the reply to an executed command is still unsent.
func TestEvictionErrorNeverReplacesPendingReply(t *testing.T) {
	for who, pings := range map[string]int{"goroutine": 0, "loop": 2 * parkAfter} {
		r := start(t, false, Limits{})
		c := r.as(t, commandtest.AWriteSecret)
		served := r.conn(c)
		for range pings {
			c.say("PING\r\n", 1)
		}
		handle, err := r.Node.Acquire(0)
		if err != nil {
			t.Fatal(err)
		}
		var tx store.Tx
		handle.Store().Namespace(commandtest.AID).Begin(&tx, store.TxOptions{Exclusive: true})
		until(t, "end of the last command", func() bool { return !served.busy.Load() }) // busy is cleared after the reply is sent.
		_, _ = io.WriteString(c, "SET k v\r\n")
		until(t, "command", served.busy.Load)
		m := &r.server.memory
		m.mu.Lock() // This blocks the connection between its command and the reply.
		tx.End()
		handle.Release()
		for began := time.Now(); served.busy.Load() && time.Since(began) < 50*time.Millisecond; {
			time.Sleep(time.Millisecond)
		}
		served.trySendError(errMemory)
		m.mu.Unlock()
		if got := c.say("", 1); got != "+OK\r\n" {
			t.Errorf("%s: got %q", who, got)
		}
	}
}

// The same holds if the connection's goroutine notices the eviction before it has sent the reply.
func TestEvictorWaitsForLastReplies(t *testing.T) {
	r := start(t, false, Limits{})
	served := &conn{server: r.server, session: r.Session(t, commandtest.AWriteSecret), reader: NewReader(nil, r.server.Limits.Reader)}
	served.out.broken = true // There is no socket.
	served.out.writeMu.Lock()
	defer served.out.writeMu.Unlock()
	served.busy.Store(true)
	served.mem.evicted.Store(true)
	served.session.Out.OK()
	if served.endPipeline() {
		t.Fatal("an evicted connection stays open")
	}
	if !served.busy.Load() {
		t.Error("the evictor may send its error, although the reply has not been sent")
	}
}

// An evicted client may keep sending for a minute. Its connection is no longer accounted, so it must hold no memory.
func TestEvictedConnectionsFreeMemory(t *testing.T) {
	const bound, size = 8 << 20, 1 << 20
	r := start(t, false, Limits{MemoryBytes: bound})
	set := fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", size, strings.Repeat("v", size))
	request := "MULTI\r\n" + strings.Repeat(set, 5) + fmt.Sprintf("*2\r\n$4\r\nECHO\r\n$%d\r\n%s", 100*size, strings.Repeat("v", 6*size))
	before := live()
	for range sizetest.Pick(t, 6, 10) {
		c := r.as(t, commandtest.AWriteSecret)
		if got := c.say(request, 7); !strings.HasSuffix(got, "-"+errMemory+"\r\n") {
			t.Fatalf("got %q", got)
		}
		if _, err := c.Read(make([]byte, 1)); err != io.EOF {
			t.Fatalf("after the error: %v", err)
		}
	}
	if got := max(live(), before) - before; got > 3*bound {
		t.Errorf("%d bytes are in use, the bound is %d", got, bound)
	}
}

// A refused reply was never allocated, so it doesn't count against other connections while its own is closing.
func TestRefusedReplyHoldsNothing(t *testing.T) {
	const bound = 8 << 20
	r := start(t, false, Limits{MemoryBytes: bound})
	c := r.conn(r.as(t, commandtest.AWriteSecret))
	c.busy.Store(true)
	if err := r.server.chargeConn(c, 100*bound, false); err == nil {
		t.Fatal("it is not cut")
	}
	m := &r.server.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.lingering > bound {
		t.Errorf("%d bytes count as held", m.lingering)
	}
}
