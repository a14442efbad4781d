package migration

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestExportToUnusualTargets has the targets that are shared, full, hosted or replaced.
func TestExportToUnusualTargets(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	server := cluster.StartServer(t)
	for name, run := range map[string]func(*exportCase){
		"mapped": (*exportCase).sideBySide, "surplus": (*exportCase).surplusDeleted, "shrunk": (*exportCase).valueShrunk,
		"unexportable": (*exportCase).unexportable, "patterns": (*exportCase).keyPatterns, "definitions": (*exportCase).repeatAddsDefinitions,
		"late-killed": func(c *exportCase) { c.lateBatch() }, "late-watched": func(c *exportCase) { c.lateBatch("-client") },
		"late-unfenced": func(c *exportCase) { c.lateBatch("-client", "-multi") }, "supervised": (*exportCase).supervisedWithoutClient,
		"late-room":  (*exportCase).finishedWhileMakingRoom,
		"first-room": (*exportCase).finishedWhileFirstRunMakesRoom, "demoted": (*exportCase).takenOverByAFollower,
		"outrun": (*exportCase).finishedByAnother, "signals": (*exportCase).signalsDuringFinish, "select": (*exportCase).selectDenied,
		"promoted": (*exportCase).replicaPromoted, "sentinel": (*exportCase).replacedBySentinel, "sharded": (*exportCase).shardedProxy,
		"hostnames": (*exportCase).announcedHostnames, "certificate": (*exportCase).clientCertificate, "hosted": (*exportCase).hostedRefusals,
	} {
		t.Run(name, func(t *testing.T) {
			cluster.LongOnlyExcept(t, "mapped", "unexportable", "late-watched")
			t.Parallel()
			run(newExportCase(t, server, name))
		})
	}
}

func (c *exportCase) sideBySide() {
	shop, blog, other := c.target, databaseClient(c.T, c.addr, "", 1), databaseClient(c.T, c.addr, "", 2)
	mustDo(c.T, shop, "MSET cart 1 old 1 version 1")
	mustDo(c.T, blog, "MSET post 1 old 1 version 1")
	mustDo(c.T, other, "SET theirs 1")
	cluster.Must(c.T, c.target.FunctionLoad(c.Context(), exportedLibrary).Err())
	newShop, newBlog := c.server.Redis(c.server.CreateNamespace("shop")), c.server.Redis(c.server.CreateNamespace("blog"))
	url, routes := "redis://"+c.addr, "--map=0=shop,1=blog"
	startImport(c.T, c.server, url, routes, "--finish").expect(0)
	mustDo(c.T, newShop, "DEL old version", "FUNCTION FLUSH")
	mustDo(c.T, newBlog, "DEL old")
	export := func(args ...string) *backgroundImport {
		return startExport(c.T, c.server, append(args, "--to", url)...)
	}
	for _, name := range []string{"blog", "shop"} {
		export(name, "--replace", "--finish").expect(1, "databases [0 1 2]", "--map")
	}
	mustDo(c.T, newShop, "MSET x 1 y 1", "MOVE x 1", "MOVE y 2")
	export("shop", "--replace", "--finish").expect(1, "databases [0 1 2]", "--map")
	for db := 1; db <= 2; db++ {
		mustDo(c.T, databaseClient(c.T, c.server.RESPAddr, newShop.Options().Password, db), "FLUSHDB")
	}
	export(routes, "--replace", "--dry-run").expect(0, "blog: The export deletes 1 of the 3 keys in database 1", "!database 2")
	export("blog", "--map=16=blog").expect(1, "database 16")
	first, second := export("shop", routes, "--replace"), export("blog", routes, "--replace")
	first.await(exportFollows)
	second.await(exportFollows)
	c.export("--replace").expect(1, "another export is unfinished")
	startImport(c.T, c.server, url, "--map=1=blog", "--replace").expect(1, "is still writing")
	mustDo(c.T, newBlog, "SET post 2", "DEL version")
	export(routes, "--finish", "--verify").expect(0, "Nothing is missing")
	first.expect(0, "has taken over")
	second.expect(0, "has taken over")
	cluster.AnswersWith(c.T, shop, "[cart]", "KEYS", "*")
	cluster.AnswersWith(c.T, blog, "[post]", "KEYS", "*")
	cluster.AnswersWith(c.T, blog, "2", "GET", "post")
	cluster.AnswersWith(c.T, other, "[theirs]", "KEYS", "*")
	cluster.AnswersWith(c.T, shop, "hi", "FCALL", "hello", "0")
}

