package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// startPair starts a primary with a long lease, a replica and a namespace.
func startPair(t *testing.T) (primary, replica *cluster.Process, token string) {
	t.Helper()
	primary = cluster.StartServer(t)
	primary.UseLongLease()
	replica = primary.StartDataNode()
	replica.WaitReady()
	return primary, replica, primary.CreateNamespace("acme")
}

// awaitReply repeats a command until its reply contains a text.
func awaitReply(p *cluster.Process, token, text string, args ...any) {
	p.T.Helper()
	p.RetryUntil("showing "+text, func(ctx context.Context) error {
		reply, err := p.Do(ctx, token, args...)
		if err == nil && !strings.Contains(fmt.Sprint(reply), text) {
			err = fmt.Errorf("%v answers %q", args, reply)
		}
		return err
	})
}

// beyondSilence is longer than a replica waits for an unresponsive primary.
const beyondSilence = 7 * time.Second

// TestSlowForwardedWrites checks that a replica waits for a forwarded write for as long as the primary is alive.
func TestSlowForwardedWrites(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	primary, replica, token := startPair(t)
	paused, ctx := primary.CreateNamespace("paused"), t.Context()
	cluster.Must(t, primary.Redis(paused).Do(ctx, "CLIENT", "PAUSE", beyondSilence.Milliseconds(), "WRITE").Err())
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(func() {
		_, err := replica.Redis(paused).TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Incr(ctx, "n").Err() })
		if err != nil {
			t.Errorf("a transaction that waits at the primary: %v", err)
		}
	})
	const script = `local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
		local over = now() + ARGV[1]
		while now() < over do for i = 1, 1e5 do end end
		return redis.call('INCR', KEYS[1])`
	c := replica.Redis(token)
	if n, err := c.Eval(ctx, script, []string{"n"}, beyondSilence.Seconds()).Int(); n != 1 || err != nil {
		t.Errorf("a long script: %d, %v", n, err)
	}
	const size = 60 << 20
	cluster.Must(t, primary.Redis(token).SetRange(ctx, "large", size-1, "x").Err())
	if value, err := c.GetDel(ctx, "large").Bytes(); len(value) != size || err != nil {
		t.Errorf("GETDEL returned %d bytes: %v", len(value), err)
	}
}

// TestForwardingToAPausedPrimary checks that, before any failover, a write that a paused primary may have executed
// fails with MAYBE, while a read waits for the primary.
func TestForwardingToAPausedPrimary(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	primary, replica, token := startPair(t)
	ctx, c := t.Context(), replica.Redis(token)
	cluster.Must(t, primary.Redis(primary.AdminToken()).ConfigSet(ctx, "busy-reply-threshold", "600000").Err())
	cluster.Must(t, c.RPush(ctx, "list", 2, 1).Err())
	wrote, read := make(chan error, 1), make(chan *redis.StringSliceCmd, 1)
	cluster.Must(t, c.FunctionLoad(ctx, "#!lua name=l\nredis.register_function('spin', function() while true do end end)").Err())
	go func() { wrote <- c.FCall(ctx, "spin", []string{"list"}).Err() }()
	awaitReply(primary, token, "spin", "FUNCTION", "STATS")
	go func() { read <- c.Sort(ctx, "list", &redis.Sort{}) }()
	awaitReply(primary, token, "blocked_clients:1", "INFO", "clients")
	primary.Signal(syscall.SIGSTOP)
	if err := <-wrote; err == nil || !strings.HasPrefix(err.Error(), "MAYBE") {
		t.Errorf("the function: %v", err)
	}
	primary.Signal(syscall.SIGCONT)
	cluster.Must(t, primary.Redis(token).FunctionKill(ctx).Err())
	if r := <-read; r.Err() != nil || strings.Join(r.Val(), " ") != "1 2" {
		t.Errorf("the read: %v", r)
	}
}

