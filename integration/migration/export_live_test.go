package migration

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const exportFollows = "all is copied"

// exportCase is a namespace, and a redis-server to export it to.
type exportCase struct {
	*testing.T
	server         *cluster.Process
	name, addr     string
	source, target *redis.Client
}

func newExportCase(t *testing.T, server *cluster.Process, name string, options ...string) *exportCase {
	c := &exportCase{T: t, server: server, name: name, source: server.Redis(server.CreateNamespace(name))}
	c.addr, c.target = startRedisSource(t, options...)
	mustDo(t, c.source, "SET a 1")
	return c
}

func (c *exportCase) export(flags ...string) *backgroundImport {
	return startExport(c.T, c.server, append([]string{c.name, "--to", "redis://" + c.addr}, flags...)...)
}

func (c *exportCase) follow(flags ...string) *backgroundImport {
	run := c.export(flags...)
	run.await(exportFollows)
	return run
}

func (c *exportCase) awaitValue(target redis.Cmdable, key, want string) {
	c.Helper()
	cluster.WaitFor(c.T, func() bool { return target.Get(c.Context(), key).Val() == want })
}

// setMany writes 300 keys with the options of SET.
func (c *exportCase) setMany(valueAndOptions string) {
	pipe := c.source.Pipeline()
	for i := range 300 {
		pipe.Do(c.Context(), cluster.RedisArgs(fmt.Sprintf("SET key%d %s", i, valueAndOptions))...)
	}
	_, err := pipe.Exec(c.Context())
	cluster.Must(c.T, err)
}

func TestExportLive(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	server := cluster.StartServer(t)
	for name, run := range map[string]func(*exportCase){
		"occupied": (*exportCase).occupied, "omissions": (*exportCase).omissions, "full": (*exportCase).full, "evicting": (*exportCase).evicting,
		"refusing": (*exportCase).refusing, "import": (*exportCase).importLoop, "overtaken": (*exportCase).overtaken, "differing": (*exportCase).differing,
		"interruptions": (*exportCase).interruptions, "killed": (*exportCase).killedAtEachWrite, "cluster": (*exportCase).redisCluster,
		"kvrocks": (*exportCase).kvrocksNamespace, "sources": (*exportCase).otherSources, "restarted": (*exportCase).restartedDuringFinish,
		"unreadable": (*exportCase).unreadable, "displaced": (*exportCase).displaced,
	} {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "occupied", "omissions", "interruptions")
			t.Parallel()
			run(newExportCase(t, server, name, "--databases", "2", "--proto-max-bulk-len", "1mb"))
		})
	}
}

func (c *exportCase) occupied() {
	mustDo(c.T, c.target, "SET theirs 1", "MOVE theirs 1")
	cluster.Must(c.T, c.target.FunctionLoad(c.Context(), exportedLibrary).Err())
	c.export("--dry-run").expect(1, "already has keys")
	c.export("--dry-run", "--replace").expect(0, "delete the target's other keys")
	c.export("--finish").expect(1, "already has keys", "--replace")
	cluster.AnswersWith(c.T, c.target, "0", "DBSIZE")
	run := c.follow("--replace")
	run.interrupt()
	run.expect(0, "1 keys were deleted", "not finished")
	c.server.CreateNamespace("stranger")
	startExport(c.T, c.server, "stranger", "--to", "redis://"+c.addr).expect(1, "another namespace")
	c.export("--dry-run").expect(0, "would resume")
	c.export("--finish").expect(0, "0 values were written", "Nothing is missing")
	cluster.AnswersWith(c.T, c.target, "[a]", "KEYS", "*")
	cluster.AnswersWith(c.T, c.target, "[]", "FUNCTION", "LIST")
	cluster.AnswersWith(c.T, c.source, "NSREADONLY", "SET", "a", "2")
	if strings.Contains(c.target.Info(c.Context(), "commandstats").Val(), "flush") {
		c.Error("the target was flushed")
	}
}

func (c *exportCase) omissions() {
	mustDo(c.T, c.source, "MSET stays 1 goes 1", "MOVE stays 5", "MOVE goes 6")
	const line = `Left out: key in database 5, which the target lacks: 1 ("stays")`
	c.export("--dry-run").expect(5, line, `"goes"`)
	c.export("--finish").expect(1, "--leave-out")
	run := c.follow("--leave-out")
	run.interrupt()
	run.expect(5, line)
	c.follow("--leave-out").kill()
	c.export("--verify").expect(5, "can't hold 2 keys")
	mustDo(c.T, c.source, "SWAPDB 6 1")
	c.export("--finish").expect(5, line, `!"goes"`)
	c.export("--finish").expect(5, line, "finished already")
}