// overfill leaves the target with more data than its limit allows.
func (c *exportCase) overfill() {
	c.follow().kill()
	mustDo(c.T, c.target, "CONFIG SET maxmemory 5mb")
	c.export("--finish").expect(1, "is full")
}

func (c *exportCase) surplusDeleted() {
	c.setMany(strings.Repeat("x", 30_000))
	c.overfill()
	for i := range 250 {
		mustDo(c.T, c.source, fmt.Sprint("DEL key", i))
	}
	c.export("--finish", "--verify").expect(0, "51 keys are compared, 0 differ")
}

func (c *exportCase) valueShrunk() {
	for i := range 300 {
		mustDo(c.T, c.source, fmt.Sprintf("HSET hash %d %s", i, strings.Repeat("x", 30_000)))
	}
	c.overfill()
	mustDo(c.T, c.source, "DEL hash", "HSET hash f v")
	c.export("--finish", "--verify").expect(0, "2 keys are compared, 0 differ")
}

func (c *exportCase) unexportable() {
	run := c.follow()
	mustDo(c.T, c.source, "JSON.SET document $ 1", "SET a 2")
	c.awaitValue(c.target, "a", "2")
	run.await("--finish will need --leave-out")
	cluster.WaitFor(c.T, func() bool { return c.target.Exists(c.Context(), "__atoll_export__:ledger").Val() == 1 })
	c.export("--finish").expect(1, `"document"`, "--leave-out", "!accepts writes again")
	mustDo(c.T, c.source, "DEL document", "SET a 3")
	c.awaitValue(c.target, "a", "3")
	c.export("--finish").expect(0, "Nothing is missing")
}

func (c *exportCase) keyPatterns() {
	mustDo(c.T, c.target, "ACL SETUSER exporter on >secret ~a +@all")
	c.addr = "exporter:secret@" + c.addr
	c.export("--dry-run").expect(1, "NOPERM")
	mustDo(c.T, c.target, "ACL SETUSER exporter ~__atoll_export__*")
	run := c.follow()
	mustDo(c.T, c.source, "SET forbidden 1", "SET a 2")
	c.awaitValue(c.target, "a", "2")
	cluster.WaitFor(c.T, func() bool { return c.target.Exists(c.Context(), "__atoll_export__:ledger").Val() == 1 })
	run.kill()
	c.export("--dry-run").expect(5, `"forbidden"`)
	c.export("--finish").expect(1, `"forbidden"`, "NOPERM", "!accepts writes again")
	mustDo(c.T, c.target, "ACL SETUSER exporter ~*")
	c.export("--finish", "--verify").expect(0, "2 keys are compared, 0 differ")
}

func (c *exportCase) repeatAddsDefinitions() {
	cluster.Must(c.T, c.source.FunctionLoad(c.Context(), exportedLibrary).Err())
	cluster.Must(c.T, c.target.FunctionLoad(c.Context(), libraryOf("former", 1)).Err())
	mustDo(c.T, c.target, "ACL SETUSER default -function|load")
	c.export("--replace", "--finish", "--leave-out").expect(5, `refuses FUNCTION LOAD: 1 ("greetings")`)
	mustDo(c.T, c.target, "ACL SETUSER default +function|load", "SET a newer")
	c.export("--replace", "--finish", "--dry-run").expect(1, "newer writes", "!were added")
	c.export("--replace", "--finish").expect(1, "1 missing definitions were added", "newer writes")
	cluster.AnswersWith(c.T, c.target, "hi", "FCALL", "hello", "0")
	cluster.AnswersWith(c.T, c.target, "1", "FCALL", "former", "0")
	cluster.AnswersWith(c.T, c.target, "newer", "GET", "a")
}

