package speed

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// conservationJob is work that a tenant causes outside the calls of its commands. testdata/background_work.txt ties the names to
// the code.
type conservationJob struct {
	name string
	// prepare sets up one round in an empty namespace. load returns when the work is done.
	prepare func(t *testing.T, m *meteredTenant) (load func())
}

const (
	jobKeys      = 20_000
	jobListeners = 200
	jobMessages  = 50
)

func conservationJobs() []conservationJob {
	return []conservationJob{
		{"expiry", expiring("redis.call('SET', i, 'v', 'PX', 1)")},
		{"expiry of fields", expiring("redis.call('HSETEX', i % 100, 'PX', 1, 'FIELDS', 1, i, 'v')")},
		{"garbage", prepareGarbage},
		{"flush", prepareFlush},
		{"eviction", prepareEviction},
		{"eviction by writers", prepareEvictionByWriters},
		{"index build", prepareIndexBuild},
		{"index drop", prepareIndexDrop},
		{"large commit", prepareLargeCommit},
		{"many keys", calling(numbered(5000, "EXISTS"))},
		{"many members", calling(numbered(5000, "SMISMEMBER", "k"))},
		{"many arguments of a refused call", calling(numbered(5000, "GET"))},
		{"many keys written", calling(numbered(5000, "MSET"))},
		{"export", prepareExport},
		{"change feed", prepareChangeFeed},
		{"messages", listening(jobListeners, "SUBSCRIBE c", "PUBLISH c m")},
		{"large messages", listening(jobListeners/10, "SUBSCRIBE c", "PUBLISH c "+strings.Repeat("m", 100<<10))},
		{"messages of a script", listening(jobListeners, "SUBSCRIBE c", "EVAL redis.call('PUBLISH','c','m') 0")},
		{"keyspace events", listening(jobListeners, "CONFIG SET notify-keyspace-events K$;PSUBSCRIBE __key*", "SET k v")},
		{"keyspace events without receivers", prepareUnheardEvents},
		{"invalidations", listening(jobListeners, "HELLO 3;CLIENT TRACKING ON BCAST", "SET k v")},
		{"MONITOR", listening(8, "MONITOR", "SET k v")},
		{"blocked clients", prepareBlockedClients},
		{"hot keys", prepareHotKeys},
		{"key browser", prepareKeyBrowser},
	}
}

// fixedCosts returns the exceptions among the jobs: what each request may leave uncharged, as a multiple of a small GET's processor time.
// None of it grows with the request's work.
func fixedCosts() map[string]int {
	return map[string]int{
		// CHANGES READ is a command that leaves the event loop, so it has the allowance of every command.
		"change feed": callAllowance,
		// Receiving and answering a gRPC call is the counterpart of a GET's network time. No plain GETs are subtracted for it.
		"key browser": 8,
	}
}

// primaryJobs are measured on a primary whose writes wait for a replica.
func primaryJobs() []conservationJob {
	return []conservationJob{{"messages that wait for a replica", prepareUnheardEvents}}
}

// replicaJobs are measured on a replica.
func replicaJobs() []conservationJob {
	return []conservationJob{{"messages on a replica", prepareRelayedMessages}}
}

func (n *meteredNode) checkJobs(t *testing.T, jobs []conservationJob) {
	for _, job := range jobs {
		t.Run(job.name, func(t *testing.T) {
			m := n.newTenant(t)
			defer m.replaceListeners(nil)
			b := m.weigh(t, fixedCosts()[job.name], func() func() {
				expectReply(t, m.control, "FLUSHALL")
				return job.prepare(t, m)
			})
			b.require(t)
			if b.added.processor < 2*b.allowance {
				t.Errorf("the load is too small to show anything")
			}
			expectReply(t, m.control, "FLUSHALL")
		})
	}
}

// repeatInScript returns a command that runs a statement for each i from 1 to n.
func repeatInScript(n int, statement string) []string {
	return []string{"EVAL", fmt.Sprintf("for i = 1, %d do %s end", n, statement), "0"}
}

