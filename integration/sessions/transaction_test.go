package sessions

import (
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// sessionCommands change a session. Semicolons separate the commands of a pipeline.
var sessionCommands = []string{
	"CLIENT REPLY OFF", "CLIENT REPLY ON", "CLIENT REPLY SKIP", "CLIENT REPLY neither",
	"CLIENT TRACKING ON", "CLIENT TRACKING ON OPTIN", "CLIENT TRACKING ON BCAST PREFIX p", "CLIENT TRACKING OFF", "CLIENT CACHING YES",
	"CLIENT SETNAME name", "CLIENT NO-EVICT ON", "SELECT 1", "HELLO 2", "HELLO 3", "AUTH default <token>", "RESET;AUTH default <token>;MULTI",
	"SUBSCRIBE a b", "PSUBSCRIBE a*", "SSUBSCRIBE a", "UNSUBSCRIBE a", "PUNSUBSCRIBE", "SUNSUBSCRIBE",
	"WATCH <key>", "UNWATCH", "MULTI", "DISCARD;MULTI", "MONITOR", "READONLY", "READWRITE", "ASKING", "SCRIPT DEBUG NO", "QUIT",
}

// sessionCommandsOf72 are compared if the redis-server has them.
var sessionCommandsOf72 = []string{"CLIENT NO-TOUCH ON", "CLIENT SETINFO lib-name a"}

// sessionTransactions returns pipelines that put one or two of the commands into a transaction, and then show the session's state.
func sessionTransactions(commands []string) (singles, pairs []string) {
	const start = "AUTH default <token>;SELECT 1;SET <key> 10;SELECT 0;SET <key> 0;"
	const end = ";GET <key>;EXEC;PING 1;PING 2;CLIENT REPLY ON;GET <key>;CLIENT GETNAME;CLIENT TRACKINGINFO;QUIT"
	for _, before := range []string{"PING", "HELLO 3", "CLIENT REPLY OFF", "HELLO 3;CLIENT TRACKING ON OPTIN;SUBSCRIBE a"} {
		for _, data := range []string{"GET <key>", "INCR <key>"} {
			for _, first := range commands {
				head := start + before + ";MULTI;" + data + ";" + first + ";" + data
				singles = append(singles, head+end)
				for _, second := range commands {
					pairs = append(pairs, head+";"+second+end)
				}
			}
		}
	}
	return singles, pairs
}

var (
	// serverSpecific matches the contents of HELLO's reply, and invalidations, of which a server may send more than it must.
	serverSpecific = regexp.MustCompile(`\$6 server .*? modules \*0 |>2 \$10 invalidate (_|\*1 \$\d+ \S+) `)
	loginInMulti   = regexp.MustCompile(`MULTI;.*(HELLO|AUTH)`)
	// loginRefusal is the reply to loginInMulti if another node must execute the transaction.
	loginRefusal = regexp.MustCompile(`because of: (READONLY|AUTH and HELLO)`)
)

// exchangeUntilQuit returns the bytes of all replies to a pipeline. They can't be parsed, because EXEC's array announces one element
// for each command, however many replies these write.
func exchangeUntilQuit(t *testing.T, conn net.Conn, pipeline string) string {
	t.Helper()
	defer conn.Close()
	cluster.Must(t, conn.SetDeadline(time.Now().Add(cluster.ReadyWait)))
	pipeline, _, _ = strings.Cut(pipeline, "QUIT")
	_, err := io.WriteString(conn, strings.ReplaceAll(pipeline+"QUIT;", ";", "\r\n"))
	cluster.Must(t, err)
	replies, err := io.ReadAll(conn)
	cluster.Must(t, err)
	return serverSpecific.ReplaceAllString(strings.ReplaceAll(string(replies), "\r\n", " "), "")
}

// TestOracleSessionTransactions compares transactions that change their session with a redis-server, on every route.
func TestOracleSessionTransactions(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	dialRedis := compare.RedisDial(t)
	commands := sessionCommands
	if exchangeUntilQuit(t, dialRedis(), sessionCommandsOf72[0]+";QUIT") == "+OK +OK " {
		commands = slices.Concat(commands, sessionCommandsOf72)
	}
	singles, pairs := sessionTransactions(commands)
	meta, routes := startStateRoutes(t)
	for _, route := range routes {
		t.Run(route.name, func(t *testing.T) {
			c := &stateCase{stateRoute: route, t: t, meta: meta}
			fill := strings.NewReplacer("<key>", route.tag+"k", "<token>", c.newToken(adminapi.CreateToken{}).Secret)
			exchange := func(pipeline string) string {
				client, err := cluster.DialRaw(route.addr)
				cluster.Must(t, err)
				return exchangeUntilQuit(t, client.Conn, fill.Replace(pipeline))
			}
			for _, pipeline := range slices.Concat(singles, pairs) {
				got := exchange(pipeline)
				want := exchangeUntilQuit(t, dialRedis(), fill.Replace(pipeline))
				if got == want {
					continue
				}
				if loginInMulti.MatchString(pipeline) && loginRefusal.MatchString(exchange(strings.ReplaceAll(pipeline, "REPLY OFF", "REPLY ON"))) {
					continue
				}
				t.Errorf("%s\n got %s\nwant %s", pipeline, got, want)
			}
		})
	}
}

// queue opens a transaction with the given commands.
func (c *stateCase) queue(lines ...string) {
	c.t.Helper()
	c.session.Expect("MULTI", "OK")
	for _, line := range lines {
		c.session.Expect(strings.ReplaceAll(line, "<key>", c.key), "QUEUED")
	}
}

// The reply to CLIENT REPLY ON completes EXEC's array. Redisson's skipResult() relies on that.
func (c *stateCase) changeRepliesInTransaction() {
	c.queue("INCR <key>:n", "CLIENT REPLY OFF")
	c.session.SendInline("EXEC\r\nPING\r\nCLIENT REPLY ON\r\n")
	c.session.RequireNext("1 OK")
}

func (c *stateCase) changeTrackingInTransaction() {
	listener, on := c.listen()
	c.queue(on, "GET <key>:a")
	c.expect("EXEC", "OK")
	c.expectInvalidation(listener, ":a")
	c.queue("CLIENT TRACKING OFF", on+" OPTIN", "CLIENT CACHING YES", "GET <key>:b", "SET <key> w")
	c.expect("EXEC", "OK")
	c.expectInvalidation(listener, ":b")
}

func (c *stateCase) changeBroadcastInTransaction() {
	listener, on := c.listen()
	c.queue(on+" BCAST PREFIX <key>:a", "GET <key>:a1", "SET <key>:a1 w")
	c.expect("EXEC", "OK")
	if got := listener.Next(); !strings.HasSuffix(got, ":a1") && !strings.HasSuffix(got, "(nil)") {
		c.t.Fatalf("a key has changed after the transaction has read it, and the client got %q", got)
	}
	c.expectInvalidation(listener, ":a2")
}

// A subscriber gets messages while it waits for a slow reply. An invalidation must still follow the value that it concerns.
func (c *stateCase) changeTrackingInSlowTransaction() {
	c.expect("HELLO 3", "", "SUBSCRIBE other", "subscribe")
	c.queue("CLIENT TRACKING ON BCAST", "GET <key>", "SET <key> w")
	cluster.OpenSession(c.t, c.executor, c.meta.AdminToken()).Expect("CLIENT PAUSE 300 WRITE", "OK")
	c.expect("EXEC", "OK v OK")
	if got := c.session.Next(); !strings.HasPrefix(got, "invalidate") {
		c.t.Fatalf("got %q, want an invalidation", got)
	}
}

// publishToItself checks that a request's reply precedes the message that it has published.
func (c *stateCase) publishToItself() {
	c.expect("HELLO 3", "", "SUBSCRIBE own", "subscribe")
	for range 10 {
		c.expect("PUBLISH own m", "1")
		c.session.RequireNext("message own m")
		c.queue("SET <key> v", "PUBLISH own m")
		c.expect("EXEC", "OK 1")
		c.session.RequireNext("message own m")
		c.expect(`EVAL "redis.call('PUBLISH', 'own', 'm') return redis.call('SET', KEYS[1], 'v')" 1 <key>`, "OK")
		c.session.RequireNext("message own m")
	}
	c.expect("UNSUBSCRIBE", "unsubscribe")
}
