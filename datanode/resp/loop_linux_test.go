package resp

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/tidwall/redcon"
)

// TestLoops has many clients send fragmented pipelines, with commands for the loop and commands that need a goroutine.
// Each client gets its own replies in order, with and without waiting for an fsync.
func TestLoops(t *testing.T) {
	t.Run("async", func(t *testing.T) { testLoops(t, start(t, true, Limits{})) })
	t.Run("local", func(t *testing.T) { testLoops(t, startDurable(t)) })
}

func testLoops(t *testing.T, r *rig) {
	t.Helper()
	var wg sync.WaitGroup
	seed := seedtest.Seed(t)
	for id := range 40 {
		c := r.dial(t)
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(id)))
			n := 0
			for range sizetest.Pick(t, 15, 150) {
				var send, want strings.Builder
				for range 1 + rng.IntN(20) {
					switch rng.IntN(8) {
					case 0:
						fmt.Fprintf(&send, "ECHO e%d-%d\r\n", id, n)
						fmt.Fprintf(&want, "$%d\r\ne%d-%d\r\n", len(fmt.Sprintf("e%d-%d", id, n)), id, n)
					case 1:
						send.WriteString("SELECT 3\r\nSELECT 0\r\n")
						want.WriteString("+OK\r\n+OK\r\n")
					case 2:
						fmt.Fprintf(&send, "STRLEN s%d\r\n", id)
						want.WriteString(":0\r\n")
					default:
						n++
						fmt.Fprintf(&send, "INCR n%d\r\n", id)
						fmt.Fprintf(&want, ":%d\r\n", n)
					}
				}
				text := send.String()
				if split := rng.IntN(len(text)); rng.IntN(3) == 0 {
					_, _ = io.WriteString(c, text[:split])
					time.Sleep(time.Millisecond)
					text = text[split:]
				}
				if got := c.say(text, strings.Count(want.String(), "\r\n")); got != want.String() {
					t.Errorf("client %d: got %q, want %q", id, got, want.String())
					return
				}
			}
		})
	}
	wg.Wait()
}

// With GOMAXPROCS=1, a waiting loop would block all other goroutines for 10 ms or more, so the server raises it.
func TestLoopsReserveProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	r := start(t, true, Limits{Threads: 2})
	r.dial(t).say("PING\r\n", 1)
	r.parked(t, 1)
	if n := runtime.GOMAXPROCS(0); n != 3 {
		t.Errorf("%d processors for two loops and all else", n)
	}
}

// A pipeline that exceeds one read and one batch is fully served, although it causes only one epoll event.
func TestLongPipelineInALoop(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	long := strings.Repeat("x", 600) // The buffer then holds few enough commands for one batch.
	many := strings.Repeat(" a", 50) // With this many arguments, a batch fills up before the buffer does.
	for n := 10; n <= 640; n *= 2 {
		if got := c.say(strings.Repeat("ECHO "+long+"\r\n", n), 2*n); got != strings.Repeat("$600\r\n"+long+"\r\n", n) {
			t.Fatalf("%d commands: got %d bytes", n, len(got))
		}
		if got := c.say(strings.Repeat("EXISTS"+many+"\r\n", n), n); got != strings.Repeat(":0\r\n", n) {
			t.Fatalf("%d commands: got %q", n, got)
		}
	}
	r.parked(t, 1)
}

// Input that arrives while a connection's buffer holds more than one batch causes one epoll event. That event must not
// be lost in the iterations that only parse the buffer.
func TestArrivalBehindALongBatch(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	held := r.held(t)[0]
	held.reader.resize(16 << 10) // large enough to read the whole pipeline at once
	const commands = 50
	_, _ = io.WriteString(c, strings.Repeat("EXISTS"+strings.Repeat(" a", 50)+"\r\n", commands))
	var cmds []redcon.Command
	until(t, "batch", func() bool {
		held.hasRead = false
		cmds, _ = held.reader.Next(true)
		return len(cmds) > 0
	})
	if !held.reader.capped {
		t.Fatalf("%d commands are no whole batch", len(cmds))
	}
	_, _ = io.WriteString(c, "PING\r\n")
	until(t, "event", func() bool { return held.state.Load() == stateAgain })
	held.loop.releaseConn(held)
	left := commands - len(cmds)
	if got := c.say("", left+1); got != strings.Repeat(":0\r\n", left)+"+PONG\r\n" {
		t.Errorf("got %q", got)
	}
	r.server.memory.mu.Lock()
	defer r.server.memory.mu.Unlock()
	if !held.mem.shrunkAt.IsZero() {
		t.Error("the connection slept until the server looked for idle ones")
	}
}

