package migration

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// shardedDestination is a namespace with four shards in two groups. The keys b, c, d and a are in one shard each, in that order.
type shardedDestination struct {
	t           *testing.T
	groups      []*cluster.Group
	name, token string
}

func newShardedDestination(t *testing.T, groups []*cluster.Group, name string, clusterMode bool) *shardedDestination {
	return &shardedDestination{t, groups, name, groups[0].Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: name, Shards: 4, ClusterMode: clusterMode})}
}

func (d *shardedDestination) entry() *cluster.Process { return d.groups[0].Nodes[0] }

func (d *shardedDestination) importFrom(source string, options ...string) *backgroundImport {
	return startImport(d.t, d.groups[0].Meta, append(options, source, "--into", d.name, "--resp-addr", d.entry().RESPAddr)...)
}

// askEach sends a command to every shard, and returns the replies.
func (d *shardedDestination) askEach(args ...any) (replies []any) {
	for _, key := range []string{"b", "c", "d", "a"} {
		replies = append(replies, d.ask(key, args...))
	}
	return replies
}

// ask sends a command on a connection that is pinned to the shard of a key, and returns the reply or the error.
func (d *shardedDestination) ask(key string, args ...any) any {
	c := cluster.NewRedis(&redis.Options{Addr: d.entry().RESPAddr, Password: d.token, MaxRetries: -1, PoolSize: 1, ReadTimeout: cluster.ReadyWait})
	defer c.Close()
	shards, err := c.Do(d.t.Context(), "NAMESPACE", "SHARDS").Slice()
	cluster.Must(d.t, err)
	cluster.Must(d.t, c.Do(d.t.Context(), "NAMESPACE", "PIN", shards[hashslot.Of([]byte(key))*4/hashslot.Count].([]any)[0]).Err())
	reply, err := c.Do(d.t.Context(), args...).Result()
	if err != nil {
		return err
	}
	return reply
}

// await waits until a running import has brought a value.
func (d *shardedDestination) await(run *backgroundImport, key, value string) {
	d.t.Helper()
	cluster.WaitFor(d.t, func() bool { return d.ask(key, "GET", key) == value || run.ended() })
	if run.ended() {
		d.t.Fatal("the import has ended")
	}
}

func (d *shardedDestination) expect(got any, want string) {
	d.t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		d.t.Errorf("got %v, want %s", got, want)
	}
}

func (d *shardedDestination) export() (file string) {
	file = filepath.Join(d.t.TempDir(), "dump.rdb")
	d.groups[0].Meta.CommandSucceeds("export", d.name, "--rdb", file, "--resp-addr", d.entry().RESPAddr)
	return file
}

const importedLibrary = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"

// startRedisCluster starts three primaries, which have the keys b, c and a, and then a replica of the first.
func startRedisCluster(t *testing.T) (nodes []*redis.Client) {
	var meetings []string
	for i := range 4 {
		_, bus, _ := net.SplitHostPort(porttest.Addr(t))
		addr, node := startRedisSource(t, "--cluster-enabled", "yes", "--cluster-port", bus, "--dir", t.TempDir(), "--cluster-node-timeout", "120000",
			"--repl-backlog-size", "64mb", "--notify-keyspace-events", "EA")
		nodes = append(nodes, node)
		mustDo(t, nodes[i], fmt.Sprint("CLUSTER SET-CONFIG-EPOCH ", 4-i))
		if i < 3 {
			mustDo(t, nodes[i], "CLUSTER ADDSLOTSRANGE "+[]string{"0 4999", "5000 8999 16000 16000", "9000 15999 16001 16383"}[i])
		}
		mustDo(t, nodes[i], meetings...)
		meetings = append(meetings, "CLUSTER MEET "+strings.Replace(addr, ":", " ", 1)+" "+bus)
	}
	for _, n := range nodes {
		cluster.WaitFor(t, func() bool { return strings.Contains(n.ClusterInfo(t.Context()).Val(), "cluster_state:ok") })
	}
	mustDo(t, nodes[3], "CLUSTER REPLICATE "+nodes[0].ClusterMyID(t.Context()).Val())
	return nodes
}