func (c *exportCase) full() {
	c.setMany(strings.Repeat("x", 30_000))
	mustDo(c.T, c.target, "CONFIG SET maxmemory 5mb")
	c.export("--finish", "--leave-out").expect(1, "is full")
	mustDo(c.T, c.source, "SET a 2")
	mustDo(c.T, c.target, "CONFIG SET maxmemory 0")
	c.export("--finish", "--verify").expect(0, "301 keys are compared, 0 differ")
}

func (c *exportCase) evicting() {
	c.setMany(strings.Repeat("x", 30_000) + " EX 100000")
	mustDo(c.T, c.target, "CONFIG SET maxmemory 5mb maxmemory-policy volatile-lru")
	c.follow().kill()
	c.export("--finish").expect(5, "evicts keys when it is full", "Left out: key that the target has evicted")
}

func (c *exportCase) refusing() {
	replica, _ := startRedisSource(c.T, append([]string{"--replicaof"}, strings.Split(c.addr, ":")...)...)
	startExport(c.T, c.server, c.name, "--to", "redis://"+replica).expect(1, "is a replica")
	mustDo(c.T, c.target, "CONFIG SET min-replicas-to-write 99")
	c.export().expect(1, "min-replicas-to-write")
	mustDo(c.T, c.target, "CONFIG SET min-replicas-to-write 0", "ACL SETUSER default -restore")
	mustDo(c.T, c.source, "RPUSH long "+strings.Repeat("x", 2<<20))
	run := c.follow()
	mustDo(c.T, c.source, "SET a 2")
	c.awaitValue(c.target, "a", "2")
	run.interrupt()
	run.expect(5, `"long"`, "proto-max-bulk-len")
	c.export("--finish").expect(1, `"long"`, "proto-max-bulk-len", "--leave-out")
	mustDo(c.T, c.source, "SET a 3")
	mustDo(c.T, c.target, "CONFIG SET proto-max-bulk-len 512mb")
	c.export("--finish", "--verify").expect(0, "2 keys are compared, 0 differ")
}

func (c *exportCase) importLoop() {
	mustDo(c.T, c.target, "SET a imported")
	startImport(c.T, c.server, "redis://"+c.addr, "--into", c.name, "--replace")
	c.awaitValue(c.source, "a", "imported")
	c.export("--replace").expect(1, "an import holds")
	cluster.AnswersWith(c.T, c.target, "[a]", "KEYS", "*")
}

// startHeld starts an export, and returns once a write of it is held back on its way to the target.
func (c *exportCase) startHeld(flag string) (run *backgroundImport, release func()) {
	var holding atomic.Bool
	released := make(chan struct{})
	release = sync.OnceFunc(func() { close(released) })
	relay := relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
		if strings.Contains(string(cmd.Raw), "stale") {
			holding.Store(true)
			<-released
		}
		return true
	})
	c.Cleanup(release)
	mustDo(c.T, c.source, "SET a stale")
	run = startExport(c.T, c.server, c.name, "--to", "redis://"+relay, flag)
	cluster.WaitFor(c.T, holding.Load)
	return run, release
}

func (c *exportCase) restartedDuringFinish() {
	finishing, release := c.startHeld("--finish")
	c.export().expect(1, "is finishing")
	release()
	finishing.expect(0, "Nothing is missing")
}

// unreadable uses a token that may not run DUMP, nor read one type in any other way.
func (c *exportCase) unreadable() {
	const token = "the-secret-without-dump"
	c.server.MustCLI("token", "create", c.name, "--secret", token, "--rules", "~* +@all -dump -lrange")
	mustDo(c.T, c.source, "RPUSH list a", "XADD stream 1-1 f v", "XGROUP CREATE stream group 0")
	c.follow("--token", token, "--leave-out").kill()
	c.export("--finish", "--verify").expect(5, " 0 differ", "unreadable key", `: 1 ("list")`)
}