// Commands that were sent before the client closed its sending side are answered.
func TestHalfClosedInALoop(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("SET k v\r\n", 1)
	r.parked(t, 1)
	_, _ = io.WriteString(c, "GET k\r\nGET k\r\n")
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if got := c.ends(); got != "$1\r\nv\r\n$1\r\nv\r\n" {
		t.Errorf("got %q", got)
	}
}

// parked waits until n connections are parked, that is, served by an event loop instead of their own goroutine.
func (r *rig) parked(t *testing.T, n int) {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		got := r.parkedNow()
		if got == n {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%d connections are parked, want %d", got, n)
		}
	}
}

func (r *rig) parkedNow() (n int) {
	for _, c := range r.server.listConns() {
		c.mu.Lock()
		if c.fd > 0 {
			n++
		}
		c.mu.Unlock()
	}
	return n
}

// parkAgain has the clients send PINGs until n connections are parked. A connection isn't parked while its sender goroutine is running.
func (r *rig) parkAgain(t *testing.T, n int, clients ...*client) {
	t.Helper()
	until(t, "return to the loop", func() bool {
		for _, c := range clients {
			c.say("PING\r\n", 1)
		}
		return r.parkedNow() == n
	})
}

// A client that doesn't read delays no other client, eventually gets all its replies, and is parked again.
func TestSlowReaderOfALoop(t *testing.T) {
	r := start(t, true, Limits{})
	const n, size = 1200, 20_000 // This size fits the row cache. A read from Pebble could move the connection off the loop.
	slow, other := r.dial(t), r.dial(t)
	slow.say("SET k "+strings.Repeat("v", size)+"\r\n", 1)
	other.say("PING\r\n", 1)
	r.parked(t, 2)
	_, _ = io.WriteString(slow, strings.Repeat("GET k\r\n", n))
	r.parked(t, 1) // The slow client now has its own goroutine.
	began := time.Now()
	for range 100 {
		other.say("STRLEN k\r\n", 1)
	}
	if took := time.Since(began); took > time.Minute {
		t.Errorf("the other took %v", took)
	}
	if _, err := io.CopyN(io.Discard, slow.r, n*(size+int64(len("$20000\r\n\r\n")))); err != nil {
		t.Fatal(err)
	}
	r.parkAgain(t, 2, slow)
}

// While an iteration is stalled, the other connections are served: those of the same iteration, and later ones.
func TestStalledIteration(t *testing.T) {
	stalled, release := make(chan struct{}, 8), make(chan struct{})
	stall := family.Spec{Name: "stall", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant}
	stall.Run = func(c *family.Ctx) {
		stalled <- struct{}{}
		<-release
		c.Out.OK()
	}
	r := startWith(t, append(slices.Clone(command.All()), stall))
	const n = 30
	clients := make([]*client, n)
	for i := range clients {
		clients[i] = r.dial(t)
		secret := commandtest.BWriteSecret
		if i == 0 {
			secret = commandtest.AWriteSecret
		}
		clients[i].say("AUTH "+secret+"\r\nPING\r\n", 2)
	}
	r.parked(t, n)
	for range 5 { // The commands may or may not fall into the same iteration.
		var wg sync.WaitGroup
		for _, c := range clients[1:] {
			wg.Go(func() { c.say("INCR n\r\n", 1) })
		}
		_, _ = io.WriteString(clients[0], "STALL\r\n")
		<-stalled
		wg.Wait()
		for _, c := range clients[1:] {
			c.say("INCR n\r\n", 1)
		}
		release <- struct{}{}
		if got := clients[0].say("", 1); got != "+OK\r\n" {
			t.Errorf("got %q", got)
		}
	}
	// Shutdown waits for the stalled command.
	_, _ = io.WriteString(clients[0], "STALL\r\n")
	<-stalled
	time.AfterFunc(50*time.Millisecond, func() { release <- struct{}{} })
	r.stop()
}

