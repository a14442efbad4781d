package speed

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// poolTenant is a namespace without limits.
type poolTenant struct {
	*testing.T
	server *cluster.Process
	token  string
}

// do returns a command's reply as text, or the error of its connection.
func (poolTenant) do(c *cluster.RawClient, args ...string) string {
	reply, err := c.Do(args...)
	if err != nil {
		return err.Error()
	}
	return strings.Join(reply, " ")
}

// tryDial returns a connection that stays open until the test ends, and the reply to its AUTH.
func (t poolTenant) tryDial() (*cluster.RawClient, string) {
	c, err := cluster.DialRaw(t.server.RESPAddr)
	cluster.Must(t.T, err)
	t.Cleanup(c.Close)
	return c, t.do(c, "AUTH", t.token)
}

func (t poolTenant) dial() *cluster.RawClient {
	t.Helper()
	c, reply := t.tryDial()
	if reply != "OK" {
		t.Fatalf("AUTH: %s", reply)
	}
	return c
}

// expect fails the test unless the command's reply contains want.
func (t poolTenant) expect(c *cluster.RawClient, want string, args ...string) {
	t.Helper()
	if got := t.do(c, args...); !strings.Contains(got, want) {
		t.Fatalf("%.20q: got %.200q, want %q", args, got, want)
	}
}

// repeatUntilRefused sends commands until one gets a LIMIT error.
func (t poolTenant) repeatUntilRefused(c *cluster.RawClient, command func(i int) []string) {
	for i := 0; ; i++ {
		reply := t.do(c, command(i)...)
		if strings.Contains(reply, "LIMIT memory") {
			return
		}
		if i == 1000 {
			t.Fatalf("the pool doesn't fill: %.200s", reply)
		}
	}
}

// fillConnections returns a function that opens connections until one is refused, and sends a command on each.
func fillConnections(command ...string) func(poolTenant) {
	return func(t poolTenant) {
		for {
			c, reply := t.tryDial()
			if reply != "OK" {
				return
			}
			cluster.Must(t.T, c.Send(command...))
		}
	}
}

func useConnections(t poolTenant) {
	var conns []*cluster.RawClient
	for range poolMaxClients / 4 {
		conns = append(conns, t.dial())
	}
	for _, c := range conns {
		t.expect(c, "PONG", "PING")
	}
}

// indexDocuments prepares a query whose cursor holds about 1 MB.
func (t poolTenant) indexDocuments(c *cluster.RawClient) (query []string) {
	t.expect(c, "OK", "FT.CREATE", "index", "SCHEMA", "n", "NUMERIC")
	t.expect(c, "1", "EVAL", "for i = 1, 100 do redis.call('HSET', i, 'n', i, 'body', string.rep('b', 10000)) end return 1", "0")
	return strings.Fields("FT.AGGREGATE index * LOAD 2 @n @body SORTBY 1 @n MAX 100 TIMEOUT 0 WITHCURSOR COUNT 1")
}

func fillCursors(t poolTenant) {
	c := t.dial()
	query := t.indexDocuments(c)
	t.repeatUntilRefused(c, func(int) []string { return query })
}

func useCursors(t poolTenant) {
	c := t.dial()
	query := t.indexDocuments(c)
	for range 2 {
		t.expect(c, "bbb", query...)
	}
}

// largeScript returns the i-th of many scripts whose compiled code takes about 1 MB.
func largeScript(i int) string {
	return fmt.Sprintf("local text = '%s' return %d", strings.Repeat("s", 1<<20), i)
}

func fillLoadedScripts(t poolTenant) {
	t.repeatUntilRefused(t.dial(), func(i int) []string { return []string{"SCRIPT", "LOAD", largeScript(i)} })
}

func useLoadedScripts(t poolTenant) {
	c := t.dial()
	for _, i := range []int{77, 78} {
		t.expect(c, strconv.Itoa(i), "EVALSHA", t.do(c, "SCRIPT", "LOAD", largeScript(i)), "0")
	}
}

func fillCachedScripts(t poolTenant) {
	c := t.dial()
	for i := range 15 {
		t.expect(c, strconv.Itoa(i), "EVAL", largeScript(i), "0")
	}
}

// fillCommandMemory starts endless scripts until one is refused.
func fillCommandMemory(t poolTenant) {
	const connections = poolMaxClients * 3 / 8
	ended := make(chan string, connections)
	for range connections {
		c := t.dial()
		go func() { ended <- t.do(c, "EVAL_RO", "local text = string.rep('s', 1e6) while true do end", "0") }()
	}
	if reply := <-ended; !strings.Contains(reply, "LIMIT memory") {
		t.Fatal(reply)
	}
}

func useLargeValue(t poolTenant) {
	c := t.dial()
	t.expect(c, "OK", "SET", "large", strings.Repeat("v", 3<<20))
	t.expect(c, "vvv", "GET", "large")
}

// fillClientMemory returns a function that sends a request on many connections, and reads no reply.
func fillClientMemory(request []byte) func(poolTenant) {
	return func(t poolTenant) {
		t.expect(t.dial(), "OK", "SET", "k", strings.Repeat("v", 100<<10))
		for range 30 {
			c, _ := t.tryDial()
			_, _ = c.Conn.Write(request) // The server closes some of these connections.
		}
	}
}

// fillMessages leaves the node's room for messages nearly full, beside many tenants whose subscribers hold nothing.
func fillMessages(t poolTenant) {
	for i := range 10 {
		idle := poolTenant{t.T, t.server, t.server.CreateNamespace(fmt.Sprint("idle", time.Now().UnixNano(), "-", i))}
		idle.expect(idle.dial(), "subscribe", "SUBSCRIBE", "c")
	}
	t.expect(t.dial(), "subscribe", "SUBSCRIBE", "c")
	c := t.dial()
	for range 75 {
		t.do(c, "PUBLISH", "c", strings.Repeat("m", 100<<10))
	}
}