// delayingRelay forwards bytes to addr. When it first sees the word "stale", it breaks the client's connection and keeps the server's, as
// a network may. deliver then sends what it has held back, and waits until the server has run it.
func delayingRelay(t *testing.T, addr string) (relay string, holding *atomic.Bool, deliver func()) {
	l, err := cluster.Machine().Listen(t.Context(), "tcp", "127.0.0.1:0")
	cluster.Must(t, err)
	holding = new(atomic.Bool)
	released, delivered := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	var running sync.WaitGroup
	t.Cleanup(func() {
		release()
		_ = l.Close()
		running.Wait()
	})
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := cluster.Dial(t.Context(), "tcp", addr)
		if err != nil {
			return
		}
		defer server.Close()
		replied := make(chan struct{})
		running.Go(func() {
			defer close(replied)
			_, _ = io.Copy(client, server)
			_, _ = io.Copy(io.Discard, server)
			_ = client.Close()
		})
		for buffer := make([]byte, 1<<16); ; {
			n, err := client.Read(buffer)
			if err != nil {
				return
			}
			if bytes.Contains(buffer[:n], []byte("stale")) && holding.CompareAndSwap(false, true) {
				_ = client.Close()
				<-released
				_, _ = server.Write(append(buffer[:n], "QUIT\r\n"...))
				<-replied
				close(delivered)
				return
			}
			_, _ = server.Write(buffer[:n]) // After an error, the copy above ends too.
		}
	}
	running.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			running.Go(func() { forward(client) })
		}
	})
	return l.Addr().String(), holding, func() {
		release()
		<-delivered
	}
}

func (c *exportCase) lateBatch(denials ...string) {
	mustDo(c.T, c.target, "ACL SETUSER default +@all "+strings.Join(denials, " "))
	relay, holding, deliver := delayingRelay(c.T, c.addr)
	c.addr = relay
	run := c.follow()
	mustDo(c.T, c.source, "SET a stale")
	cluster.WaitFor(c.T, holding.Load)
	mustDo(c.T, c.source, "SET a newer")
	c.awaitValue(c.target, "a", "newer")
	mustDo(c.T, c.source, "SET b 1") // The checkpoint passes the change of a before the next one arrives.
	c.awaitValue(c.target, "b", "1")
	mustDo(c.T, c.source, "SET b 2")
	c.awaitValue(c.target, "b", "2")
	deliver()
	if len(denials) == 2 { // Nothing can fence the batch, but it is noticed.
		run.kill()
		c.export("--finish").expect(1, "different value")
	}
	c.export("--finish").expect(0, "Nothing is missing")
	cluster.AnswersWith(c.T, c.target, "newer", "GET", "a")
}

func (c *exportCase) supervisedWithoutClient() {
	mustDo(c.T, c.target, "ACL SETUSER default -client")
	c.restartedDuringFinish()
}

// finishedByAnother cuts a run off from the target after it has stopped the writes. It must not allow them again after another run has finished.
func (c *exportCase) finishedByAnother() {
	var cut atomic.Bool
	mustDo(c.T, c.target, "ACL SETUSER first on >secret ~* +@all")
	c.addr = relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
		if string(cmd.Args[0]) == "GETRANGE" && string(cmd.Args[1]) == "a" { // The comparison has begun.
			cut.Store(true)
			return false
		}
		return !cut.Load() || string(cmd.Args[0]) != "AUTH"
	})
	first := startExport(c.T, c.server, c.name, "--to", "redis://first:secret@"+c.addr, "--finish", "--verify")
	first.await("trying again")
	c.export("--finish").expect(0, "Nothing is missing")
	first.interrupt()
	first.expect(1, "stays read-only")
	cluster.AnswersWith(c.T, c.source, "NSREADONLY", "SET", "a", "2")
}

