package sessions

import (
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
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// loadEndlessLibrary would stop the clock of a simulation.
const loadEndlessLibrary = `FUNCTION LOAD "#!lua name=endless\nwhile true do end"`

// beyondSilence is longer than a replica waits for an unresponsive primary.
const beyondSilence = 7 * time.Second

// TestSlowForwardedWrites checks that a replica waits for a forwarded write for as long as the primary is alive.
func TestSlowForwardedWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary, replica, token := cluster.StartPair(t)
		primary.RequireReplies(token, fmt.Sprintf("CLIENT PAUSE %d WRITE", beyondSilence.Milliseconds()), "OK")
		cluster.OpenSession(t, replica, token).Expect("MULTI", "OK", "INCRBY n 42", "QUEUED", "EXEC", "42")
	})
}

// TestSlowForwardedScripts does the same with scripts. The processes are real, because computing takes no simulated time.
func TestSlowForwardedScripts(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	_, replica, token := cluster.StartPair(t)
	cluster.OpenSession(t, replica, token).Expect(loadEndlessLibrary, "FUNCTION LOAD timeout")
	const script = `local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
		local over = now() + ARGV[1]
		while now() < over do for i = 1, 1e5 do end end
		return redis.call('INCR', KEYS[1])`
	if n, err := replica.Redis(token).Eval(t.Context(), script, []string{"n"}, beyondSilence.Seconds()).Int(); n != 1 || err != nil {
		t.Errorf("a long script: %d, %v", n, err)
	}
}

// TestForwardingToAPausedPrimary checks that, before any failover, a write that a paused primary may have executed
// fails with MAYBE, while a read waits for the primary. The processes are real, because an endless function would stop a simulation's clock.
func TestForwardingToAPausedPrimary(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	primary, replica, token := cluster.StartPair(t)
	ctx, c := t.Context(), replica.Redis(token)
	cluster.Must(t, primary.Redis(primary.AdminToken()).ConfigSet(ctx, "busy-reply-threshold", "600000").Err())
	cluster.Must(t, c.RPush(ctx, "list", 2, 1).Err())
	wrote, read := make(chan error, 1), make(chan *redis.StringSliceCmd, 1)
	cluster.Must(t, c.FunctionLoad(ctx, "#!lua name=l\nredis.register_function('spin', function() while true do end end)").Err())
	go func() { wrote <- c.FCall(ctx, "spin", []string{"list"}).Err() }()
	cluster.OpenSession(t, primary, token).Await("FUNCTION STATS", "spin")
	go func() { read <- c.Sort(ctx, "list", &redis.Sort{}) }()
	cluster.OpenSession(t, primary, token).Await("INFO clients", "blocked_clients:1")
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
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g, ctx := cluster.StartGroup(t, 3), t.Context()
		at := g.AwaitInSync()
		token := g.Meta.CreateReplicated("tenant")
		g.Update(adminapi.UpdateGroup{MinInSync: 3})
		primary, replica := g.Nodes[at], g.Nodes[(at+1)%3]
		target := (at + 2) % 3
		before, err := g.Meta.Admin().Group(ctx, 1)
		cluster.Must(t, err)

		var all sync.WaitGroup
		paused := make(chan struct{})
		for route, p := range map[string]*cluster.Process{"direct": primary, "forwarded": replica} {
			// These run in a cross-connection batch, in a batch of their own, and in a transaction.
			for name, write := range map[string]func(c *redis.Client, key string) error{
				"SET":    func(c *redis.Client, key string) error { return c.Set(ctx, key, 1, 0).Err() },
				"APPEND": func(c *redis.Client, key string) error { return c.Append(ctx, key, strings.Repeat("x", 200<<10)).Err() },
				"EXEC": func(c *redis.Client, key string) error {
					_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Incr(ctx, key).Err() })
					return err
				},
			} {
				c := p.Redis(token)
				cluster.Must(t, c.FlushAll(ctx).Err())
				for range 70 { // After this many commands an event loop serves the connection.
					cluster.Must(t, c.Ping(ctx).Err())
				}
				all.Go(func() {
					<-paused
					if err := write(c, route+name); err != nil {
						t.Errorf("%s %s: %v", route, name, err)
					}
				})
			}
		}
		blocked, pusher := cluster.OpenSession(t, replica, token), cluster.OpenSession(t, primary, token)
		blocked.SendInline("BLMOVE jobs taken LEFT LEFT 60\r\n")
		pusher.Await("INFO clients", "blocked_clients:1")
		g.Nodes[target].Signal(syscall.SIGSTOP)
		close(paused)
		pusher.SendInline("RPUSH jobs job\r\n")
		cluster.OpenSession(t, primary, token).Await("INFO keyspace", "keys=7,")
		if _, _, err := g.Meta.CLI("group", "set-primary", "1", g.IDs[target]); err == nil {
			t.Error("a paused node became the primary")
		}
		g.Nodes[target].Signal(syscall.SIGCONT)
		all.Wait()
		pusher.RequireNext("1")
		blocked.RequireNext("job")
		after, err := g.Meta.Admin().Group(ctx, 1)
		if err != nil || after.Primary != before.Primary || after.Epoch == before.Epoch {
			t.Errorf("the primary didn't go on in a new epoch: %+v, then %+v, %v", before, after, err)
		}
	})
}

