package sessions

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// routedNamespace has four shards in two groups of one node each.
type routedNamespace struct {
	t           *testing.T
	meta        *cluster.Process
	name, token string
	home, other *cluster.Group
	farShard    adminapi.Shard    // A shard in the other group.
	tags        *strings.Replacer // Gives {near} and {beside} slots in the home group's two shards, and {far} one in farShard.
}

func newRoutedNamespace(t *testing.T, groups []*cluster.Group, name string) *routedNamespace {
	n := &routedNamespace{t: t, meta: groups[0].Meta, name: name}
	out, err := n.meta.Admin().CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: name, Shards: 4, Token: &adminapi.CreateToken{}},
		adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(t, err)
	shards := out.Namespace.Shards
	n.farShard = shards[slices.IndexFunc(shards, func(s adminapi.Shard) bool { return s.Group != shards[0].Group })]
	n.token, n.home, n.other = out.Token.Secret, groups[shards[0].Group-1], groups[n.farShard.Group-1]
	tagIn := func(s adminapi.Shard) string {
		for i := 0; ; i++ {
			if tag := fmt.Sprintf("{%d}", i); (hashslot.Range{First: s.FirstSlot, Last: s.LastSlot}).Contains(hashslot.Of([]byte(tag))) {
				return tag
			}
		}
	}
	beside := shards[1+slices.IndexFunc(shards[1:], func(s adminapi.Shard) bool { return s.Group == shards[0].Group })]
	n.tags = strings.NewReplacer("{beside}", tagIn(beside), "{near}", tagIn(shards[0]), "{far}", tagIn(n.farShard))
	return n
}

func (n *routedNamespace) open() cluster.Session {
	return cluster.OpenSession(n.t, n.home.Nodes[0], n.token)
}

// pipeline takes pairs of a command and its reply, and sends all commands at once. An error need only begin with the given text.
func (n *routedNamespace) pipeline(s cluster.Session, pairs ...string) {
	n.t.Helper()
	var text strings.Builder
	for pair := range slices.Chunk(pairs, 2) {
		text.WriteString(n.tags.Replace(pair[0]) + "\r\n")
	}
	s.SendInline(text.String())
	for pair := range slices.Chunk(pairs, 2) {
		if got, want := s.Next(), n.tags.Replace(pair[1]); got != want && !(strings.HasPrefix(want, "-") && strings.HasPrefix(got, want)) {
			n.t.Errorf("%s: got %.300q, want %q", pair[0], got, want)
		}
	}
}

// next checks the next reply or message.
func (n *routedNamespace) next(s cluster.Session, want string) {
	n.t.Helper()
	n.pipeline(s, "", want)
}

// awaitBlocked waits until the other group has this many blocked clients.
func (n *routedNamespace) awaitBlocked(count int) {
	cluster.OpenSession(n.t, n.other.Nodes[0], n.meta.AdminToken()).Await("INFO clients", fmt.Sprintf("blocked_clients:%d\r", count))
}

func (n *routedNamespace) cli(args ...string) {
	n.t.Helper()
	if _, stderr, err := n.meta.CLI(args...); err != nil {
		n.t.Fatalf("%v: %v: %s", args, err, stderr)
	}
}

// TestRouting uses sharded namespaces with plain clients.
func TestRouting(t *testing.T) {
	t.Parallel()
	simulation.Run(t, routeEverything)
}

func TestRoutingWithRealProcesses(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	routeEverything(t)
}