// overtaken delays a write of a following run until another run has finished, and the application has moved.
func (c *exportCase) overtaken() {
	older, release := c.startHeld("--replace")
	c.export("--finish").expect(0, "Nothing is missing")
	mustDo(c.T, c.target, "SET a newer")
	release()
	older.expect(0, "has taken over")
	c.export("--finish").expect(1, "newer writes")
	c.export("--replace", "--finish").expect(1, "newer writes")
	c.export("--replace").expect(1, "as after a finished export")
	cluster.AnswersWith(c.T, c.target, "newer", "GET", "a")
	cluster.AnswersWith(c.T, c.target, "[a]", "KEYS", "*")
}

// displaced gives the target to another namespace's export, which can't close the first export's connections.
func (c *exportCase) displaced() {
	mustDo(c.T, c.target, "ACL SETUSER default -client")
	run := c.follow()
	c.server.CreateNamespace("newcomer")
	startExport(c.T, c.server, "newcomer", "--to", "redis://"+c.addr, "--replace")
	run.expect(1, "another namespace")
}

func (c *exportCase) differing() {
	mustDo(c.T, c.source, "MSET b 1 c 1")
	c.follow().kill()
	c.export("--verify").expect(0, " 0 differ", "functions and search indexes are not compared")
	mustDo(c.T, c.target, "SET a 2", "DEL b", "EXPIRE c 100000", "SET d 1")
	c.export("--finish", "--verify").expect(1, "4 differ", "different value", "is missing", "different expiry", "namespace doesn't", "accepts writes again")
	mustDo(c.T, c.source, "SET e 1")
	c.export("--finish", "--verify").expect(0, " 0 differ")
}

// interruptions takes from a following export its temporary token, and then the target's data.
func (c *exportCase) interruptions() {
	run := c.follow()
	tokens, err := c.server.Admin().Tokens(c.Context(), c.name)
	cluster.Must(c.T, err)
	for _, token := range tokens {
		if token.Label == "atoll export" {
			c.server.MustCLI("token", "revoke", c.name, fmt.Sprint(token.ID))
		}
	}
	run.await("the source is not available")
	mustDo(c.T, c.source, "SET a 2")
	c.awaitValue(c.target, "a", "2")
	mustDo(c.T, c.target, "FLUSHALL")
	c.awaitValue(c.target, "a", "2")
}

// killedAtEachWrite kills --finish before its first write to the target, then before its second, and so on, and repeats it each time.
func (c *exportCase) killedAtEachWrite() {
	sizetest.LongOnly(c.T)
	mustDo(c.T, c.source, "SET lacking 1", "MOVE lacking 5", "SETRANGE large 4200000 x")
	mustDo(c.T, c.target, "CONFIG SET proto-max-bulk-len 512mb")
	cluster.Must(c.T, c.source.FunctionLoad(c.Context(), exportedLibrary).Err())
	for step, completed := int64(1), false; !completed; step++ {
		mustDo(c.T, c.target, "FLUSHALL", "FUNCTION FLUSH")
		c.server.MustCLI("ns", "read-only", c.name, "off")
		var writes atomic.Int64
		relay := relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
			name := string(cmd.Args[0])
			if slices.Contains([]string{"SET", "DEL", "HSET", "RESTORE", "RENAME", "FUNCTION"}, name) {
				writes.Add(1)
			}
			return writes.Load() < step
		})
		run := startExport(c.T, c.server, c.name, "--to", "redis://"+relay, "--finish", "--leave-out")
		cluster.WaitFor(c.T, func() bool { return run.ended() || writes.Load() >= step })
		run.kill()
		completed = writes.Load() < step
		if size := c.target.StrLen(c.Context(), "large").Val(); size != 0 && size != 4200001 {
			c.Errorf("step %d has left %d bytes of the large value", step, size)
		}
		c.export("--finish", "--leave-out").expect(5, `: 1 ("lacking")`)
		cluster.AnswersWith(c.T, c.target, "2", "DBSIZE")
		cluster.AnswersWith(c.T, c.target, "4200001", "STRLEN", "large")
		cluster.AnswersWith(c.T, c.target, "hi", "FCALL", "hello", "0")
	}
}

// otherSources exports namespaces that don't have the usual 16 databases in one shard.
func (c *exportCase) otherSources() {
	for _, n := range []adminapi.CreateNamespace{{Name: "selectless", IgnoreSelect: true}, {Name: "sharded", Shards: 4}} {
		c.name = n.Name
		c.source = c.server.Redis(c.server.CreateNamespaceWith(n))
		c.setMany(n.Name)
		mustDo(c.T, c.target, "SET key1 old", "MOVE key1 1")
		c.export("--dry-run", "--replace").expect(0, "has 300 keys")
		c.export("--finish", "--verify", "--replace").expect(0, "300 keys are compared, 0 differ", "1 keys were deleted")
	}
}

