package sessions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Why a field of copiedFields needs no case.
const (
	neverChanges = "never changes in a session"
	oneRequest   = "applies to one request"
	onlyMoves    = "leaves no copy behind"
)

// copiedFields has the messages that take a session's state to another node. Their fields are listed under the case of
// sessionChanges that changes them. datanode/command/DESIGN.md says how each copy is kept current.
var copiedFields = map[proto.Message]map[string]string{
	new(atollpb.HandoffSession): {
		"AUTH": "token_id token_hash", "revocation": "proxy_token_id", "SELECT": "db", "protocol": "protocol", "name": "name",
		"client settings": "lib_name lib_version reply_mode capa_redirect no_touch", "WATCH": "watch_lost",
		neverChanges: "remote_addr local_addr client_id balanced tls routed forwarded",
		onlyMoves:    "blocked_ns multi queued subscriptions writes routed_writes pinned_shard scripts",
	},
	new(atollpb.ForwardedWrites): {"namespace": "namespace_id"},
	new(atollpb.RouteOrigin):     {neverChanges: "same_node any_role", oneRequest: "api subscribers"},
	new(atollpb.RouteAPIGrant):   {oneRequest: "namespace_id role signed_in"},
	new(atollpb.RouteSettings): {
		"SELECT": "db", "protocol": "protocol", "name": "name", "client settings": "no_touch", "tracking": "tracking caching",
		"rules": "min_revision", "WATCH": "unwatch", oneRequest: "shard flush_number flush_slots blocked_ns",
	},
	new(atollpb.RouteTracking): {"tracking": "opt_in opt_out no_loop", "BCAST": "broadcast prefixes"},
	new(atollpb.ForwardRequest): {
		"AUTH": "token_id", "namespace": "namespace_id", "SELECT": "db", "protocol": "protocol", "rules": "min_revision",
		oneRequest: "cluster_id to_node_id epoch args wire_version in_order probe client",
	},
	new(atollpb.ForwardClient): {
		"name": "name", "tracking": "report_reads report_writes", "client settings": "no_touch", neverChanges: "addr",
		oneRequest: "reply_bytes_max former_namespace_index",
	},
	new(atollpb.SessionRequest): {"WATCH": "of", "rules": "min_revision", oneRequest: "calls more waited_ms last_index unblock client"},
}

var sessionChanges = map[string]func(*stateCase){
	"AUTH":            func(c *stateCase) { c.changeToken("AUTH ") },
	"HELLO AUTH":      func(c *stateCase) { c.changeToken("HELLO 2 AUTH default ") },
	"AUTH in MULTI":   (*stateCase).changeTokenInTransaction,
	"RESET":           (*stateCase).reset,
	"namespace":       (*stateCase).changeNamespace,
	"rules":           (*stateCase).changeRules,
	"revocation":      (*stateCase).revoke,
	"WATCH":           (*stateCase).watch,
	"SELECT":          (*stateCase).changeDatabase,
	"protocol":        (*stateCase).changeProtocol,
	"name":            (*stateCase).changeName,
	"client settings": (*stateCase).changeClientSettings,
	"tracking":        (*stateCase).changeTracking,
	"BCAST":           (*stateCase).changeBroadcast,

	"tracking in MULTI": (*stateCase).changeTrackingInTransaction,
	"BCAST in MULTI":    (*stateCase).changeBroadcastInTransaction,
	"replies in MULTI":  (*stateCase).changeRepliesInTransaction,
	"slow MULTI":        (*stateCase).changeTrackingInSlowTransaction,
	"own messages":      (*stateCase).publishToItself,
}

func TestCopiedSessionFields(t *testing.T) {
	for message, rows := range copiedFields {
		var listed, actual []string
		for change, fields := range rows {
			if sessionChanges[change] == nil && !slices.Contains([]string{neverChanges, oneRequest, onlyMoves}, change) {
				t.Errorf("sessionChanges has no case %q", change)
			}
			listed = append(listed, strings.Fields(fields)...)
		}
		fields := message.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			actual = append(actual, string(fields.Get(i).Name()))
		}
		slices.Sort(listed)
		slices.Sort(actual)
		if !slices.Equal(listed, actual) {
			t.Errorf("%T has the fields %v, but copiedFields lists %v", message, actual, listed)
		}
	}
}