func routeEverything(t *testing.T) {
	groups := cluster.StartGroups(t, 1, 1)
	for name, test := range map[string]func(*routedNamespace){
		"commands": routeCommands, "transactions": routeTransactions, "scripts": routeScripts, "blocking": routeBlocking,
		"tracking": routeTracking, "large": routeLargePipelines, "limits": routeAtLimits, "move": routeAcrossMove, "api": routeAdminAPI,
		"api-limits": routeAdminAPIAtRateLimit, "subscribers": countHomeSubscribers, "patterns": listKeysOfOneSlot,
		"denials": mergeDenials, "slow-log": mergeSlowLogs, "statistics": resetStatisticsOfAllGroups,
	} {
		t.Run(name, func(t *testing.T) {
			if !cluster.Simulated() {
				cluster.LongOnlyExcept(t, "commands", "scripts", "blocking")
			}
			test(newRoutedNamespace(t, groups, name))
		})
	}
	for _, g := range groups { // No routed session outlives its client.
		cluster.OpenSession(t, g.Nodes[0], g.Meta.AdminToken()).Await("INFO clients", "connected_clients:1\r")
	}
}

// A page of keys counts as one command, although it asks more shards than the rate allows commands.
func routeAdminAPIAtRateLimit(n *routedNamespace) {
	n.open().Await(n.tags.Replace("MSET {near}a 1 {far}a 1"), "OK")
	n.cli("ns", "reshard", n.name, "--shards", "16")
	n.cli("ns", "update", n.name, "--limit", "commands_per_second=1", "--wait", "60s")
	tenant, err := cluster.NewAdminClient(n.meta.HTTPAddr, n.token) // An admin's reads are exempt.
	cluster.Must(n.t, err)
	defer tenant.Close()
	n.meta.RetryUntil("listing the keys", func(ctx context.Context) error {
		page, err := tenant.Keys(ctx, n.name, adminapi.KeyQuery{})
		if err == nil && len(page.Keys) != 2 {
			n.t.Errorf("got %+v", page)
		}
		return err
	})
	cluster.WaitFor(n.t, func() bool {
		_, err := tenant.Keys(n.t.Context(), n.name, adminapi.KeyQuery{})
		return err != nil && strings.Contains(err.Error(), "limit of commands per second")
	})
}

func routeCommands(n *routedNamespace) {
	s := cluster.OpenSession(n.t, n.other.Nodes[0], n.token)
	n.pipeline(s, "RANDOMKEY", "(nil)", "SET {far}a 1", "OK", "RANDOMKEY", "{far}a", "INCR {near}a", "1", "INCR {far}a", "2",
		"MSET {near}b 3 {far}b 4", "OK", "MSET {near}b 3 {far}b", "-ERR wrong number", "MGET {far}b {near}a x {far}a", "4 1 (nil) 2",
		"EXISTS {far}a {near}a {far}a x", "3", "DBSIZE", "4", "KEYS *b", "{near}b {far}b", "RENAME {near}a {far}c", "-CROSSSLOT",
		"SELECT 1", "OK", "GET {far}a", "(nil)", "SET {far}a 5", "OK", "WAIT 0 0", "0", "WAITAOF 1 0 0", "1 0", "SCAN 77", "-ERR invalid cursor")
	s.Expect("INFO", "db0:keys=4,", "INFO keyspace", "db1:keys=1,", "MEMORY STATS", "keys.count 5", "INFO stats", "keyspace_hits:6\r")
	n.pipeline(s, "FLUSHDB NOW", "-ERR syntax", "FLUSHDB", "OK", "DBSIZE", "0", "SELECT 0", "OK", "DEL {near}a {far}a x", "2", "FLUSHALL", "OK",
		"DBSIZE", "0", "CLIENT REPLY SKIP\r\nINCR {far}n\r\nINCR {far}n", "2")
}