// TestWritesSurviveANewEpoch lets a switchover fail while writes wait for a paused member. The primary continues in a
// new epoch, which commits them.
func TestWritesSurviveANewEpoch(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	g := cluster.StartGroup(t, 3)
	const token = "secret-of-the-replicated-namespace"
	g.Meta.RetryUntil("taking replicated writes", func(context.Context) error {
		_, _, err := g.Meta.CLI("ns", "create", "tenant", "--durability", "replicated", "--secret", token)
		return err
	})
	g.AwaitInSync()
	g.Meta.UpdateGroup(adminapi.UpdateGroup{MinInSync: 3})
	for way, err := range writeAcrossEpochs(g, token) {
		if err != nil {
			t.Errorf("%s: %v", way, err)
		}
	}
}

// writeAcrossEpochs begins a new epoch while writes wait, and returns the result of each kind of write.
func writeAcrossEpochs(g *cluster.Group, token string) (errs map[string]error) {
	t, ctx, at := g.T, g.T.Context(), g.AwaitInSync()
	primary, replica, target := g.Nodes[at], g.Nodes[(at+1)%3], (at+2)%3
	before, err := g.Meta.Admin().Group(ctx, 1)
	cluster.Must(t, err)
	writes := map[string]func() error{}
	addWrites(t, writes, "direct", primary, token)
	addWrites(t, writes, "forwarded", replica, token)
	var mu sync.Mutex
	var all sync.WaitGroup
	errs = map[string]error{}
	start := func(way string, write func() error) {
		all.Go(func() {
			err := write()
			mu.Lock()
			defer mu.Unlock()
			errs[way] = err
		})
	}
	start("forwarded BLMOVE", func() error {
		return replica.Redis(token).BLMove(ctx, "jobs", "taken", "LEFT", "LEFT", cluster.ReadyWait).Err()
	})
	awaitReply(primary, token, "blocked_clients:1", "INFO", "clients")
	c := primary.Redis(token)
	cluster.Must(t, c.Ping(ctx).Err())
	writes["RPUSH"] = func() error { return c.RPush(ctx, "jobs", 1).Err() }
	g.Nodes[target].Signal(syscall.SIGSTOP)
	for way, write := range writes {
		start(way, write)
	}
	awaitReply(primary, token, "keys="+strconv.Itoa(len(writes))+",", "INFO", "keyspace")
	if _, _, err := g.Meta.CLI("group", "promote", "1", g.IDs[target]); err == nil {
		t.Error("a paused node was promoted")
	}
	g.Nodes[target].Signal(syscall.SIGCONT)
	all.Wait()
	after, err := g.Meta.Admin().Group(ctx, 1)
	cluster.Must(t, err)
	if after.Primary != before.Primary || after.Epoch == before.Epoch {
		t.Errorf("the primary didn't go on in a new epoch: %+v, then %+v", before, after)
	}
	return errs
}

// addWrites empties the namespace, and adds three writes of one key each to writes: one that runs in a cross-connection batch, one that
// runs in its own batch, and one in a transaction.
func addWrites(t *testing.T, writes map[string]func() error, name string, p *cluster.Process, token string) {
	ctx := t.Context()
	for way, write := range map[string]func(c *redis.Client, key string) error{
		"SET":    func(c *redis.Client, key string) error { return c.Set(ctx, key, 1, 0).Err() },
		"APPEND": func(c *redis.Client, key string) error { return c.Append(ctx, key, strings.Repeat("x", 200<<10)).Err() },
		"EXEC": func(c *redis.Client, key string) error {
			_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Incr(ctx, key).Err() })
			return err
		},
	} {
		c, key := p.Redis(token), name+" "+way
		cluster.Must(t, c.FlushAll(ctx).Err())
		for range 70 { // After this many commands an event loop serves the connection.
			cluster.Must(t, c.Ping(ctx).Err())
		}
		writes[key] = func() error { return write(c, key) }
	}
}