// held claims every parked connection, in the order of their sessions, so that no worker of its loop serves it.
func (r *rig) held(t *testing.T) []*conn {
	t.Helper()
	list := r.server.listConns()
	slices.SortFunc(list, func(a, b *conn) int { return int(a.session.ID - b.session.ID) })
	for _, c := range list {
		for end := time.Now().Add(time.Minute); !c.claimForWorker(); time.Sleep(time.Millisecond) {
			if time.Now().After(end) {
				t.Fatal("a connection can't be claimed")
			}
			c.state.CompareAndSwap(stateAgain, stateClaimed)
		}
	}
	return list
}

// iterateOver waits until each connection has input, and starts one iteration of a new worker over them. The channel is closed
// when the iteration has ended.
func iterateOver(t *testing.T, conns []*conn) <-chan struct{} {
	for _, c := range conns {
		until(t, "arrival of the command", c.hasUnreadInput)
	}
	w := newWorker(conns[0].loop)
	w.claimed = conns
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		w.iterate()
	}()
	return ended
}

// An iteration can also stall before it executes anything. Here it does so while it closes a connection.
func TestStallBeforeExecution(t *testing.T) {
	r := start(t, false, Limits{Threads: 1})
	leaving, other := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.BWriteSecret)
	stuck, next := r.conn(leaving), r.conn(other)
	r.parkAgain(t, 2, leaving, other)
	r.held(t) // The connections must not share an iteration.
	_ = leaving.Close()
	until(t, "hang-up", stuck.peerClosed)
	stuck.mu.Lock()
	defer stuck.mu.Unlock()
	l := stuck.loop
	l.requeue(stuck)
	until(t, "iteration", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.requeued) == 0
	})
	l.requeue(next)
	if got := other.say("INCR n\r\n", 1); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
}

// If the helper stalls too, a third worker helps with the same iteration. One namespace that stalls both its read and
// its write batch delays no other namespace.
func TestStuckHelper(t *testing.T) {
	stalled, release := make(chan struct{}, 8), make(chan struct{})
	run := func(c *family.Ctx) {
		stalled <- struct{}{}
		<-release
		c.Out.OK()
	}
	r := startWith(t, append(slices.Clone(command.All()),
		family.Spec{Name: "stallread", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant, Run: run},
		family.Spec{Name: "stallwrite", Arity: 1, Flags: family.FlagWrite, Scope: family.ScopeTenant, Run: run}))
	reader, writer, other := r.dial(t), r.dial(t), r.dial(t)
	for c, secret := range map[*client]string{reader: commandtest.AWriteSecret, writer: commandtest.AWriteSecret, other: commandtest.BWriteSecret} {
		c.say("AUTH "+secret+"\r\nPING\r\n", 2)
	}
	r.parked(t, 3)
	free := sync.OnceFunc(func() { close(release) })
	t.Cleanup(free)
	conns := r.held(t)
	_, _ = io.WriteString(reader, "STALLREAD\r\n")
	_, _ = io.WriteString(writer, "STALLWRITE\r\n")
	_, _ = io.WriteString(other, "INCR n\r\n")
	last := iterateOver(t, conns)
	<-stalled
	<-stalled
	if got := other.say("", 1); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
	free()
	<-last
	if got := reader.say("", 1) + writer.say("", 1); got != "+OK\r\n+OK\r\n" {
		t.Errorf("got %q", got)
	}
}

// A command that panics gets an error reply, and its connection is closed at once.
func TestBrokenCommandInALoop(t *testing.T) {
	bad := family.Spec{Name: "bad", Arity: 1, Flags: family.FlagWrite, Scope: family.ScopeTenant, Run: func(*family.Ctx) { panic("broken") }}
	r := startWith(t, append(slices.Clone(command.All()), bad))
	c := r.dial(t)
	c.say("AUTH "+commandtest.AWriteSecret+"\r\n", 1)
	r.parked(t, 1)
	_, _ = io.WriteString(c, "BAD\r\n")
	if got := c.ends(); got != "-ERR internal error, nothing was written\r\n" {
		t.Errorf("got %q", got)
	}
}