func routeTransactions(n *routedNamespace) {
	s, other := n.open(), n.open()
	increment := func(want string) {
		n.t.Helper()
		n.pipeline(s, "MULTI", "OK", "INCR {far}n", "QUEUED", "ECHO here", "QUEUED", "EXEC", want)
	}
	n.pipeline(s, "WATCH {far}w", "OK", "WATCH {near}w", "-CROSSSLOT")
	increment("1 here")
	for _, step := range [][3]string{{"PING", "PONG", "(nil)"}, {"UNWATCH", "OK", "2 here"}} {
		n.pipeline(s, "WATCH {far}w", "OK")
		n.pipeline(other, "SET {far}w 1", "OK")
		n.pipeline(s, step[0], step[1])
		increment(step[2])
	}
	n.pipeline(s, "WATCH {far}w", "OK", "EXEC", "-ERR EXEC without MULTI", "MULTI", "OK", "INCR {far}n", "QUEUED", "INCR", "-ERR", "EXEC", "-EXECABORT")
	n.pipeline(s, "MULTI", "OK", "INCR {far}n", "QUEUED", "INCR {near}n", "QUEUED", "EXEC", "-CROSSSLOT",
		"MULTI", "OK", "SELECT 1", "QUEUED", "INCR {far}n", "QUEUED", "EXEC", "OK 1", "SELECT 0", "OK", "GET {far}n", "2")
}

func routeScripts(n *routedNamespace) {
	s := n.open()
	call := "EVALSHA " + s.Ask(`SCRIPT LOAD "return redis.call('INCR', KEYS[1])"`) + " 1 {far}n"
	n.pipeline(s, call, "1", call, "2", "MULTI", "OK", call, "QUEUED", "EXEC", "3", "SCRIPT FLUSH", "OK", call, "-NOSCRIPT",
		`EVAL "return redis.call('INCR', KEYS[1])" 1 {far}n`, "4", call, "5", "SCRIPT KILL", "-NOTBUSY",
		`FUNCTION LOAD "#!lua name=lib\nredis.register_function('f', function(k) return redis.call('INCR', k[1]) end)"`, "lib",
		"FCALL f 1 {far}n", "6", "FCALL f 1 {near}n", "1", "FUNCTION DELETE lib", "OK", "FCALL f 1 {far}n", "-ERR Function not found")
	// A script that fails at the home must not change the shards of the commands before it, also in an event loop.
	n.pipeline(s, "SCRIPT DEBUG YES", "OK")
	for range 100 {
		s.Ask("PING")
	}
	n.pipeline(s, "SET {near}a 1", "OK", "SET {beside}a 2", "OK", "EVAL_RO return 1 {far}n", "-ERR Atoll has no script debugger")
	n.pipeline(s, "MGET {near}a {beside}a", "1 2")
	if cluster.Simulated() {
		return // An endless script would stop the clock.
	}
	s.SendInline(n.tags.Replace("EVAL \"while true do end\" 1 {far}n\r\n"))
	n.open().Await("SCRIPT KILL", "OK")
	n.next(s, "-ERR")
}

func routeBlocking(n *routedNamespace) {
	s, other := n.open(), n.open()
	id := s.Ask("CLIENT ID")
	block := func() {
		s.SendInline(n.tags.Replace("BLPOP {far}q 0\r\n"))
		n.awaitBlocked(1)
		other.Await("INFO clients", "blocked_clients:1\r")
	}
	n.pipeline(s, "BLPOP {far}q 0.01", "(nil)")
	for _, step := range [][2]string{{"RPUSH {far}q job", "{far}q job"}, {"CLIENT UNBLOCK " + id, "(nil)"}, {"CLIENT UNBLOCK " + id + " ERROR", "-UNBLOCKED"}} {
		block()
		n.pipeline(other, step[0], "1")
		n.next(s, step[1])
	}
	block()
	s.Close()
	n.awaitBlocked(0)
	n.pipeline(other, "RPUSH {far}q job", "1", "LLEN {far}q", "1")
}