// signalsDuringFinish ends a run whose target hangs after the writes were stopped.
func (c *exportCase) signalsDuringFinish() {
	cases := [][]os.Signal{{syscall.SIGINT, syscall.SIGTERM}, {syscall.SIGHUP}}
	if signal.Ignored(syscall.SIGHUP) { // The export would inherit that.
		cases = cases[:1]
	}
	for _, signals := range cases {
		var comparing atomic.Bool
		relay := relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
			if comparing.Load() || string(cmd.Args[0]) == "GETRANGE" && string(cmd.Args[1]) == "a" {
				comparing.Store(true)
				<-c.Context().Done()
			}
			return true
		})
		run := startExport(c.T, c.server, c.name, "--to", "redis://"+relay, "--finish", "--verify")
		cluster.WaitFor(c.T, comparing.Load)
		cluster.AnswersWith(c.T, c.source, "NSREADONLY", "SET", "a", "2")
		for _, s := range signals {
			cluster.Must(c.T, run.cmd.Signal(s))
		}
		<-run.done
		mustDo(c.T, c.source, "SET a 2")
	}
}

// holdOnce returns a relay to the target that holds back the first command that matches.
func (c *exportCase) holdOnce(matches func(redcon.Command) bool) (relay string, held *atomic.Bool, release func()) {
	held = new(atomic.Bool)
	released := make(chan struct{})
	release = sync.OnceFunc(func() { close(released) })
	relay = relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
		if matches(cmd) && held.CompareAndSwap(false, true) {
			<-released
		}
		return true
	})
	c.Cleanup(release)
	return relay, held, release
}

// finishedWhileMakingRoom delays a run's search for outdated keys until the application has moved. No run can close its connection.
func (c *exportCase) finishedWhileMakingRoom() {
	mustDo(c.T, c.target, "ACL SETUSER default -client")
	c.setMany(strings.Repeat("x", 30_000))
	c.overfill()
	relay, held, release := c.holdOnce(func(cmd redcon.Command) bool { return string(cmd.Args[0]) == "SCAN" && string(cmd.Args[3]) != "1" })
	older := startExport(c.T, c.server, c.name, "--to", "redis://"+relay)
	cluster.WaitFor(c.T, held.Load)
	mustDo(c.T, c.target, "CONFIG SET maxmemory 0")
	c.export("--finish").expect(0, "Nothing is missing")
	mustDo(c.T, c.target, "SET order paid")
	release()
	older.expect(0, "has taken over")
	cluster.AnswersWith(c.T, c.target, "paid", "GET", "order")
}

// finishedWhileFirstRunMakesRoom is finishedWhileMakingRoom for a target that is too full for an owner key, and has none after the finish either.
func (c *exportCase) finishedWhileFirstRunMakesRoom() {
	mustDo(c.T, c.target, "SETRANGE surplus 9000000 x", "CONFIG SET maxmemory 5mb")
	var refused atomic.Bool
	relay, held, release := c.holdOnce(func(cmd redcon.Command) bool {
		if string(cmd.Args[0]) == "SET" && string(cmd.Args[1]) == "__atoll_export__:owner" {
			refused.Store(true)
		}
		return refused.Load() && string(cmd.Args[0]) == "SCAN"
	})
	older := startExport(c.T, c.server, c.name, "--to", "redis://"+relay, "--replace")
	cluster.WaitFor(c.T, held.Load)
	mustDo(c.T, c.target, "CONFIG SET maxmemory 0")
	c.export("--replace", "--finish").expect(0, "Nothing is missing")
	mustDo(c.T, c.target, "SET order paid")
	release()
	<-older.done
	cluster.AnswersWith(c.T, c.target, "paid", "GET", "order")
}