// A Redis Cluster under writes arrives in shards with other slots, although the importer, a node and a primary of the source die.
func TestImportClusterIntoShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	ctx, nodes, groups := t.Context(), startRedisCluster(t), cluster.StartGroups(t, 1, 1)
	url := func(i int) string { return "redis://" + nodes[i].Options().Addr }
	d, rounds := newShardedDestination(t, groups, "acme", true), 0
	write := func() {
		source := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[1].Options().Addr}, ReadTimeout: cluster.ReadyWait})
		defer source.Close()
		p := source.Pipeline()
		for i := range 300 {
			p.RPush(ctx, fmt.Sprint("list", i), strings.Repeat("x", 1000))
		}
		for _, key := range []string{"a", "b", "c", "d"} {
			p.Incr(ctx, key)
		}
		_, err := p.Exec(ctx)
		cluster.Must(t, err)
		rounds++
	}
	write()
	cluster.Must(t, nodes[1].FunctionLoad(ctx, importedLibrary).Err())
	run := d.importFrom(url(0))
	cluster.WaitFor(t, func() bool {
		if rounds < 20 {
			write()
		}
		return run.ended() || strings.Count(run.output(), "all data is copied") == 3
	})
	d.expect(d.ask("a", "SET", "a", 0), "NSREADONLY")

	groups[1].Nodes[0].Kill() // The shards of the other group get ahead.
	write()
	write()
	run.kill()
	groups[1].Nodes[0].Restart()
	run = d.importFrom(url(0))
	d.await(run, "b", fmt.Sprint(rounds))

	cluster.Must(t, nodes[0].ConfigSet(ctx, "shutdown-timeout", "60").Err()) // It then waits for its replicas.
	cluster.WaitFor(t, func() bool { return strings.Contains(nodes[3].Info(ctx).Val(), "master_link_status:up") })
	_ = nodes[0].ShutdownNoSave(ctx) // The connection closes without a reply.
	mustDo(t, nodes[3], "CLUSTER FAILOVER TAKEOVER")
	cluster.WaitFor(t, func() bool {
		return nodes[3].Exists(ctx, "b").Val() == 1 && strings.HasSuffix(fmt.Sprint(nodes[1].Get(ctx, "b").Err()), nodes[3].Options().Addr)
	})
	write()
	d.await(run, "b", fmt.Sprint(rounds))
	if run.kill(); strings.Contains(run.output(), "all data is copied") {
		t.Errorf("the import has not resumed:\n%s", run.output())
	}
	write()
	d.importFrom(url(1), "--finish", "--verify").expect(0, "\n0 keys and", "304 keys are compared, 0 differ", "Nothing is missing")
	for _, key := range []string{"a", "b", "c", "d"} {
		d.expect(d.ask(key, "INCR", key), fmt.Sprint(rounds+1))
	}
	for _, libraries := range d.askEach("FUNCTION", "LIST") {
		d.expect(libraries, "lib")
	}

	run = d.importFrom(url(1), "--replace")
	d.await(run, "c", fmt.Sprint(rounds))
	mustDo(t, nodes[1], "FLUSHALL")
	run.expect(1, "FLUSHALL affects more than one")
	groups[0].Meta.CommandSucceeds("ns", "end-import", "acme", "--resp-addr", d.entry().RESPAddr)
	d.expect(d.askEach("IMPORT", "STATE"), "[[] [] [] []]")

	mustDo(t, nodes[2], "CLUSTER SETSLOT 15495 MIGRATING "+nodes[1].ClusterMyID(ctx).Val())
	d.importFrom(url(1), "--scan", "--replace", "--finish").expect(1, "slots are migrating")
}