func routeTracking(n *routedNamespace) {
	reader, listener, writer := n.open(), n.open(), n.open()
	on := "CLIENT TRACKING ON REDIRECT " + listener.Ask("CLIENT ID")
	listener.Ask("SUBSCRIBE __redis__:invalidate")
	expect := func(key string) {
		n.t.Helper()
		n.pipeline(writer, "SET "+key+" 1", "OK")
		n.next(listener, "message __redis__:invalidate "+key)
	}
	n.pipeline(reader, on+" OPTIN", "OK", "CLIENT CACHING YES", "OK", "MGET {near}a {far}a", "(nil) (nil)", "GET {far}untracked", "(nil)")
	n.pipeline(writer, "SET {far}untracked 1", "OK")
	expect("{far}a")
	expect("{near}a")
	n.pipeline(reader, "CLIENT TRACKING OFF", "OK", on+" BCAST", "OK")
	expect("{near}b")
	expect("{far}b")
	// The first invalidation of a local key may overtake the value, so another follows.
	n.pipeline(reader, "MGET {far}b {near}b", "1 1")
	expect("{near}b")
	n.pipeline(reader, "MGET {far}b {near}b", "1 1", "PUBLISH __redis__:invalidate end", "1")
	n.next(listener, "message __redis__:invalidate {near}b")
}

// routeLargePipelines sends requests and gets replies that exceed the window of a stream.
func routeLargePipelines(n *routedNamespace) {
	ctx, c := n.t.Context(), n.home.Nodes[0].Redis(n.token)
	defer c.Close()
	value := func(i int) string { return strings.Repeat(fmt.Sprint(i%10), 1<<(i%20)) }
	pipe := c.Pipeline()
	var gets []*redis.SliceCmd
	for i := range 200 {
		pipe.Set(ctx, fmt.Sprint(i), value(i), 0)
		gets = append(gets, pipe.MGet(ctx, fmt.Sprint(i), fmt.Sprint(i/2)))
	}
	_, err := pipe.Exec(ctx)
	cluster.Must(n.t, err)
	for i, get := range gets {
		if v := get.Val(); v[0] != value(i) || v[1] != value(i/2) {
			n.t.Fatalf("MGET %d has returned other values", i)
		}
	}
}

func routeAtLimits(n *routedNamespace) {
	n.cli("ns", "update", n.name, "--limit", "keys=4")
	s := n.open()
	n.pipeline(s, "SET {far}a 1", "OK", "MSET {near}a 1 {far}b 1", "-MAYBE the command took effect in only some shards", "MSET {near}b 1 {far}b 1", "-LIMIT")
	n.cli("ns", "update", n.name, "--limit", "commands_per_second=100")
	n.pipeline(s, `EVAL "for i = 1, 6000 do redis.call('GET', KEYS[1]) end" 1 {far}a`, "(nil)")
	s.Ask(n.tags.Replace("GET {far}a")) // The script's cost arrives before this reply.
	n.pipeline(s, "GET {near}a", "-LIMIT commands")
}

// routeAdminAPI uses what the console's pages of keys and commands need.
func routeAdminAPI(n *routedNamespace) {
	const keys = 300
	t, ctx, admin, s := n.t, n.t.Context(), n.meta.Admin(), n.open()
	for i := range keys {
		n.pipeline(s, fmt.Sprintf("SET key:%d %s", i, strings.Repeat("x", 1+i)), "OK")
	}
	var listed, deleted uint64
	for after, more := "", true; more; more = after != "" {
		page, err := admin.Keys(ctx, n.name, adminapi.KeyQuery{After: after})
		cluster.Must(t, err)
		listed += uint64(len(page.Keys))
		after = page.Next
		if page.Databases[0].Keys != keys {
			t.Errorf("the databases are %v", page.Databases)
		}
	}
	largest, err := admin.LargestKeys(ctx, n.name, 0)
	cluster.Must(t, err)
	for after, more := "", true; more; more = after != "" {
		step, err := admin.DeleteKeysPage(ctx, n.name, adminapi.DeleteKeys{Prefix: "key:", After: after})
		cluster.Must(t, err)
		deleted, after = deleted+step.Count, step.Next
	}
	if listed != keys || deleted != keys || largest.Total != keys || largest.Keys[0].Name.Text != "key:299" {
		t.Errorf("%d keys were listed and %d deleted, and the largest are %+v", listed, deleted, largest)
	}
	_, err = admin.RunCommand(ctx, n.name, adminapi.RunCommand{Command: n.tags.Replace("MSET {near}a 1 {far}a 2")})
	cluster.Must(t, err)
	if value, err := admin.KeyValue(ctx, n.name, 0, n.tags.Replace("{far}a"), ""); err != nil || value.Text.Text != "2" {
		t.Errorf("the value is %+v: %v", value, err)
	}
	n.pipeline(s, "DBSIZE", "2")
}