// Commands that were read before the server stops are executed and answered.
func TestStopBehindARead(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	parked := r.held(t)[0]
	_, _ = io.WriteString(c, "SELECT 1\r\n")
	var cmds []redcon.Command
	for end := time.Now().Add(time.Minute); len(cmds) == 0 && time.Now().Before(end); time.Sleep(time.Millisecond) {
		parked.prepareRead()
		cmds, _ = parked.reader.Next(true)
	}
	r.server.draining.Store(true)
	parked.moveToGoroutine(cmds)
	if got := c.ends(); got != "+OK\r\n" {
		t.Errorf("got %q", got)
	}
}

// A durable write is answered after the fsync, reads wait for no fsync, and many connections share one.
func TestDurableWritesInALoop(t *testing.T) {
	r := startDurable(t)
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	log := r.Node.Data.Log()
	for range 2 * parkAfter {
		c.say("SET k v\r\n", 1)
		if st := log.State(); st.SyncedIndex != st.Last {
			t.Fatalf("a reply has come while the log is fsynced up to %d of %d", st.SyncedIndex, st.Last)
		}
	}
	before := log.State().Syncs
	c.say(strings.Repeat("GET k\r\n", 10), 20)
	if n := log.State().Syncs - before; n > 1 { // The periodic fsync, once a second, may happen here.
		t.Errorf("%d fsyncs for reads", n)
	}
	r.parked(t, 1)

	const clients, each = 30, 50
	before = log.State().Syncs
	var wg sync.WaitGroup
	for range clients {
		c := r.dial(t)
		wg.Go(func() {
			for range each {
				if got := c.say("SET k v\r\n", 1); got != "+OK\r\n" {
					t.Errorf("got %q", got)
				}
			}
		})
	}
	wg.Wait()
	if n := log.State().Syncs - before; n >= clients*each/2 {
		t.Errorf("%d fsyncs for %d writes", n, clients*each)
	}
}

// A stalled read of another namespace doesn't delay a reply that only waits for an fsync.
func TestDurableWriteBesideAStuckRead(t *testing.T) {
	stalled, release := make(chan struct{}, 1), make(chan struct{})
	run := func(c *family.Ctx) { stalled <- struct{}{}; <-release; c.Out.OK() }
	r := startWith(t, append(slices.Clone(command.All()),
		family.Spec{Name: "stall", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant, Run: run}))
	makeDurable(t, r)
	reader, writer := r.dial(t), r.dial(t)
	reader.say("AUTH "+commandtest.AWriteSecret+"\r\nPING\r\n", 2)
	writer.say("AUTH "+commandtest.BWriteSecret+"\r\nPING\r\n", 2)
	r.parked(t, 2)
	free := sync.OnceFunc(func() { close(release) })
	t.Cleanup(free)
	conns := r.held(t)
	_, _ = io.WriteString(reader, "STALL\r\n")
	_, _ = io.WriteString(writer, "INCR n\r\n")
	last := iterateOver(t, conns)
	<-stalled
	if got := writer.say("", 1); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
	free()
	<-last
	if got := reader.say("", 1); got != "+OK\r\n" {
		t.Errorf("got %q", got)
	}
}

// startDurable serves a node whose namespaces acknowledge writes after an fsync.
func startDurable(t *testing.T) *rig {
	t.Helper()
	r := start(t, true, Limits{})
	makeDurable(t, r)
	return r
}

func makeDurable(t *testing.T, r *rig) {
	t.Helper()
	view := commandtest.FullView(101)
	for _, ns := range view.Namespaces {
		ns.Durability = atollpb.Durability_DURABILITY_LOCAL
	}
	r.InstallView(t, view)
}

// startWith serves a node with the given command table to clients that must authenticate.
func startWith(t *testing.T, specs []family.Spec) *rig {
	t.Helper()
	return startOn(t, commandtest.NewWith(t, specs, command.Limits{}), false, Limits{}, nil)
}