// stateRoute is a way from a client to a key.
type stateRoute struct {
	name, namespace, addr string
	tag                   string           // The hash tag of the keys.
	executor              *cluster.Process // The primary that has them.
	// lead is a command that precedes each request in its pipeline. A command for a local shard is routed if it follows a routed one.
	lead string
}

// startStateRoutes starts a cluster that has a route of every kind.
func startStateRoutes(t *testing.T) (meta *cluster.Process, routes []stateRoute) {
	first := cluster.StartBalancedGroup(t, 2)
	second := first.Meta.AddGroup(t, 1, nil)
	at := first.AwaitInSync()
	primary, replica := first.Nodes[at], first.Nodes[1-at]
	first.CreateNamespace("plain")
	first.CreateNamespace("neighbour")
	n := newRoutedNamespace(t, []*cluster.Group{first, second}, "sharded")
	home, other := n.home.Primary(), n.other.Primary()
	far, beside := n.tags.Replace("{far}"), n.tags.Replace("{beside}")
	return first.Meta, []stateRoute{
		{"primary", "plain", primary.RESPAddr, "", primary, ""},
		{"replica", "plain", replica.RESPAddr, "", primary, ""},
		{"handoff", "plain", second.Nodes[0].RESPAddr, "", primary, ""},
		{"balancer", "plain", replica.BalancerAddr, "", primary, ""},
		{"local shard", "sharded", home.RESPAddr, beside, home, "EXISTS " + far},
		{"remote shard", "sharded", home.RESPAddr, far, other, ""},
		{"handoff and shard", "sharded", other.RESPAddr, far, other, ""},
	}
}

// TestSessionState changes each part of a session's state after the session has used a route, and then uses the route again.
func TestSessionState(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		meta, routes := startStateRoutes(t)
		for _, route := range routes {
			for name, change := range sessionChanges {
				t.Run(route.name+"/"+name, func(t *testing.T) {
					c := &stateCase{stateRoute: route, t: t, meta: meta, key: route.tag + t.Name()}
					c.token = c.newToken(adminapi.CreateToken{})
					c.session = c.open()
					c.expect("DBSIZE", "", writeScript, "OK")
					change(c)
				})
			}
		}
	})
}

// Only the node that runs these scripts sees the command inside.
const (
	writeScript = `EVAL "return redis.call('SET', KEYS[1], 'v')" 1 <key>`
	readScript  = `EVAL "return redis.call('GET', KEYS[1])" 1 <key>`
	deniedReply = "ACL failure in script"
)

type stateCase struct {
	stateRoute
	t       *testing.T
	meta    *cluster.Process
	key     string
	token   adminapi.CreatedToken // The session's first token.
	session cluster.Session
}

func (c *stateCase) newToken(in adminapi.CreateToken) adminapi.CreatedToken {
	out, err := c.meta.Admin().CreateToken(c.t.Context(), c.namespace, in, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(c.t, err)
	c.t.Cleanup(func() { _, _ = c.meta.Admin().RevokeToken(context.Background(), c.namespace, out.Token.ID) })
	return out.Token
}

func (c *stateCase) open() cluster.Session {
	return cluster.OpenSession(c.t, &cluster.Process{RESPAddr: c.addr}, c.token.Secret)
}

func (c *stateCase) send(line string) {
	request := strings.ReplaceAll(line, "<key>", c.key) + "\r\n"
	if c.lead == "" || !strings.Contains(line, "<key>") {
		c.session.SendInline(request)
		return
	}
	c.session.SendInline(c.lead + "\r\n" + request)
	c.session.Next()
}

// expect takes pairs of a command and a text that its reply must contain.
func (c *stateCase) expect(pairs ...string) {
	c.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		c.send(pair[0])
		if got := c.session.Next(); !strings.Contains(got, pair[1]) {
			c.t.Fatalf("%s: got %q, want %q", pair[0], got, pair[1])
		}
	}
}

// transact returns the reply to a transaction of one command.
func (c *stateCase) transact(line string) string {
	c.session.Expect("MULTI", "OK", strings.ReplaceAll(line, "<key>", c.key), "QUEUED")
	return c.session.Ask("EXEC")
}

func (c *stateCase) expectTransaction(line, want string) {
	c.t.Helper()
	if got := c.transact(line); !strings.Contains(got, want) {
		c.t.Fatalf("%s in a transaction: got %q, want %q", line, got, want)
	}
}