// takenOverByAFollower keeps a finishing run's heartbeat from the target, so that a supervised run takes it for dead.
func (c *exportCase) takenOverByAFollower() {
	var held *atomic.Bool
	var release func()
	c.addr = relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
		return len(cmd.Args) != 4 || string(cmd.Args[1]) != "__atoll_export__:heartbeat"
	})
	c.addr, held, release = c.holdOnce(func(cmd redcon.Command) bool { return string(cmd.Args[0]) == "GETRANGE" && string(cmd.Args[1]) == "a" })
	finishing := c.export("--finish", "--verify")
	cluster.WaitFor(c.T, held.Load)
	c.follow()
	release()
	finishing.expect(1, "has taken over", "accepts writes again")
	mustDo(c.T, c.source, "SET a 2")
	c.awaitValue(c.target, "a", "2")
}

func (c *exportCase) selectDenied() {
	mustDo(c.T, c.source, "MOVE a 3")
	mustDo(c.T, c.target, "ACL SETUSER default -select")
	c.export("--dry-run").expect(5, "key in database 3, because the target refuses SELECT")
	c.export("--map", "1="+c.name).expect(1, "NOPERM")
}

func (c *exportCase) startReplica() (addr string) {
	addr, replica := startRedisSource(c.T, append([]string{"--replicaof"}, strings.Split(c.addr, ":")...)...)
	cluster.WaitFor(c.T, func() bool { return strings.Contains(c.target.Info(c.Context(), "replication").Val(), "state=online") })
	cluster.WaitFor(c.T, func() bool { return strings.Contains(replica.Info(c.Context(), "replication").Val(), "link_status:up") })
	return addr
}

func (c *exportCase) replicaPromoted() {
	replica := c.startReplica()
	c.follow().kill()
	mustDo(c.T, redisAt(c.T, replica), "REPLICAOF NO ONE")
	cluster.WaitFor(c.T, func() bool {
		return strings.Contains(c.target.Info(c.Context(), "replication").Val(), "connected_slaves:0")
	})
	c.export("--finish", "--verify").expect(1, "may have replaced it")
	mustDo(c.T, c.source, "SET a last")
	c.addr = replica
	c.export("--finish", "--verify").expect(0, "Nothing is missing")
	cluster.AnswersWith(c.T, redisAt(c.T, replica), "last", "GET", "a")
}

// replacedBySentinel keeps the Sentinel from demoting the old primary, so that the export always meets it before that.
func (c *exportCase) replacedBySentinel() {
	replica := c.startReplica()
	mustDo(c.T, c.target, "ACL SETUSER default -slaveof -replicaof")
	addr := porttest.Addr(c.T)
	config := filepath.Join(c.TempDir(), "sentinel.conf")
	text := fmt.Sprintf("bind %s\nsentinel monitor main %s 1\n", strings.Replace(addr, ":", "\nport ", 1), strings.Replace(c.addr, ":", " ", 1))
	cluster.Must(c.T, os.WriteFile(config, []byte(text), 0o600))
	process := exec.CommandContext(c.Context(), "redis-server", config, "--sentinel")
	cluster.Must(c.T, process.Start())
	c.Cleanup(func() { _ = process.Wait() }) // The end of the test has killed it.
	sentinel := redisAt(c.T, addr)
	cluster.WaitFor(c.T, func() bool {
		return c.target.PubSubNumSub(c.Context(), "__sentinel__:hello").Val()["__sentinel__:hello"] == 1
	})
	c.export("--finish", "--dry-run").expect(0)
	cluster.WaitFor(c.T, func() bool { return sentinel.Do(c.Context(), "SENTINEL", "FAILOVER", "main").Err() == nil })
	cluster.WaitFor(c.T, func() bool {
		return strings.Contains(redisAt(c.T, replica).Info(c.Context(), "replication").Val(), "role:master")
	})
	c.export("--finish", "--verify", "--leave-out").expect(1, "announce", replica)
	mustDo(c.T, c.source, "SET a last")
	c.addr = replica
	c.export("--finish", "--verify").expect(0, "Nothing is missing")
}

