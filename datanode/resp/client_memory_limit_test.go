package resp

import (
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// holding waits until want accepts the totals of the memory account, and returns them.
func (r *rig) holding(t testing.TB, want func(total, anonymous int) bool) (total, anonymous int) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		m := &r.server.memory
		m.mu.Lock()
		total, anonymous = m.total, m.anonymous
		m.mu.Unlock()
		if want(total, anonymous) {
			return total, anonymous
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("the account says %d, %d of the anonymous", total, anonymous)
		}
	}
}

// as returns an authenticated connection.
func (r *rig) as(t testing.TB, secret string) *client {
	t.Helper()
	c := r.dial(t)
	c.say("AUTH "+secret+"\r\n", 1)
	return c
}

// part starts a SET with a value of size bytes, and sends only the first sent bytes of that value.
func (c *client) part(size, sent int) {
	c.t.Helper()
	if _, err := fmt.Fprintf(c, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s", size, strings.Repeat("v", sent)); err != nil {
		c.t.Fatal(err)
	}
}

func TestEvictsLargestOfLargestNamespace(t *testing.T) {
	r := start(t, false, Limits{MemoryBytes: 8 << 20})
	var many []*client
	for i := range 12 { // Namespace b holds 5.4 MiB in small connections.
		c := r.as(t, commandtest.BWriteSecret)
		size := 350 << 10
		if i == 7 {
			size = 1550 << 10
		}
		c.part(size, size-10)
		many = append(many, c)
	}
	r.holding(t, func(total, _ int) bool { return total > (11*350+1450)<<10 })
	one := r.as(t, commandtest.AWriteSecret)
	one.part(2900<<10, 2900<<10-10) // The largest connection, but in namespace a, which holds less than b.
	for i, c := range many {
		if i == 7 {
			c.ends()
		}
	}
	if got := one.say(strings.Repeat("v", 10)+"\r\nSTRLEN k\r\n", 2); got != "+OK\r\n:2969600\r\n" {
		t.Errorf("got %q", got)
	}
	admin := r.as(t, commandtest.AdminSecret)
	if got := admin.bulk("INFO stats\r\n"); !strings.Contains(got, "evicted_clients:1\r\n") {
		t.Errorf("got %q", got)
	}
}

func TestAnonymousMemoryShare(t *testing.T) {
	r := start(t, false, Limits{MemoryBytes: 8 << 20, AuthTimeout: time.Hour})
	var hogs []*client
	for range 40 { // Each is close to the limit for an unauthenticated connection.
		c := r.dial(t)
		hogs = append(hogs, c)
		_, _ = io.WriteString(c, "*10\r\n"+strings.Repeat("$16000\r\n"+strings.Repeat("x", 16000)+"\r\n", 9)+"$16000\r\n")
	}
	c := r.as(t, commandtest.AWriteSecret)
	if got := c.say("SET k "+strings.Repeat("v", 60<<10)+"\r\n", 1); got != "+OK\r\n" {
		t.Errorf("got %q", got)
	}
	until(t, "end of 30 of the 40", func() bool {
		hogs = slices.DeleteFunc(hogs, func(h *client) bool {
			_ = h.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
			b, err := h.r.ReadByte()
			return b == '-' || err != nil && !strings.Contains(err.Error(), "timeout")
		})
		return len(hogs) <= 10
	})
	r.holding(t, func(_, anonymous int) bool { return anonymous <= 1<<20 })
}

// A reply is accounted while it grows within one command.
func TestEvictionWhileReplyGrows(t *testing.T) {
	r := start(t, false, Limits{MemoryBytes: 4 << 20})
	c := r.as(t, commandtest.AWriteSecret)
	value := strings.Repeat("v", 1<<20)
	for i := range 6 {
		c.say(fmt.Sprintf("*3\r\n$3\r\nSET\r\n$2\r\nk%d\r\n$%d\r\n%s\r\n", i, len(value), value), 1)
	}
	if got := c.say("MGET k1 k2\r\n", 1); got != "*2\r\n" {
		t.Errorf("got %q", got)
	}
	b := make([]byte, 2*(len(value)+len("$1048576\r\n\r\n")))
	if _, err := io.ReadFull(c.r, b); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _ = io.WriteString(c, "MGET"+strings.Repeat(" k0 k1 k2 k3 k4 k5", 50)+"\r\n")
	if got := c.ends(); got != "-LIMIT reply: the reply exceeds the node's output-max or client-memory limit, the connection ends\r\n" {
		t.Errorf("got %.100q", got)
	}
	runtime.ReadMemStats(&after)
	// The whole reply would take 300 MiB. The bytes allocated show whether the eviction came in time.
	if n := after.TotalAlloc - before.TotalAlloc; n > 64<<20 {
		t.Errorf("%d bytes were allocated for a reply that is cut at 4 MiB", n)
	}
	if got := r.as(t, commandtest.AWriteSecret).say("PING\r\n", 1); got != "+PONG\r\n" {
		t.Errorf("got %q", got)
	}
}

// Arguments after a large argument don't cause a second buffer of that size.
func TestOptionsBehindALargeValue(t *testing.T) {
	const size = 5 << 20
	r := start(t, false, Limits{MemoryBytes: 8 << 20})
	c := r.as(t, commandtest.AWriteSecret)
	if got := c.say(fmt.Sprintf("*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n$2\r\nEX\r\n$4\r\n1000\r\n", size, strings.Repeat("v", size)), 1); got != "+OK\r\n" {
		t.Errorf("got %q", got)
	}
}