func (c *stateCase) changeToken(auth string) {
	for _, weaker := range []adminapi.CreateToken{{Role: "read-only"}, {Rules: "-set"}} {
		c.expect(auth+c.newToken(weaker).Secret, "", writeScript, deniedReply, "AUTH wrong", "WRONGPASS")
		c.expectTransaction(writeScript, deniedReply)
		c.expect(auth+c.token.Secret, "", writeScript, "OK", "SET <key> v", "OK")
	}
}

func (c *stateCase) changeTokenInTransaction() {
	c.expectTransaction("AUTH "+c.newToken(adminapi.CreateToken{Role: "read-only"}).Secret, "OK")
	c.expect(writeScript, deniedReply)
}

func (c *stateCase) reset() {
	c.expect("SELECT 1", "OK", "SET <key> other", "OK", "WATCH <key>", "OK", "RESET", "RESET")
	c.expect("AUTH "+c.newToken(adminapi.CreateToken{Rules: "-set"}).Secret, "OK", readScript, "v")
	c.expectTransaction(writeScript, deniedReply)
}

func (c *stateCase) changeNamespace() {
	neighbour := *c
	neighbour.namespace = "neighbour"
	c.expect("WATCH <key>", "OK", "AUTH "+neighbour.newToken(adminapi.CreateToken{}).Secret, "OK", readScript, "(nil)")
	c.expect("BLPOP <key> 0.001", "(nil)", "SET <key> other", "OK", "AUTH "+c.token.Secret, "OK", readScript, "v")
}