// shardedProxy fails the test at each command that a proxy in front of shards would refuse.
func (c *exportCase) shardedProxy() {
	mustDo(c.T, c.source, "SETRANGE plain 4200000 x", "SETRANGE {tagged}key 4200000 x", "SETRANGE odd}{} 4200000 x", "HSET hash f v")
	var renames atomic.Int64
	c.addr = relayCommands(c.T, c.addr, func(cmd redcon.Command) bool {
		if name := string(cmd.Args[0]); name == "RENAME" || name == "DEL" {
			if hashslot.Of(cmd.Args[1]) != hashslot.Of(cmd.Args[len(cmd.Args)-1]) {
				c.Errorf("%q has keys of two slots", cmd.Args)
			}
			if name == "RENAME" && !bytes.Equal(cmd.Args[1], cmd.Args[2]) {
				renames.Add(1)
			}
		}
		return true
	})
	c.export("--finish", "--verify").expect(0, "5 keys are compared, 0 differ")
	if renames.Load() != 3 {
		c.Errorf("%d values were renamed, want 3", renames.Load())
	}
}

// announcedHostnames has a cluster of one node, whose announced IP address is one that it doesn't listen on.
func (c *exportCase) announcedHostnames() {
	_, bus, _ := net.SplitHostPort(porttest.Addr(c.T))
	c.addr, c.target = startRedisSource(c.T, "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-announce-ip", "127.0.0.2",
		"--cluster-announce-hostname", "localhost", "--cluster-preferred-endpoint-type", "hostname")
	mustDo(c.T, c.target, "CLUSTER ADDSLOTSRANGE 0 16383")
	cluster.WaitFor(c.T, func() bool { return strings.Contains(c.target.ClusterInfo(c.Context()).Val(), "cluster_state:ok") })
	c.export("--finish", "--verify").expect(0, "1 keys are compared, 0 differ")
}

func (c *exportCase) clientCertificate() {
	cert, key := cluster.SelfSigned(c.T, c.TempDir())
	addr := porttest.Addr(c.T)
	_, port, _ := net.SplitHostPort(addr)
	startRedisSource(c.T, "--tls-port", port, "--tls-cert-file", cert, "--tls-key-file", key, "--tls-ca-cert-file", cert)
	args := []string{c.name, "--to", "rediss://" + addr, "--target-ca", cert, "--finish"}
	startExport(c.T, c.server, args...).expect(1, "the target")
	startExport(c.T, c.server, append(args, "--target-cert", cert)...).expect(1, "--target-key")
	startExport(c.T, c.server, append(args, "--target-cert", cert, "--target-key", key)...).expect(0, "Nothing is missing")
	c.server.CreateNamespace("certified")
	startImport(c.T, c.server, "rediss://"+addr, "--into", "certified", "--finish", "--source-ca", cert, "--source-cert", cert, "--source-key", key).expect(0)
}

// hostedRefusals has a target with its own words for a command that it lacks.
func (c *exportCase) hostedRefusals() {
	mustDo(c.T, c.source, "HSET hash f v", "HEXPIRE hash 100000 FIELDS 1 f", "JSON.SET document $ 1")
	c.addr = relayWith(c.T, c.addr, func(redcon.Command) bool { return true }, func(client io.Writer, server io.Reader) (int64, error) {
		for replies := bufio.NewReader(server); ; {
			line, err := replies.ReadString('\n')
			if strings.HasPrefix(line, "-ERR unknown command") {
				line = "-ERR Command is not available: 'NAME'. See the documentation for details\r\n"
			}
			if err == nil {
				_, err = io.WriteString(client, line)
			}
			if err != nil {
				return 0, err
			}
		}
	})
	c.export("--dry-run").expect(5, "expiry times of a hash's fields", "JSON document, which the target can't load")
	c.export("--finish", "--verify", "--leave-out").expect(5, " 0 differ")
	cluster.AnswersWith(c.T, c.target, "v", "HGET", "hash", "f")
}