// TestLargeForwardedRepliesAreNotLost checks that a write is refused if the replica has no room for its reply, and that
// a pipeline of large replies needs room for only one.
func TestLargeForwardedRepliesAreNotLost(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	primary := cluster.StartServer(t)
	primary.UseLongLease()
	replica := primary.StartDataNode("--output-max", "4MiB")
	replica.WaitReady()
	token, ctx := primary.CreateNamespace("acme"), t.Context()
	direct, c := primary.Redis(token), replica.Redis(token)
	cluster.Must(t, direct.SetRange(ctx, "large", 5<<20, "x").Err())
	_, errExec := c.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.GetDel(ctx, "large").Err() })
	for _, err := range []error{errExec, c.GetDel(ctx, "large").Err()} {
		if err == nil || !strings.Contains(err.Error(), "LIMIT reply") || direct.Exists(ctx, "large").Val() != 1 {
			t.Errorf("GETDEL of more than output-max: %v, and %v", err, direct.Exists(ctx, "large"))
		}
	}
	pipe := c.Pipeline()
	var values []*redis.StringCmd
	for i := range 8 {
		cluster.Must(t, direct.SetRange(ctx, strconv.Itoa(i), 1<<20+int64(i), "x").Err())
		values = append(values, pipe.GetDel(ctx, strconv.Itoa(i)))
	}
	_, _ = pipe.Exec(ctx) // each command has its own error
	for i, v := range values {
		if len(v.Val()) != 1<<20+i+1 {
			t.Errorf("GETDEL %d of the pipeline returned %d bytes: %v", i, len(v.Val()), v.Err())
		}
	}
}

// TestLatencyExcludesBlocking checks that the histogram behind AtollSlowCommands doesn't count the time for which a
// command waits for other clients or for replicas.
func TestLatencyExcludesBlocking(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	primary, replica, token := startPair(t)
	const wait = 3 * time.Second
	var all sync.WaitGroup
	for _, p := range []*cluster.Process{primary, replica} {
		for _, args := range [][]any{
			{"BRPOP", "jobs", wait.Seconds()}, {"BZPOPMIN", "due", wait.Seconds()}, {"XREAD", "BLOCK", wait.Milliseconds(), "STREAMS", "s", "$"},
			{"WAIT", 5, wait.Milliseconds()}, {"WAITAOF", 0, 5, wait.Milliseconds()},
		} {
			all.Go(func() {
				if _, err := p.Do(t.Context(), token, args...); err != nil && !errors.Is(err, redis.Nil) {
					t.Errorf("%v: %v", args, err)
				}
			})
		}
	}
	all.Wait()
	for _, p := range []*cluster.Process{primary, replica} {
		info, err := p.Redis(token).Info(t.Context(), "commandstats").Result()
		cluster.Must(t, err)
		for _, name := range []string{"brpop", "bzpopmin", "xread", "wait", "waitaof"} {
			_, rest, _ := strings.Cut(info, "cmdstat_"+name+":")
			var calls, micros int64
			if _, err := fmt.Sscanf(rest, "calls=%d,usec=%d", &calls, &micros); err != nil || calls != 1 || micros >= wait.Microseconds()*9/10 {
				t.Errorf("the %s node counts %d µs for %d calls of %s: %v", p.Kind, micros, calls, name, err)
			}
		}
	}
}

// TestForwardedCommandsNameTheirClient checks that MONITOR and SLOWLOG on the primary show a forwarded command's
// original client, and no command that the client hasn't sent.
func TestForwardedCommandsNameTheirClient(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	primary, replica, token := startPair(t)
	cluster.Must(t, primary.Redis(primary.AdminToken()).ConfigSet(t.Context(), "slowlog-log-slower-than", "0").Err())
	monitor, c := dialPushed(t, primary, token), dialPushed(t, replica, token)
	monitor.run("MONITOR")
	c.run("CLIENT SETNAME worker", "SELECT 3", "SET a 1", "MULTI", "SET b 1", "EXEC", "BLPOP c 0.01")
	addr := c.Conn.LocalAddr().String()
	for _, name := range []string{"SET", "MULTI", "SET", "EXEC", "BLPOP"} {
		if line := monitor.read(); !strings.Contains(line, "[3 "+addr+`] "`+name+`"`) {
			t.Fatalf("instead of %s from %s, MONITOR shows %s", name, addr, line)
		}
	}
	entries, err := primary.Redis(token).SlowLogGet(t.Context(), -1).Result()
	cluster.Must(t, err)
	named := 0
	for _, e := range entries {
		if e.Args[0] == "SET" && e.ClientAddr == addr && e.ClientName == "worker" {
			named++
		}
	}
	if named != 2 {
		t.Errorf("SLOWLOG names the client of %d of 2 writes: %+v", named, entries)
	}
}