func (c *stateCase) changeRules() {
	for _, step := range [][2]string{{"-set", deniedReply}, {"", "OK"}} {
		c.expect("WATCH <key>", "OK")
		_, err := c.meta.Admin().UpdateToken(c.t.Context(), c.namespace, c.token.ID, adminapi.UpdateToken{Rules: &step[0]}, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(c.t, err)
		c.expectTransaction(writeScript, step[1])
		c.expect(writeScript, step[1])
	}
}

// After AUTH, only the revocation of the new token affects the session.
func (c *stateCase) revoke() {
	revoke := func(token adminapi.CreatedToken) {
		_, err := c.meta.Admin().RevokeToken(c.t.Context(), c.namespace, token.ID, adminapi.WaitApplied(cluster.ReadyWait))
		cluster.Must(c.t, err)
	}
	next := c.newToken(adminapi.CreateToken{})
	c.expect("AUTH "+next.Secret, "OK", "WATCH <key>", "OK")
	revoke(c.token)
	c.expectTransaction(writeScript, "OK")
	revoke(next)
	if reply, err := c.session.Do("SET", c.key, "v"); err == nil && reply[0] == "OK" {
		c.t.Error("a revoked token has written")
	}
}

// WATCH keeps a session open on the key's primary.
func (c *stateCase) watch() {
	weaker := "AUTH " + c.newToken(adminapi.CreateToken{Rules: "-set"}).Secret
	c.expect("WATCH <key>", "OK", weaker, "OK")
	if got := c.transact(writeScript); got != "(nil)" && !strings.Contains(got, deniedReply) {
		c.t.Fatalf("the transaction has run with the first token: %q", got)
	}
	c.expect("WATCH <key>", "OK", "AUTH "+c.token.Secret, "OK", writeScript, "OK", "WATCH <key>", "OK")
	c.expectTransaction(writeScript, "(nil)")
	c.expect("WATCH <key>", "OK", "AUTH "+c.token.Secret, "OK")
	c.expectTransaction(writeScript, "OK")
	c.expect("WATCH <key>", "OK", writeScript, "OK", weaker, "OK", "UNWATCH", "OK")
	c.expectTransaction(readScript, "v")
}

func (c *stateCase) changeDatabase() {
	c.expect("WATCH <key>", "OK", "SELECT 1", "OK", "INCR <key>", "1")
	c.expectTransaction("INCR <key>", "2")
	c.expect("AUTH "+c.newToken(adminapi.CreateToken{}).Secret, "OK", "INCR <key>", "3", "SELECT 0", "OK", readScript, "v")
}

func (c *stateCase) changeProtocol() {
	for _, step := range [][2]string{{"HELLO 3", "_\r\n"}, {"AUTH " + c.newToken(adminapi.CreateToken{}).Secret, "_\r\n"}, {"HELLO 2", "$-1\r\n"}} {
		c.expect(step[0], "")
		c.send("GETDEL <key>:missing")
		if got, err := c.session.Reader.ReadString('\n'); got != step[1] {
			c.t.Fatalf("after %s, null is %q: %v", step[0], got, err)
		}
	}
}

// ACL LOG shows the state of the session that has executed a script.
func (c *stateCase) expectInExecutingSession(want string) {
	c.t.Helper()
	c.expect(writeScript, deniedReply)
	cluster.OpenSession(c.t, c.executor, c.meta.AdminToken()).Expect("ACL LOG 1", want, "ACL LOG RESET", "OK")
}

// reconnectWithRules replaces the session with one whose only token is denied writeScript.
func (c *stateCase) reconnectWithRules() {
	c.token = c.newToken(adminapi.CreateToken{Rules: "-set"})
	c.session = c.open()
}

func (c *stateCase) changeName() {
	c.reconnectWithRules()
	for _, name := range []string{"first", "second", ""} {
		c.expect(fmt.Sprintf("CLIENT SETNAME %q", name), "OK")
		c.expectInExecutingSession(" name=" + name + " ")
	}
}

func (c *stateCase) changeClientSettings() {
	c.reconnectWithRules()
	for _, step := range [][2]string{{"ON", "flags=T"}, {"OFF", "flags=N"}} {
		c.expect("CLIENT NO-TOUCH "+step[0], "OK")
		c.expectInExecutingSession(step[1])
	}
	c.expect("CLIENT SETINFO lib-name a", "OK", "CLIENT SETINFO lib-ver 1", "OK", "CLIENT CAPA redirect", "OK", "CLIENT NO-TOUCH ON", "OK")
	c.send("CLIENT REPLY SKIP\r\nAUTH " + c.newToken(adminapi.CreateToken{}).Secret)
	c.expect("CLIENT INFO", "lib-name=a lib-ver=1", "CLIENT INFO", "capa=r", "CLIENT INFO", "flags=T")
}

// listen returns a subscriber, and the command that sends it the session's invalidations.
func (c *stateCase) listen() (listener cluster.Session, trackingOn string) {
	listener = c.open()
	trackingOn = "CLIENT TRACKING ON REDIRECT " + listener.Ask("CLIENT ID")
	listener.Ask("SUBSCRIBE __redis__:invalidate")
	return listener, trackingOn
}

// expectInvalidation writes the keys with the suffixes :ignored and suffix. Only the second may be invalidated by name.
func (c *stateCase) expectInvalidation(listener cluster.Session, suffix string) {
	c.t.Helper()
	c.open().Expect("SET "+c.key+":ignored 1", "OK", "SET "+c.key+suffix+" 1", "OK")
	for got := listener.Next(); !strings.Contains(got, c.key+suffix); got = listener.Next() {
		if strings.Contains(got, ":ignored") {
			c.t.Fatalf("got %q", got)
		}
	}
}

func (c *stateCase) changeTracking() {
	listener, on := c.listen()
	c.expect(on+" OPTIN", "OK", "GET <key>:ignored", "", "CLIENT CACHING YES", "OK")
	c.session.Ask("GET " + c.key + ":a")
	c.expectInvalidation(listener, ":a")
	c.expect("CLIENT TRACKING OFF", "OK", on+" OPTOUT NOLOOP", "OK", "GET <key>:ignored:own", "", "SET <key>:ignored:own 2", "OK", readScript+":b", "")
	c.expectInvalidation(listener, ":b")

	c.expect("GET <key>", "v", "AUTH "+c.newToken(adminapi.CreateToken{}).Secret, "OK")
	c.open().Expect("DEL "+c.key, "1")
	if got := listener.Next(); !strings.HasSuffix(got, c.key) && !strings.HasSuffix(got, "(nil)") {
		c.t.Fatalf("a key that was read before AUTH has changed, and the client got %q", got)
	}
	c.expect("GET <key>:c", "")
	c.expectInvalidation(listener, ":c")
}

func (c *stateCase) changeBroadcast() {
	listener, on := c.listen()
	c.expect(on+" BCAST PREFIX <key>:a", "OK", "AUTH "+c.newToken(adminapi.CreateToken{}).Secret, "OK")
	c.expectInvalidation(listener, ":a")
	c.expect(on+" BCAST PREFIX <key>:b", "OK")
	c.expectInvalidation(listener, ":b")
	c.expect(on+" BCAST PREFIX <key>:ignored", "OK", "CLIENT TRACKING OFF", "OK", on, "OK")
	c.open().Expect("SET "+c.key+":ignored 1", "OK")
	c.expect("GET <key>:c", "")
	c.expectInvalidation(listener, ":c")
}