// kvrocksNamespace exports into a server that ignores SELECT, and refuses some values.
func (c *exportCase) kvrocksNamespace() {
	kvrocks := kvrockstest.StartReal(c.T, kvrockstest.Options{Password: "admin", Config: map[string]string{"namespace.one": "token"}})
	c.addr = ":token@" + kvrocks.Addr()
	var old [][]string
	for i := range 2500 {
		old = append(old, []string{"SET", fmt.Sprint("old", i), "v"})
	}
	kvrocks.Do("token", old...)
	mustDo(c.T, c.source, "MOVE a 1", "SET a zero", "XGROUP CREATE refused 1st $ MKSTREAM")
	older := c.follow("--replace", "--leave-out")
	c.export("--finish", "--verify", "--leave-out").expect(5, " 0 differ", `database 1, which the target lacks: 1 ("a")`, "stream refused with")
	older.expect(0, "has taken over", "2500 keys were deleted")
	if got := fmt.Sprintf("%s %s", kvrocks.DoLines("token", "KEYS *"), kvrocks.DoLines("token", "GET a")); got != "[a] zero" {
		c.Errorf("the keys and the value of a are %.200s", got)
	}
}

// redisCluster follows through a failover that loses writes, and through the migration of a slot.
func (c *exportCase) redisCluster() {
	sizetest.LongOnly(c.T)
	ctx, nodes := c.Context(), startRedisCluster(c.T)
	c.addr = nodes[0].Options().Addr
	c.setMany("1")
	run := c.follow()
	cluster.WaitFor(c.T, func() bool { return nodes[3].DBSize(ctx).Val() == nodes[0].DBSize(ctx).Val() })
	mustDo(c.T, nodes[0], "ACL SETUSER default -psync -sync", "CLIENT KILL TYPE replica")
	c.setMany("2")
	mustDo(c.T, c.source, "SET b lost") // Slot 3300.
	c.awaitValue(nodes[0], "b", "lost")
	nodes[0].ShutdownNoSave(ctx)
	mustDo(c.T, nodes[3], "CLUSTER FAILOVER TAKEOVER")
	c.awaitValue(nodes[3], "b", "lost")

	from, to := nodes[2], nodes[1]
	owner := to.ClusterMyID(ctx).Val()
	mustDo(c.T, to, "CLUSTER SETSLOT 15495 IMPORTING "+from.ClusterMyID(ctx).Val())
	mustDo(c.T, from, "CLUSTER SETSLOT 15495 MIGRATING "+owner, "MIGRATE "+strings.Replace(to.Options().Addr, ":", " ", 1)+" a 0 60000")
	mustDo(c.T, c.source, "SET a moved")
	run.await("are migrating")
	for _, n := range nodes[1:] {
		mustDo(c.T, n, "CLUSTER SETSLOT 15495 NODE "+owner)
	}
	c.awaitValue(to, "a", "moved")
	c.addr = to.Options().Addr
	c.export("--finish", "--verify").expect(0, "302 keys are compared, 0 differ")
	run.expect(0, "has taken over")
	for _, n := range nodes[1:] {
		cluster.AnswersWith(c.T, n, "[]", "KEYS", "__atoll*")
	}
}

func TestExportFinishesWhileANodeIsDown(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	server := cluster.StartServer(t)
	c := newExportCase(t, server, "acme")
	server.AddGroup(t, 1, nil).Nodes[0].Kill()
	_, stderr, err := server.CLI("export", "acme", "--to", "redis://"+c.addr, "--finish", "--resp-addr", server.RESPAddr)
	_, repeat, named := strings.Cut(stderr, "safe to repeat: atoll ")
	if cluster.ExitCode(err) != 4 || !named {
		t.Fatalf("%v: %s", err, stderr)
	}
	c.awaitValue(c.target, "a", "1")
	if _, stderr, err := server.CLI(strings.Fields(repeat)...); cluster.ExitCode(err) != 4 {
		t.Errorf("%s must report the node again: %v, %s", repeat, err, stderr)
	}
}
