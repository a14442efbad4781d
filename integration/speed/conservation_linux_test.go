package speed

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// The test of conservation: the processor time that a tenant causes must appear in its execution time.
//
// A row makes one tenant cause some load on a data node, which is a process of its own. The test reads that process' processor time and
// the tenant's execution time before and after. It does the same for as many plain GETs or SETs with as many bytes, because execution
// time leaves out what those cost for the network and the log. Of the time that the row adds to theirs, chargedMin must be charged.
// The tenant must not be charged far more than all that the row takes, and another tenant with idle connections next to nothing.
//
// Other processes disturb both figures, and only upwards. They evict the node's caches, and execution time is elapsed time, so it
// includes the time for which the node is preempted. That would hide work that isn't charged. So the node gets the highest priority
// where that is permitted, and each figure is the minimum of several rounds.

var conservation = flag.Bool("conservation", false, "run TestConservation, which compares processor times")

const (
	chargedMin = 0.8
	// The minima come from roundsMin rounds. Up to roundsMax are run while too little is charged, or more than chargedMax, which shows
	// that the node was preempted.
	roundsMin, roundsMax = 3, 10
	chargedMax           = 1.3
	// overchargedFactor bounds the charge as a multiple of the row's whole processor time. It leaves room for preemption.
	overchargedFactor = 2
	// bystanderMax bounds what an idle tenant is charged during a row. It covers the variation of the INFO calls that read the figure.
	bystanderMax = 50 * time.Microsecond
	// A write with a larger reply is compared with a SET that returns the old value.
	largeReplyBytes = 32 << 10
)

// TestConservation walks the command table and the background jobs.
func TestConservation(t *testing.T) {
	if !*conservation {
		t.Skip("needs -conservation: it compares processor times")
	}
	if programtest.Race() {
		t.Skip("the race detector distorts processor times")
	}
	args := []string{"--flush-grace", "0", "--auto-saves-every", "0s"}
	t.Run("commands", func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{1}, Args: args})
		newMeteredNode(t, c, c.Groups[0].Primary(), "async").checkCommands(t)
	})
	t.Run("commands on spread values", func(t *testing.T) {
		// By default, most collections of the fixtures stay one row, because they are written as a whole.
		spreading := slices.Clone(args)
		for _, kind := range []string{"hash", "list", "set", "zset"} {
			spreading = append(spreading, "--packed-"+kind+"-members", "1")
		}
		c := cluster.Start(t, cluster.Shape{Groups: []int{1}, Args: spreading})
		newMeteredNode(t, c, c.Groups[0].Primary(), "async").checkCommands(t)
	})
	t.Run("jobs", func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{1}, Args: args})
		newMeteredNode(t, c, c.Groups[0].Primary(), "async").checkJobs(t, conservationJobs())
	})
	t.Run("group", func(t *testing.T) {
		c := cluster.Start(t, cluster.Shape{Groups: []int{2}, Args: args})
		for _, data := range c.Groups[0].Nodes {
			n := newMeteredNode(t, c, data, "replicated")
			if data == n.primary {
				n.checkJobs(t, primaryJobs())
			} else {
				n.checkJobs(t, replicaJobs())
			}
		}
	})
}

// meteredNode is a data node whose processor time is measured.
type meteredNode struct {
	meta, data *cluster.Process
	primary    *cluster.Process // Of data's group.
	durability string           // Of all its tenants.
	tenants    int
	plain      *meteredTenant // It sends the plain GETs and SETs.
	bystander  *meteredTenant // It has an idle subscriber and an idle connection.
	idleRate   float64        // The processor time that the node uses in a unit of time without load.
	smallGet   time.Duration  // The processor time of one call.
}

// meteredTenant is a namespace with the traffic of the connections that it has dialed.
type meteredTenant struct {
	node        *meteredNode
	name, token string
	control     *cluster.RawClient // For setups and INFO. Its traffic doesn't count.
	traffic     traffic
	listeners   []*cluster.RawClient // Those of the current round.
}

// traffic counts requests, and the bytes that they have sent, received and logged.
type traffic struct {
	calls, sent, received, logged int
	apiRequests                   int // Requests of the admin API, which have no plain counterpart.
}

// cost is what some load has taken, and what was charged for it.
type cost struct {
	processor, charged time.Duration
	idle               time.Duration // What the node would have taken meanwhile without load. It is not part of processor.
	bystander          time.Duration // What the bystander was charged meanwhile.
}

func (c cost) min(other cost) cost {
	return cost{min(c.processor, other.processor), min(c.charged, other.charged), min(c.idle, other.idle), min(c.bystander, other.bystander)}
}