// A single server's commands are divided, or stop the import. Its data then goes through an export into Redis and into other shards.
func TestImportServerIntoShardsAndExport(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	addr, source := startRedisSource(t)
	groups := cluster.StartGroups(t, 1, 1)
	d := newShardedDestination(t, groups, "acme", false)
	mustDo(t, source, "MSET a old b old {a}gone 1 {b}gone 1")
	cluster.Must(t, source.FunctionLoad(t.Context(), importedLibrary).Err())

	d.expect(d.ask("a", "SET", "a", "own"), "OK")
	d.importFrom(addr).expect(1, "already has keys")
	d.expect(d.askEach("IMPORT", "STATE"), "[[] [] [] []]")
	run := d.importFrom(addr, "--replace")
	d.await(run, "a", "old")
	groups[0].Meta.CommandFails("import", "ns", "reshard", "acme", "--shards", "5", "--yes")
	ns, err := groups[0].Meta.Admin().Namespace(t.Context(), "acme")
	cluster.Must(t, err)
	for _, s := range []adminapi.Shard{ns.Shards[0], ns.Shards[3]} {
		groups[0].Meta.MustCLI("ns", "move", "acme", "--shard", fmt.Sprint(s.ID), "--to", fmt.Sprint(3-s.Group))
	}
	mustDo(t, source, "APPEND a er")
	d.await(run, "a", "older")
	mustDo(t, source, "RENAME a b")
	run.expect(1, `RENAME has keys of several shards, "a" and "b"`)
	run = d.importFrom(addr, "--replace")
	run.await("all data is copied")
	mustDo(t, source, "RPUSH {a}list b", "SORT {a}list BY nosort GET {*}gone STORE {a}sorted")
	run.expect(1, "SORT")
	run = d.importFrom(addr, "--replace")
	run.await("all data is copied")
	mustDo(t, source, "FLUSHALL", "MSET a 1 b 2 c 3 d 4", "SWAPDB 0 5", "MSET a 5 b 6 c 7 d 8", "DEL c d", "RENAME b f", "MOVE f 2", "HSET {a}hash f v", "EXPIRE a 9999")
	run.kill()
	d.importFrom(addr, "--finish", "--verify").expect(0, "\n0 keys and", "7 keys are compared, 0 differ")
	d.entry().Answers(d.token, "SYNC", "ERR the namespace has several shards")
	d.entry().Answers(d.token, "IMPORT STATE", "ERR the namespace has several shards")

	loaded, _ := cluster.StartRedis(t, "redis-server", "--dir", filepath.Dir(d.export()))
	d.importFrom(loaded, "--verify").expect(0, "7 keys are compared, 0 differ")
	d.expect(d.ask("a", "HPEXPIREAT", "{a}hash", 1<<45, "FIELDS", 1, "f"), "[1]")
	file, other := d.export(), newShardedDestination(t, groups, "other", true)
	d.expect(cluster.ReadText(file), "REDIS0012")
	other.importFrom(file).expect(0, "7 values were written")
	d.expect(other.ask("a", "HPEXPIRETIME", "{a}hash", "FIELDS", 1, "f"), fmt.Sprint(1<<45))
	d.expect(other.ask("d", "SET", "d", "extra"), "OK")
	other.importFrom(addr, "--verify").expect(1, `"d" in database 0: other has it`)

	_, refusal, _ := groups[0].Meta.CLI("ns", "unflush", "acme") // --replace has flushed each shard separately.
	d.expect(refusal, "were not flushed")
	// The connection breaks when the export asks for its second shard.
	broken := relayCommands(t, d.entry().RESPAddr, func(cmd redcon.Command) bool { return !bytes.Contains(cmd.Raw, []byte("rdb-filter-only")) })
	_, _, err = groups[0].Meta.CLI("export", "acme", "--rdb", file+".part", "--resp-addr", broken)
	if _, missing := os.Stat(file + ".part"); err == nil || missing == nil {
		t.Errorf("the export of only one shard ends with %v, and its file gives %v", err, missing)
	}
}

// A file's import resumes in each shard where that shard was.
func TestImportFileIntoShardsResumes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		d := newShardedDestination(t, cluster.StartGroups(t, 1), "acme", false)
		var log []byte
		for i := range 20000 {
			log = respclient.AppendCommand(log, "INCR", string("aaaabbbccd"[i%10]))
			if i == 15000 {
				log = respclient.AppendCommand(log, "SET", "{a}large", strings.Repeat("x", 2000))
			}
		}
		file := filepath.Join(t.TempDir(), "log.aof")
		cluster.Must(t, os.WriteFile(file, log, 0o600))
		d.groups[0].Meta.MustCLI("ns", "update", "acme", "--limit", "value_bytes=1024", "--wait", "60s")
		d.importFrom(file).expect(1, "LIMIT")
		d.groups[0].Meta.MustCLI("ns", "update", "acme", "--limit", "value_bytes=4096", "--wait", "60s")
		d.importFrom(file).expect(0, "goes on where it was")
		d.expect([]any{d.ask("a", "GET", "a"), d.ask("b", "GET", "b"), d.ask("c", "GET", "c"), d.ask("d", "GET", "d")}, "[8000 6000 4000 2000]")
	})
}