// routeAcrossMove moves a shard while clients block on it, watch it, cache it and scan it.
func routeAcrossMove(n *routedNamespace) {
	s, blocked, watcher, cache := n.open(), n.open(), n.open(), n.open()
	n.pipeline(s, "MSET {far}a 1 {far}b 1 {far}c 1", "OK")
	page := []string{"0"}
	for len(page) == 1 {
		page = strings.Fields(s.Ask("SCAN " + page[0] + " COUNT 1"))
	}
	blocked.SendInline(n.tags.Replace("XREAD BLOCK 0 STREAMS {far}s $\r\n"))
	n.awaitBlocked(1)
	n.pipeline(watcher, "WATCH {far}a", "OK")
	cache.Ask("HELLO 3")
	n.pipeline(cache, "CLIENT TRACKING ON", "OK", "GET {far}a", "1")

	n.cli("ns", "move", n.name, "--shard", fmt.Sprint(n.farShard.ID), "--to", fmt.Sprint(n.home.ID))
	if got, want := s.Ask("SCAN "+page[0]), n.tags.Replace(" {far}b {far}c"); got[strings.Index(got, " "):] != want {
		n.t.Errorf("the scan continues with %q, want %q", got, want)
	}
	n.pipeline(s, "XADD {far}s 1-1 f v", "1-1")
	n.next(blocked, "{far}s 1-1 f v")
	n.pipeline(watcher, "MULTI", "OK", "INCR {far}a", "QUEUED", "EXEC", "(nil)", "INCR {far}a", "2")
	n.next(cache, "invalidate (nil)")
}

// TestRoutingWithGroupDown checks that the other shards serve, and that no command takes them for the whole namespace.
func TestRoutingWithGroupDown(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		n := newRoutedNamespace(t, cluster.StartGroups(t, 1, 1), "shop")
		s, other := n.open(), n.other.Nodes[0]
		s.Await(n.tags.Replace("MSET {near}a 1 {far}a 1"), "OK")

		other.Signal(syscall.SIGSTOP)
		s.SendInline(n.tags.Replace("GET {far}a\r\nINCR {far}a\r\nINCR {near}a\r\n"))
		n.open().Await(n.tags.Replace("GET {near}a"), "2")
		other.Kill()
		killed := time.Now()
		n.pipeline(s, "", "-TRYAGAIN", "", "-MAYBE", "", "2",
			"MSET {near}a 9 {far}a 9", "-TRYAGAIN", "INCR {near}a", "3", "MGET {near}a {far}a", "-TRYAGAIN", "DBSIZE", "-TRYAGAIN", "KEYS *", "-TRYAGAIN",
			"FLUSHALL", "-TRYAGAIN", "MEMORY STATS", "-ERR", "GET {near}a", "3")
		if took := time.Since(killed); took > 11*time.Second {
			t.Errorf("the refusals took %v, although only the first may wait, for ten seconds", took)
		}
		if info := s.Ask("INFO"); strings.Contains(info, "db0:") || strings.Contains(info, "namespace_keys") || !strings.Contains(info, "namespace_size_known:0") {
			t.Errorf("INFO: %s", info)
		}
		other.Restart()
		s.Await(n.tags.Replace("MGET {near}a {far}a"), "3 1")
	})
}