func newMeteredNode(t *testing.T, c *cluster.Cluster, data *cluster.Process, durability string) *meteredNode {
	n := &meteredNode{meta: c.Metas[0], data: data, primary: c.Groups[0].Primary(), durability: durability}
	n.raisePriority(t)
	n.plain = n.newTenant(t)
	n.bystander = n.newTenant(t)
	expectReply(t, n.bystander.dial(t).RawClient, "PSUBSCRIBE", "*")
	expectReply(t, n.bystander.dial(t).RawClient, "PING")
	n.calibrate(t)
	return n
}

// threads returns the directories in /proc of the node's threads.
func (n *meteredNode) threads(t *testing.T) []string {
	dirs, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", n.data.PID()))
	cluster.Must(t, err)
	return dirs
}

// raisePriority applies to the node's threads, from which later ones inherit it.
func (n *meteredNode) raisePriority(t *testing.T) {
	const highest = -20
	for _, dir := range n.threads(t) {
		thread, err := strconv.Atoi(filepath.Base(dir))
		cluster.Must(t, err)
		if err := unix.Setpriority(unix.PRIO_PROCESS, thread, highest); err != nil {
			t.Logf("the node keeps its priority, so a busy machine can hide uncharged work: %v", err)
			return
		}
	}
}

func (n *meteredNode) newTenant(t *testing.T) *meteredTenant {
	n.tenants++
	name := fmt.Sprintf("tenant-%d-%d", n.data.PID(), n.tenants)
	token := n.meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Durability: n.durability})
	return &meteredTenant{node: n, name: name, token: token, control: dialTenant(t, n.data, token)}
}

// meteredConn is a connection whose requests count as its tenant's traffic.
type meteredConn struct {
	*cluster.RawClient
	tenant *meteredTenant
}

// dial opens a connection for the rest of the test t.
func (m *meteredTenant) dial(t *testing.T) *meteredConn {
	c := &meteredConn{dialTenant(t, m.node.data, m.token), m}
	c.Reader = bufio.NewReaderSize(c, 256<<10)
	t.Cleanup(c.Close)
	return c
}

// Read implements io.Reader for the connection's buffer.
func (c *meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.tenant.traffic.received += n
	return n, err
}

func (c *meteredConn) send(t *testing.T, args ...string) {
	c.tenant.traffic.calls++
	for _, arg := range args {
		c.tenant.traffic.sent += len(arg)
	}
	cluster.Must(t, c.Send(args...))
}

// call returns the reply to a command, which may be an error.
func (c *meteredConn) call(t *testing.T, args ...string) []string {
	c.send(t, args...)
	reply, err := c.Reply()
	cluster.Must(t, err)
	return reply
}

// mustCall is like call, and fails the test for an error reply.
func (c *meteredConn) mustCall(t *testing.T, args ...string) []string {
	t.Helper()
	reply := c.call(t, args...)
	if len(reply) > 0 && strings.HasPrefix(reply[0], "-") {
		t.Fatalf("%.80q: %s", args, reply[0])
	}
	return reply
}

// info returns a number from INFO namespace.
func (m *meteredTenant) info(t *testing.T, field string) int {
	reply, err := m.control.Do("INFO", "namespace")
	cluster.Must(t, err)
	_, rest, _ := strings.Cut(reply[0], field+":")
	text, _, _ := strings.Cut(rest, "\r")
	number, err := strconv.Atoi(text)
	cluster.Must(t, err)
	return number
}

// processorTime returns the time that the node's threads have run, once none of them is runnable.
func (n *meteredNode) processorTime(t *testing.T) time.Duration {
	for quiet := 0; quiet < 2; time.Sleep(300 * time.Microsecond) {
		quiet++
		if n.hasRunnableThread(t) {
			quiet = 0
		}
	}
	const schedulerClock = 2 // As in clock_getcpuclockid(3).
	var now unix.Timespec
	cluster.Must(t, unix.ClockGettime(int32(^n.data.PID()<<3|schedulerClock), &now))
	return time.Duration(now.Nano())
}

func (n *meteredNode) hasRunnableThread(t *testing.T) bool {
	for _, dir := range n.threads(t) {
		stat, _ := os.ReadFile(filepath.Join(dir, "stat")) // The thread may have ended.
		if bytes.Contains(stat, []byte(") R ")) {
			return true
		}
	}
	return false
}