func useMessages(t poolTenant) {
	subscriber := t.dial()
	t.expect(subscriber, "subscribe", "SUBSCRIBE", "c")
	t.expect(t.dial(), "1", "PUBLISH", "c", strings.Repeat("m", 2<<20))
	t.expect(subscriber, "mmm", "PING")
}

// trackKeys reads keys with client-side caching, and returns whether none of them has been invalidated.
func (t poolTenant) trackKeys(n int) (allTracked bool) {
	c := t.dial()
	t.expect(c, "proto", "HELLO", "3")
	t.expect(c, "OK", "CLIENT", "TRACKING", "ON")
	exists := []string{"EXISTS"}
	for i := range n {
		exists = append(exists, fmt.Sprintf("%0500d", i))
	}
	return !strings.Contains(t.do(c, exists...)+t.do(c, "PING"), "invalidate")
}

func useTracking(t poolTenant) {
	if !t.trackKeys(500) {
		t.Error("a key was evicted from the tracking table")
	}
}

const poolMaxClients = 200

// sharedPool is a resource that a node's tenants share. fill takes as much as a tenant can get and keeps it, and use needs less
// than an equal share.
type sharedPool struct {
	name      string
	fill, use func(poolTenant)
}

func sharedPools() []sharedPool {
	set := []string{"SET", "k", strings.Repeat("v", 1<<20)}
	return []sharedPool{
		{"idle connections", fillConnections("PING"), useConnections},
		{"blocked clients", fillConnections("BLPOP", "list", "0"), useConnections},
		{"subscribers", fillConnections("SUBSCRIBE", "c"), useConnections},
		{"cursors", fillCursors, useCursors},
		{"cursors, for a script", fillCursors, useLoadedScripts},
		{"loaded scripts", fillLoadedScripts, useLoadedScripts},
		{"loaded scripts, for a cursor", fillLoadedScripts, useCursors},
		{"cached scripts, for a cursor", fillCachedScripts, useCursors},
		{"memory of running scripts", fillCommandMemory, useLargeValue},
		{"partial requests", fillClientMemory(encodeCommands(set)[:1<<20]), useLargeValue},
		{"queued transactions", fillClientMemory(encodeCommands([]string{"MULTI"}, set)), useLargeValue},
		{"unread replies", fillClientMemory(slices.Repeat(encodeCommands([]string{"GET", "k"}), 60)), useLargeValue},
		{"unread messages", fillMessages, useMessages},
		{"tracked keys", func(t poolTenant) { t.trackKeys(8000) }, useTracking},
	}
}

// measure has some tenants fill the pool, and returns how long another then takes to use it.
func (pool sharedPool) measure(t *testing.T, fillers int) time.Duration {
	p := cluster.StartServer(t, "--memory", "256MiB", "--client-memory", "32MiB", "--max-clients", strconv.Itoa(poolMaxClients))
	defer p.Kill() // A shutdown would wait for the clients that don't read.
	small := poolTenant{t, p, p.CreateNamespace("small")}
	for i := range fillers {
		pool.fill(poolTenant{t, p, p.CreateNamespace(fmt.Sprint("large", i))})
	}
	began := time.Now()
	pool.use(small)
	return time.Since(began)
}

func TestLargestHolderYields(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, pool := range sharedPools() {
		t.Run(pool.name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "idle_connections", "cursors", "loaded_scripts", "unread_replies")
			pool.measure(t, 2)
		})
	}
}

// testSpeedPools times a small tenant's use of each pool, while it is empty and after two other tenants have filled it.
func testSpeedPools(t *testing.T) {
	w := table(t, "pool\tempty, ms\tfull, ms")
	for _, pool := range sharedPools() {
		t.Run(pool.name, func(t *testing.T) {
			fmt.Fprintf(w, "%s\t%d\t%d\n", pool.name, pool.measure(t, 0).Milliseconds(), pool.measure(t, 2).Milliseconds())
		})
	}
}

// At max-clients, only a valid token of a smaller tenant closes a connection.
func TestConnectionsYieldOnlyToSmallerTenants(t *testing.T) {
	sizetest.MediumOrLong(t)
	const refusal = "max number of clients"
	p := cluster.StartServer(t, "--max-clients", "8")
	large, small := poolTenant{t, p, p.CreateNamespace("large")}, poolTenant{t, p, p.CreateNamespace("small")}
	var conns []*cluster.RawClient
	for range 7 {
		conns = append(conns, large.dial())
	}
	small.dial()
	countOpen := func() (open int) {
		for _, c := range conns {
			if large.do(c, "PING") == "PONG" {
				open++
			}
		}
		return open
	}
	for line, want := range map[string]string{"": refusal, "PING": refusal, "HELLO 3": refusal, "AUTH wrong": "WRONGPASS", "AUTH " + large.token: refusal} {
		c, err := cluster.DialRaw(p.RESPAddr)
		cluster.Must(t, err)
		small.expect(c, want, strings.Fields(line)...)
		if reply, err := c.Do("PING"); err == nil || countOpen() != 7 {
			t.Fatalf("after %q, PING gets %q, and the large tenant has %d connections", line, reply, countOpen())
		}
		c.Close()
	}
	fillConnections("PING")(small)
	if open := countOpen(); open != 4 {
		t.Errorf("the large tenant keeps %d of 8 connections", open)
	}
}