// A client that is evicted in the middle of a command reads an error after sending it. So does a client that is evicted
// to make room for another.
func TestEvictedClientGetsError(t *testing.T) {
	r := start(t, false, Limits{MemoryBytes: 4 << 20})
	const want = "-" + errMemory + "\r\n"
	c := r.as(t, commandtest.AWriteSecret)
	c.part(20<<20, 20<<20)
	if got := c.ends(); got != want {
		t.Errorf("the one that grows: got %q", got)
	}
	large, small := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	large.part(3<<20, 3<<20-10)
	r.holding(t, func(total, _ int) bool { return total > 3<<20-10 })
	small.part(2<<20, 2<<20-10)
	if got := large.ends(); got != want {
		t.Errorf("the largest: got %q", got)
	}
	if got := small.say(strings.Repeat("v", 10)+"\r\n", 1); got != "+OK\r\n" {
		t.Errorf("the other: got %q", got)
	}
}

// CLIENT NO-EVICT is for admins only. A tenant could use it to get other tenants' connections evicted.
func TestNoEvictIsForAdmins(t *testing.T) {
	for secret, spared := range map[string]bool{commandtest.AdminSecret: true, commandtest.AWriteSecret: false} {
		r := start(t, false, Limits{MemoryBytes: 2 << 20})
		c := r.as(t, secret)
		c.say("CLIENT NO-EVICT on\r\n", 1)
		value := strings.Repeat("v", 3<<20)
		_, _ = fmt.Fprintf(c, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", len(value), value)
		line, _ := c.r.ReadString('\n')
		if (line == "+OK\r\n") != spared {
			t.Errorf("%s: got %q, spared is %v", secret, line, spared)
		}
	}
}

func TestIdleConnectionsShrinkBuffers(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		l := newScript()
		r := serve(t, Limits{}, Listener{Listener: l})
		c := l.dial(t)
		say := func(text string, want int) {
			t.Helper()
			go func() { _, _ = io.WriteString(c, text) }()
			if _, err := io.ReadFull(c, make([]byte, want)); err != nil {
				t.Fatal(err)
			}
		}
		say("AUTH "+commandtest.AWriteSecret+"\r\n", 5)
		value := strings.Repeat("v", 50<<10)
		say(strings.Repeat("SET k "+value+"\r\n", 3)+strings.Repeat("GET k\r\n", 3), 3*5+3*(len(value)+len("$51200\r\n\r\n")))
		bubbletest.Wait()
		if total, _ := r.holding(t, func(int, int) bool { return true }); total < 32<<10 {
			t.Fatalf("a busy connection holds %d bytes", total)
		}
		_, _ = io.WriteString(c, "PI") // This partial command must survive the shrinking of the buffer.
		time.Sleep(5 * time.Second)
		bubbletest.Wait()
		if total, _ := r.holding(t, func(int, int) bool { return true }); total > 4<<10 {
			t.Errorf("an idle connection holds %d bytes", total)
		}
		say("NG\r\n", 7)
		time.Sleep(time.Hour)
		say("PING\r\n", 7)
		r.stop()
	})
}

// A client that is evicted for its own reply is closed even if it never reads its earlier replies, because their memory
// is no longer accounted.
func TestEvictedClientIsNotWaitedFor(t *testing.T) {
	r := start(t, false, Limits{MemoryBytes: 16 << 20})
	c := r.as(t, commandtest.AWriteSecret)
	value := strings.Repeat("v", 1<<20)
	c.say(fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", len(value), value), 1)
	served := r.conn(c)
	unsent := func() int {
		bytes, _ := r.server.unsentBytes(served)
		return bytes
	}
	for unsent() < 2<<20 {
		before := served.session.LastActive()
		time.Sleep(2 * time.Millisecond)
		_, _ = io.WriteString(c, "GET k\r\n")
		until(t, "reply", func() bool { return served.session.LastActive().After(before) && !served.busy.Load() })
	}
	_, _ = io.WriteString(c, "MGET"+strings.Repeat(" k", 50)+"\r\n")
	until(t, "end", func() bool {
		r.server.mu.Lock()
		defer r.server.mu.Unlock()
		_, there := r.server.conns[served]
		return !there
	})
	r.server.memory.mu.Lock()
	defer r.server.memory.mu.Unlock()
	if held := r.server.memory.lingering; held != 0 {
		t.Errorf("%d bytes are still held", held)
	}
}

// The lower bound on the size of these replies fits, so only writing them shows that they don't.
func TestTooManyEmptyBucketsKeepTheConnection(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, limits := range []Limits{{MemoryBytes: 4 << 20}, {OutputBytes: 4 << 20}} {
		c := start(t, false, limits).as(t, commandtest.AWriteSecret)
		c.say("TS.ADD k 0 1 LABELS a b\r\nTS.ADD k 250000 1\r\nTS.ADD without-gaps 0 1 LABELS a b\r\n", 3)
		for _, query := range []string{"TS.RANGE k %s", "TS.NRANGE 1 k %s", "TS.MREVRANGE %s FILTER a=b", "TS.MRANGE %s FILTER a=b GROUPBY a REDUCE avg"} {
			if got := c.say(fmt.Sprintf(query, "- + AGGREGATION avg 1 EMPTY")+"\r\n", 1); !strings.HasPrefix(got, "-LIMIT reply: the EMPTY buckets") {
				t.Fatalf("%s: got %.100q", query, got)
			}
		}
		if got := c.say("TS.RANGE k 1 150000 AGGREGATION avg 1 EMPTY\r\n", 1); got != "*150000\r\n" {
			t.Errorf("got %q", got)
		}
	}
}