// measure returns the cost of load, and leaves its traffic in m.traffic.
func (m *meteredTenant) measure(t *testing.T, load func()) cost {
	n := m.node
	n.processorTime(t) // The work of the setup must have been charged.
	logged := m.info(t, "namespace_logged_bytes")
	charged := m.info(t, "namespace_execution_usec")
	first := n.bystander.info(t, "namespace_execution_usec")
	bystander := n.bystander.info(t, "namespace_execution_usec")
	ownInfo := bystander - first // Each reading includes the INFO before it.
	m.traffic = traffic{}
	processor := n.processorTime(t)
	began := time.Now()
	load()
	processor = n.processorTime(t) - processor
	idle := time.Duration(n.idleRate * float64(time.Since(began)))
	charged = m.info(t, "namespace_execution_usec") - charged
	m.traffic.logged = m.info(t, "namespace_logged_bytes") - logged
	bystander = n.bystander.info(t, "namespace_execution_usec") - bystander - ownInfo
	return cost{processor - idle, time.Duration(charged) * time.Microsecond, idle, time.Duration(bystander) * time.Microsecond}
}

// measurePlain returns the cost of GETs or SETs with the given traffic.
func (n *meteredNode) measurePlain(t *testing.T, like traffic) cost {
	if like.calls == 0 {
		return cost{}
	}
	c := n.plain.dial(t)
	defer c.Close()
	written := strings.Repeat("x", max(like.sent, like.logged)/like.calls)
	expectReply(t, n.plain.control, "SET", "read", strings.Repeat("x", like.received/like.calls))
	request := []string{"GET", "read"}
	switch writes := like.logged > 0 || like.sent > like.received; {
	case writes && like.received/like.calls > largeReplyBytes:
		request = []string{"SET", "read", written, "GET"}
	case writes:
		request = []string{"SET", "written", written}
	}
	return n.plain.measure(t, func() {
		for range like.calls {
			c.mustCall(t, request...)
		}
	})
}

// calibrate measures the node without load, and a small GET.
func (n *meteredNode) calibrate(t *testing.T) {
	const pause, calls = 300 * time.Millisecond, 100
	idle, gets := time.Duration(math.MaxInt64), time.Duration(math.MaxInt64)
	for range roundsMin {
		idle = min(idle, n.plain.measure(t, func() { time.Sleep(pause) }).processor)
		gets = min(gets, n.measurePlain(t, traffic{calls: calls}).processor)
	}
	n.idleRate = float64(idle) / float64(pause)
	n.smallGet = gets / calls
	t.Logf("idle: %.2f%% of a processor; a small GET: %v", 100*n.idleRate, n.smallGet)
}

// balance compares the cost of a row with that of plain commands.
type balance struct {
	whole     cost // That of the row, before the plain commands are subtracted.
	added     cost
	allowance time.Duration
}

func (b balance) conserved() bool {
	return float64(b.added.charged+b.allowance) >= chargedMin*float64(b.added.processor)
}

func (b balance) inflated() bool {
	return float64(b.added.charged-b.allowance) > chargedMax*float64(b.added.processor)
}

func (b balance) overcharged() bool {
	return b.whole.charged-b.allowance > overchargedFactor*b.whole.processor
}

// isClear reports whether further rounds are needless.
func (b balance) isClear() bool {
	return b.conserved() && !b.inflated() && !b.overcharged() && b.whole.bystander <= bystanderMax
}

func (b balance) String() string {
	return fmt.Sprintf("it adds %d µs, and %d µs are charged (%.0f%%), with an allowance of %d µs", b.added.processor.Microseconds(),
		b.added.charged.Microseconds(), 100*float64(b.added.charged)/float64(b.added.processor), b.allowance.Microseconds())
}

// weigh measures a row. prepare sets up one round, and returns its load. Each request may leave the time of getsPerRequest small GETs
// uncharged. The row may also leave what the idle node takes meanwhile, because that is only known roughly.
func (m *meteredTenant) weigh(t *testing.T, getsPerRequest int, prepare func() (load func())) (b balance) {
	n := m.node
	own := cost{math.MaxInt64, math.MaxInt64, math.MaxInt64, math.MaxInt64}
	plain := own
	for round := 0; round < roundsMin || round < roundsMax && !b.isClear(); round++ {
		own = own.min(m.measure(t, prepare()))
		plain = plain.min(n.measurePlain(t, m.traffic))
		b.added = cost{processor: own.processor - plain.processor, charged: own.charged - plain.charged}
		b.whole = own
		requests := m.traffic.calls + m.traffic.apiRequests
		b.allowance = time.Duration(requests*getsPerRequest)*n.smallGet + own.idle
	}
	return b
}

// require fails the test unless the row's time is charged, and to its own tenant.
func (b balance) require(t *testing.T) {
	t.Helper()
	switch {
	case !b.conserved():
		t.Errorf("too little is charged: %v", b)
	case b.overcharged():
		t.Errorf("too much is charged: %v for %v of processor time", b.whole.charged, b.whole.processor)
	default:
		t.Log(b)
	}
	if b.whole.bystander > bystanderMax {
		t.Errorf("an idle tenant is charged %v", b.whole.bystander)
	}
}