// TestUnconfirmedForwardedWrites lets the primary's event loop replace the replies to forwarded writes, which a paused member hasn't
// acknowledged. The client must get each error once, and later replies must belong to their commands.
func TestUnconfirmedForwardedWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		for range 3 {
			g.Join("--loop-budget", "10ms") // A simulation's random budget would often keep the writes out of the event loops.
		}
		at := g.AwaitInSync()
		token := g.Meta.CreateReplicated("tenant")
		g.Update(adminapi.UpdateGroup{MinInSync: 3})
		g.AwaitInSync()
		direct := cluster.OpenSession(t, g.Nodes[at], token)
		forwarded, single := cluster.OpenSession(t, g.Nodes[(at+1)%3], token), cluster.OpenSession(t, g.Nodes[(at+1)%3], token)
		for range 70 { // After this many commands event loops serve the connections.
			direct.Expect("SET a 0", "OK")
			forwarded.Expect("SET b 0", "OK")
			single.Expect("SET c 0", "OK")
		}
		paused := g.Nodes[(at+2)%3]
		paused.Signal(syscall.SIGSTOP)
		direct.SendInline("INCR a\r\n")
		forwarded.SendInline("INCR b\r\nINCR b\r\n")
		single.SendInline("INCR c\r\n")
		maybe := direct.Next()
		if !strings.HasPrefix(maybe, "-MAYBE ") {
			t.Fatalf("the primary's own client got %q", maybe)
		}
		forwarded.RequireNext(maybe, maybe)
		single.RequireNext(maybe)
		paused.Signal(syscall.SIGCONT)
		direct.Await("SET a 0", "OK")
		forwarded.Expect("INCR b", "3")
		if n := cluster.InfoNumber(t, g.Nodes[at], g.Meta.AdminToken(), "write_streams_received"); n == 0 {
			t.Error("the replica has opened no write stream")
		}
	})
}

// TestLargeForwardedRepliesAreNotLost checks that a write is refused if the replica has no room for its reply, and that
// a pipeline of large replies needs room for only one.
func TestLargeForwardedRepliesAreNotLost(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary, replica, token := cluster.StartPair(t, "--output-max", "4MiB")
		ctx := t.Context()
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
	})
}

// TestLatencyExcludesBlocking checks that the histogram behind AtollSlowCommands doesn't count the time for which a
// command waits for other clients or for replicas.
func TestLatencyExcludesBlocking(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary, replica, token := cluster.StartPair(t)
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
	})
}

// TestForwardedCommandsNameTheirClient checks that MONITOR and SLOWLOG on the primary show a forwarded command's
// original client, and no command that the client hasn't sent.
func TestForwardedCommandsNameTheirClient(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary, replica, token := cluster.StartPair(t)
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
	})
}

// TestLargeValuesAreForwarded sends a large write through a replica, and reads a large reply back.
func TestLargeValuesAreForwarded(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		_, replica, token := cluster.StartPair(t)
		c, value := replica.Redis(token), strings.Repeat("v", sizetest.Pick(t, 6<<20, 60<<20))
		cluster.Must(t, c.Set(t.Context(), "k", value, 0).Err())
		if got, err := c.GetDel(t.Context(), "k").Result(); err != nil || got != value {
			t.Errorf("%d bytes came back, %v", len(got), err)
		}
	})
}