// update changes the namespace, and waits until the node knows.
func (m *meteredTenant) update(t *testing.T, in adminapi.UpdateNamespace) {
	_, err := m.node.meta.Admin().UpdateNamespace(t.Context(), m.name, in, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
}

// awaitInfo waits until a number of INFO namespace has fallen to a bound. It asks rarely, because that costs processor time too.
func (m *meteredTenant) awaitInfo(t *testing.T, field string, bound int) {
	deadline := time.Now().Add(cluster.ReadyWait)
	for m.info(t, field) > bound {
		if time.Now().After(deadline) {
			t.Fatalf("%s stays above %d", field, bound)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// awaitLogAtRest waits until the background jobs have stopped writing to the log.
func (m *meteredTenant) awaitLogAtRest(t *testing.T) {
	const rest = 150 * time.Millisecond // More than the jobs' interval.
	for last := m.info(t, "namespace_logged_bytes"); ; {
		time.Sleep(rest)
		m.node.processorTime(t)
		logged := m.info(t, "namespace_logged_bytes")
		if logged == last {
			return
		}
		last = logged
	}
}

// expiring returns a job in which the keys that a statement writes expire together. CLIENT PAUSE holds the sweeper until the load begins.
func expiring(statement string) func(*testing.T, *meteredTenant) func() {
	return func(t *testing.T, m *meteredTenant) func() {
		for _, request := range [][]string{{"MULTI"}, repeatInScript(3*jobKeys, statement), {"CLIENT", "PAUSE", "60000", "WRITE"}, {"EXEC"}} {
			expectReply(t, m.control, request...)
		}
		return func() {
			expectReply(t, m.control, "CLIENT", "UNPAUSE")
			m.awaitInfo(t, "namespace_keys", 0)
		}
	}
}

func prepareGarbage(t *testing.T, m *meteredTenant) func() {
	const sets, members = 10, 8000 // Too many members for one row, which would leave no garbage.
	for set := range sets {
		expectReply(t, m.control, numbered(members, "SADD", strconv.Itoa(set))...)
	}
	return func() {
		expectReply(t, m.control, numbered(sets, "DEL")...)
		m.awaitLogAtRest(t)
	}
}

func prepareFlush(t *testing.T, m *meteredTenant) func() {
	return func() {
		expectReply(t, m.control, repeatInScript(10_000, "redis.call('SET', 'k', 'v') redis.call('FLUSHDB')")...)
		m.awaitLogAtRest(t)
	}
}

func (m *meteredTenant) limitKeys(t *testing.T, keys uint64) {
	m.update(t, adminapi.UpdateNamespace{Eviction: "allkeys-lru", Limits: map[string]*adminapi.SetLimit{"keys": {Hard: keys}}})
}

func prepareEviction(t *testing.T, m *meteredTenant) func() {
	m.limitKeys(t, 10*jobKeys)
	expectReply(t, m.control, repeatInScript(5*jobKeys, "redis.call('SET', i, 'v')")...)
	return func() {
		m.limitKeys(t, 1000)
		m.awaitInfo(t, "namespace_keys", 1000)
	}
}

// prepareEvictionByWriters has each write evict many small keys.
func prepareEvictionByWriters(t *testing.T, m *meteredTenant) func() {
	const limit, writes = 4 << 20, 32
	m.update(t, adminapi.UpdateNamespace{Eviction: "allkeys-lru", Limits: map[string]*adminapi.SetLimit{"bytes": {Hard: limit}}})
	for i := 0; m.info(t, "namespace_bytes") < limit*9/10; i++ {
		expectReply(t, m.control, repeatInScript(2000, fmt.Sprintf("redis.call('SET', '%d:' .. i, 'v')", i))...)
	}
	c := m.dial(t)
	return func() {
		for i := range writes {
			c.mustCall(t, "SET", fmt.Sprint("large", i), strings.Repeat("v", limit/writes*3/4))
		}
	}
}

const createIndex = "FT.CREATE i SCHEMA t TEXT n NUMERIC"

func writeDocuments(t *testing.T, m *meteredTenant, count int) {
	expectReply(t, m.control, repeatInScript(count, "redis.call('HSET', i, 't', 'word w' .. i % 500, 'n', i)")...)
}

func prepareIndexBuild(t *testing.T, m *meteredTenant) func() {
	writeDocuments(t, m, jobKeys/2)
	return func() {
		expectReply(t, m.control, strings.Fields(createIndex)...)
		m.awaitLogAtRest(t)
	}
}

func prepareIndexDrop(t *testing.T, m *meteredTenant) func() {
	expectReply(t, m.control, strings.Fields(createIndex)...)
	writeDocuments(t, m, 2*jobKeys)
	m.awaitLogAtRest(t)
	return func() {
		expectReply(t, m.control, "FT.DROPINDEX", "i")
		m.awaitLogAtRest(t)
	}
}

func prepareLargeCommit(t *testing.T, m *meteredTenant) func() {
	return func() { expectReply(t, m.control, repeatInScript(jobKeys, "redis.call('SET', i, 'v', 'EX', 9999)")...) }
}

// calling returns a job that repeats a command, whatever its reply is.
func calling(request []string) func(*testing.T, *meteredTenant) func() {
	return func(t *testing.T, m *meteredTenant) func() {
		c := m.dial(t)
		return func() {
			for range jobMessages {
				c.call(t, request...)
			}
		}
	}
}

func prepareExport(t *testing.T, m *meteredTenant) func() {
	expectReply(t, m.control, repeatInScript(5*jobKeys, "redis.call('SET', i, 'v')")...)
	c := m.dial(t)
	expectReply(t, c.RawClient, "REPLCONF", "capa", "eof", "rdb-only", "1")
	return func() {
		defer c.Close()
		c.send(t, "SYNC")
		var stream []byte
		var mark string
		for mark == "" || !strings.HasSuffix(string(stream[max(len(stream)-len(mark), 0):]), mark) {
			if mark == "" {
				line, err := c.Reader.ReadString('\n')
				cluster.Must(t, err)
				mark = strings.TrimPrefix(strings.TrimSpace(line), "$EOF:")
				continue
			}
			piece := make([]byte, 64<<10)
			n, err := c.Reader.Read(piece)
			cluster.Must(t, err)
			stream = append(stream, piece[:n]...)
		}
	}
}

func prepareChangeFeed(t *testing.T, m *meteredTenant) func() {
	c := m.dial(t)
	head := c.call(t, "CHANGES", "HEAD")[0]
	for i := range 50 {
		expectReply(t, m.control, repeatInScript(1000, fmt.Sprintf("redis.call('SET', '%d:' .. i, 'v')", i))...)
	}
	return func() {
		for page := []string{head, "0"}; page[1] == "0"; {
			page = c.call(t, "CHANGES", "READ", page[0]) // A cursor may begin with "-", like an error.
			if len(page) < 2 {
				t.Fatal(page)
			}
		}
	}
}

// listening returns a job in which each call of a command sends one message to each of the listeners. Semicolons separate the commands
// of listen.
func listening(listeners int, listen, command string) func(*testing.T, *meteredTenant) func() {
	return func(t *testing.T, m *meteredTenant) func() {
		conns := make([]*cluster.RawClient, listeners)
		for i := range conns {
			conns[i] = dialTenant(t, m.node.data, m.token)
			for request := range strings.SplitSeq(listen, ";") {
				if i == 0 || !strings.HasPrefix(request, "CONFIG") {
					expectReply(t, conns[i], strings.Fields(request)...)
				}
			}
		}
		m.replaceListeners(conns)
		c := m.dial(t)
		return func() {
			for range jobMessages {
				c.mustCall(t, strings.Fields(command)...)
				for _, listener := range conns {
					_, err := listener.Reply()
					cluster.Must(t, err)
				}
			}
		}
	}
}

// replaceListeners closes the listeners of the previous round, and keeps these until the next.
func (m *meteredTenant) replaceListeners(conns []*cluster.RawClient) {
	for _, c := range m.listeners {
		c.Close()
	}
	m.listeners = conns
}

// subscribeInVain has each message compared with many patterns, none of which matches.
func subscribeInVain(t *testing.T, m *meteredTenant) {
	const patterns = 2000
	listener := dialTenant(t, m.node.data, m.token)
	m.replaceListeners([]*cluster.RawClient{listener})
	for i := range patterns {
		expectReply(t, listener, "PSUBSCRIBE", fmt.Sprintf("*[xz]*[%d]*", i))
	}
}

// longName is a key or a channel that takes long to compare with a pattern.
var longName = strings.Repeat("k", 100)

func prepareRelayedMessages(t *testing.T, m *meteredTenant) func() {
	subscribeInVain(t, m)
	last := dialTenant(t, m.node.data, m.token)
	expectReply(t, last, "SUBSCRIBE", "last")
	publisher := dialTenant(t, m.node.primary, m.token)
	m.listeners = append(m.listeners, last, publisher)
	return func() {
		for range jobMessages {
			expectReply(t, publisher, "PUBLISH", longName, "m")
		}
		expectReply(t, publisher, "PUBLISH", "last", "m")
		_, err := last.Reply()
		cluster.Must(t, err)
	}
}

func prepareUnheardEvents(t *testing.T, m *meteredTenant) func() {
	expectReply(t, m.control, "CONFIG", "SET", "notify-keyspace-events", "K$")
	subscribeInVain(t, m)
	c := m.dial(t)
	return func() {
		for range jobMessages {
			c.mustCall(t, "SET", longName, "v")
		}
	}
}

// prepareBlockedClients has each write check many blocked clients, and serve none of them. A client that is served costs what a GET does.
func prepareBlockedClients(t *testing.T, m *meteredTenant) func() {
	conns := make([]*cluster.RawClient, jobListeners)
	for i := range conns {
		conns[i] = dialTenant(t, m.node.data, m.token)
		cluster.Must(t, conns[i].Send("XREAD", "BLOCK", "0", "STREAMS", "k", "99999999999999-0"))
	}
	m.replaceListeners(conns)
	c := m.dial(t)
	return func() {
		for range jobMessages {
			c.mustCall(t, "XADD", "k", "*", "f", "v")
		}
	}
}

// prepareHotKeys counts the keys of commands that have many.
func prepareHotKeys(t *testing.T, m *meteredTenant) func() {
	c := m.dial(t)
	api := m.node.meta.Admin()
	request := numbered(200, "EXISTS")
	return func() {
		counted := make(chan error, 1)
		go func() {
			_, err := api.HotKeys(t.Context(), m.name, 300*time.Millisecond)
			counted <- err
		}()
		time.Sleep(50 * time.Millisecond)
		for range 1000 {
			c.mustCall(t, request...)
		}
		cluster.Must(t, <-counted)
	}
}

func prepareKeyBrowser(t *testing.T, m *meteredTenant) func() {
	expectReply(t, m.control, repeatInScript(5*jobKeys, "redis.call('SET', i, 'v')")...)
	api, err := cluster.NewAdminClient(m.node.meta.HTTPAddr, m.token)
	cluster.Must(t, err)
	return func() {
		_, pages := cluster.BrowseKeys(t, api, m.name, adminapi.KeyQuery{Pattern: "*x"})
		m.traffic.apiRequests += pages
	}
}