// Connections open and close in every possible way while they are parked, claimed or on goroutines. Afterwards no
// session, accounted memory or file descriptor is left.
func TestLoopsUnderChurn(t *testing.T) {
	before := descriptors(t)
	r := start(t, true, Limits{MemoryBytes: 8 << 20, MaxClients: 60})
	large := "*3\r\n$3\r\nSET\r\n$1\r\nl\r\n$300000\r\n" + strings.Repeat("v", 300_000) + "\r\n"
	var wg sync.WaitGroup
	end := time.Now().Add(sized(20*time.Second, sizetest.Pick(t, 200*time.Millisecond, 2*time.Second)))
	wg.Go(func() {
		for time.Now().Before(end) {
			r.server.Yield()
		}
	})
	seed := seedtest.Seed(t)
	for id := range 40 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(id)))
			for time.Now().Before(end) {
				nc, err := net.Dial("tcp", r.addr)
				if err != nil {
					t.Error(err)
					return
				}
				tcp := nc.(*net.TCPConn)
				_ = tcp.SetDeadline(time.Now().Add(time.Minute))
				churn(rng, tcp, large)
				if rng.IntN(2) == 0 {
					_ = tcp.SetLinger(0) // Close with a TCP reset.
				}
				_ = tcp.Close()
			}
		})
	}
	wg.Wait()
	r.stop()
	if after := descriptors(t); after > before+2 {
		t.Errorf("%d file descriptors, %d before", after, before)
	}
}

// churn sends random commands on a connection, and reads some of the replies.
func churn(rng *rand.Rand, c *net.TCPConn, large string) {
	b := make([]byte, 1<<20)
	for range rng.IntN(20) {
		text := "SET k v\r\nGET k\r\n"
		switch rng.IntN(8) {
		case 0:
			text = large
		case 1:
			text = large[:len(large)/2] // an incomplete command, followed by nothing or by other input
		case 2:
			text = strings.Repeat("GET l\r\n", 30)
		case 3:
			text = "CLIENT KILL TYPE normal SKIPME no\r\n"
		case 4:
			text = "SELECT 1\r\nQUIT\r\n"
		case 5:
			text = "KEYS *\r\n*1\r\n$4\r\nPI"
		}
		if _, err := io.WriteString(c, text); err != nil {
			return
		}
		if rng.IntN(3) > 0 {
			_ = c.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
			_, _ = c.Read(b)
		}
	}
}

func descriptors(t *testing.T) int {
	t.Helper()
	list, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Skip("no /proc: ", err)
	}
	return len(list)
}

// After GOMAXPROCS was raised for the loops, it follows the container's limit again, but never drops below what the
// loops need.
func TestProcessorsAreFollowed(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	defer runtime.SetDefaultGOMAXPROCS()
	runtime.SetDefaultGOMAXPROCS()
	most := runtime.GOMAXPROCS(0)
	r := start(t, true, Limits{Threads: most})
	r.dial(t).say("PING\r\n", 1)
	r.parked(t, 1)
	if n := runtime.GOMAXPROCS(0); n != most+1 {
		t.Errorf("%d processors for %d loops and all else", n, most)
	}
	r.server.adjustGOMAXPROCS()
	if n := runtime.GOMAXPROCS(0); n != most+1 || !r.server.raised.Load() {
		t.Errorf("%d processors after another look", n)
	}
	loops := r.server.loops.Load()
	few := (*loops)[:most-1]
	r.server.loops.Store(&few) // as if the limit had grown
	defer r.server.loops.Store(loops)
	r.server.adjustGOMAXPROCS()
	if n := runtime.GOMAXPROCS(0); n != most || r.server.raised.Load() {
		t.Errorf("%d processors where Go gives %d, which are enough", n, most)
	}
}

// Other goroutines always find a connection's descriptor, even while it moves between a loop and a goroutine.
func TestDescriptorAvailableWhileParking(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	served := r.conn(c)
	stop, missed := make(chan struct{}), make(chan int)
	go func() {
		n := 0
		for {
			select {
			case <-stop:
				missed <- n
				return
			default:
			}
			there := false
			served.withFD(func(int) { there = true })
			if !there {
				n++
			}
		}
	}()
	for range sizetest.Pick(t, 5, 100) { // Each round parks the connection, and moves it back to a goroutine.
		c.say("PING\r\n", 1)
		for range parkAfter {
			c.say("PING\r\n", 1)
		}
		c.say("SELECT 0\r\n", 1)
	}
	close(stop)
	if n := <-missed; n > 0 {
		t.Errorf("it wasn't there %d times", n)
	}
}