// The logs of a Kvrocks cluster's primaries are followed, and so is that of a single Kvrocks, across an interruption.
func TestImportKvrocksIntoShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	nodes, groups := kvrockstest.StartCluster(t, 3), cluster.StartGroups(t, 1, 1)
	d, url := newShardedDestination(t, groups, "acme", true), "redis://"+nodes[1].Addr()
	nodes[0].DoLines("", "SET b 1", "HSET {b}hash f old", "SET {b}gone 1")
	nodes[1].DoLines("", "SET c 1")
	nodes[2].DoLines("", "SET a 1", "SET d 1")
	var gate sync.Mutex // The import can't finish without polling the last primary, which it reaches through the gate.
	kvrockstest.SetTopology(nodes, 2, nodes[0].Addr(), nodes[1].Addr(), gatePolls(t, nodes[2].Addr(), &gate))
	gate.Lock()
	run := d.importFrom(url, "--scan", "--finish", "--verify")
	func() {
		defer gate.Unlock()
		run.await("all is copied")
		nodes[0].DoLines("", "HSET {b}hash f new", "DEL {b}gone")
		nodes[1].DoLines("", "FLUSHDB")
	}()
	run.expect(0, "4 keys are compared, 0 differ", "!read twice")
	d.expect(d.askEach("DBSIZE"), "[2 0 1 1]")
	d.expect(d.ask("b", "HGET", "{b}hash", "f"), "new")

	single := kvrockstest.Start(t, kvrockstest.Options{Password: "admin"})
	single.DoLines("admin", "NAMESPACE ADD shop secret")
	single.DoLines("secret", "SET a 1", "SET b 1", "SET c 1")
	d, args := newShardedDestination(t, groups, "shop", false), []string{"kvrocks://:admin@" + single.Addr(), "--resp-addr", d.entry().RESPAddr}
	startImport(t, groups[0].Meta, args...).killOnceCopied()
	single.DoLines("secret", "DEL a", "SET d 1")
	startImport(t, groups[0].Meta, append(args, "--finish", "--verify")...).expect(0, "1 values were written", "3 keys are compared, 0 differ")
	d.expect(d.askEach("DBSIZE"), "[1 1 1 0]")
}

// A pinned connection refuses the keys of other shards. The comparison must not conclude that it lacks PEXPIRETIME, because
// times that are derived from PTTL are off by the time that the replies take.
func TestVerifyKvrocksExpiriesInShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	k := kvrockstest.Start(t, kvrockstest.Options{})
	var lines []string
	for i := range 3000 {
		lines = append(lines, fmt.Sprintf("SET %d v", i), fmt.Sprintf("PEXPIREAT %d 33177117420000", i))
	}
	k.DoLines("", lines...)
	d := newShardedDestination(t, cluster.StartGroups(t, 1, 1), "acme", false)
	d.importFrom("redis://"+k.Addr(), "--scan", "--finish", "--verify").expect(0, "3000 keys are compared, 0 differ")
}

// Data goes from a redis-server into group 2, out into a file, and into group 1, each time through a node of the other
// group. A namespace in cluster mode is imported and exported at its primary.
func TestImportAndExportThroughOtherGroup(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t)
	mustDo(t, source, "SET a 1", "RPUSH list x y", "HSET hash f v")
	groups := cluster.StartGroups(t, 1, 1)
	meta, first, second := groups[0].Meta, groups[0].Nodes[0], groups[1].Nodes[0]
	far, near := groups[1].CreateNamespace("far"), groups[0].CreateNamespace("near")
	sharded := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Group: 2, ClusterMode: true})
	file := filepath.Join(t.TempDir(), "far.rdb")

	meta.CommandSucceeds("import", "redis://"+addr, "--into", "far", "--finish", "--resp-addr", first.RESPAddr)
	meta.CommandSucceeds("export", "far", "--rdb", file, "--resp-addr", first.RESPAddr)
	meta.CommandSucceeds("import", file, "--into", "near", "--resp-addr", second.RESPAddr)
	meta.CommandSucceeds("import", "redis://"+addr, "--into", "sharded", "--finish", "--resp-addr", second.RESPAddr)
	meta.CommandSucceeds("export", "sharded", "--rdb", file+".sharded", "--resp-addr", second.RESPAddr)
	for token, owner := range map[string]*cluster.Process{far: second, near: first, sharded: second} {
		owner.RequireReplies(token, "DBSIZE", "3")
		owner.RequireReplies(token, "LRANGE list 0 -1", "[x y]")
	}
}
