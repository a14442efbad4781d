package command_test

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// observer collects everything that requests in namespace A show, apart from their replies.
type observer struct {
	bench    *commandtest.Bench
	listener *exectest.LoopClient
	log      strings.Builder
	seen     map[string][]string // By where it was seen.
}

// newObserver returns an observer of a new bench. Its listener sends the commands in listen, which semicolons separate.
func newObserver(t *testing.T, listen string) *observer {
	b := commandtest.NewFrozen(t)
	b.Env.Data.Limits = datatype.LimitsOf(2, 40)
	began, readings := time.Now(), new(atomic.Int64)
	b.Env.Clock = func() time.Time { // No line of redis.log exceeds its rate.
		return began.Add(time.Duration(readings.Add(1)) * 100 * time.Millisecond)
	}
	exectest.ChangeNamespace(t, b, func(ns *atollpb.Namespace) { ns.NotifyEvents = "AKEm" })
	exectest.Expect(t, b, everythingIsSlow(t, b), "CONFIG SET slowlog-max-len 1000", "+OK")
	o := &observer{bench: b, seen: map[string][]string{}}
	b.Executor.SetLog(slog.New(slog.NewTextHandler(&o.log, nil)))
	o.listener = newLoopClient(t, b, commandtest.AWriteSecret, strings.Split(listen, ";")...)
	o.listener.FinishAlone(t, b)
	return o
}

var (
	observedPushes  = regexp.MustCompile(`\[.*|(?m:^[^+].*)`) // Without MONITOR's timestamps.
	observedStrings = regexp.MustCompile(`\$\d+\r\n.*`)
	observedLog     = regexp.MustCompile(`text=.*`)
	observedDenials = regexp.MustCompile(`count\r\n:\d+`)
	observedCounts  = regexp.MustCompile(`cmdstat_\w+:calls=\d+|\w+_calls=\d+|errorstat_.*|db\d+:keys=\d+|keyspace_(hits|misses):\d+`)
)

// collect adds what has been shown since the last call. The order of different clients' requests is open, so it is sorted.
func (o *observer) collect(t *testing.T) {
	add := func(where string, parts *regexp.Regexp, text string) {
		found := parts.FindAllString(text, -1)
		slices.Sort(found)
		o.seen[where] = append(o.seen[where], found...)
	}
	o.listener.DrainPushesToReply()
	add("pushes", observedPushes, o.listener.Take())
	add("redis.log", observedLog, o.log.String())
	o.log.Reset()
	b, s := o.bench, o.bench.Session(t, commandtest.AWriteSecret)
	add("SLOWLOG", observedStrings, b.Do(t, s, "SLOWLOG", "GET", "-1"))
	add("ACL LOG", observedDenials, b.Do(t, s, "ACL", "LOG"))
	add("INFO", observedCounts, b.Do(t, s, "INFO", "everything"))
	exectest.Expect(t, b, s, "ACL LOG RESET", "+OK", "SLOWLOG RESET", "+OK")
}

func (o *observer) expectSameAs(t *testing.T, reference *observer) {
	t.Helper()
	for where, want := range reference.seen {
		got := o.seen[where]
		for len(got) > 0 && len(want) > 0 && got[0] == want[0] {
			got = got[1:]
			want = want[1:]
		}
		if len(got)+len(want) > 0 {
			t.Errorf("%s: got %.60q, want %.60q", where, got[:min(2, len(got))], want[:min(2, len(want))])
		}
	}
}

// TestInterruptionsLeaveNoTrace: replies and all that an observer sees are the same as without an event loop.
func TestInterruptionsLeaveNoTrace(t *testing.T) {
	sizetest.MediumOrLong(t)
	forms := []string{ // # stands for the session's number, ~ for a small random number
		"MULTI", "EXEC", "EXEC", "WATCH n#", "UNWATCH", "INCR n#", "GET none#", "HSET h# f~ v", "HLEN h#", "ZADD z# ~ m~", "ZPOPMIN z#", "ZRANGE z# 0 -1",
		"LPUSH l# ~", "LTRIM l# 0 3", "SORT l# BY w#* STORE s#", "PUBLISH c# ~", "PING", "INCR l#", "NOSUCH",
		"EVAL redis.call('PUBLISH','c#','~')return\tredis.call('INCR','n#') 0", "EVAL return\tredis.call('RPUSH',KEYS[1],~) 1 l#",
		"EVAL redis.log(2,redis.call('INCR','n#'))redis.call('HLEN','h#') 2 n# h#",
		"EVAL redis.pcall('GET')redis.call('INCR','n#') 1 n#",
	}
	seed := seedtest.Seed(t)
	observe := func(t *testing.T, listen string, onLoop bool) *observer {
		o := newObserver(t, listen)
		b := o.bench
		exectest.DrawSmallBudgets(t, b)
		clients := make([]*exectest.LoopClient, 6)
		for i := range clients {
			clients[i] = newLoopClient(t, b, commandtest.AWriteSecret)
		}
		rng := rand.New(rand.NewPCG(seed, 1))
		batcher := b.Executor.NewBatcher()
		for range 150 {
			for i, c := range clients {
				for range 1 + rng.IntN(4) {
					r := strings.NewReplacer("#", strconv.Itoa(i), "~", strconv.Itoa(rng.IntN(5)))
					c.Pending = append(c.Pending, pipelineOf(r.Replace(forms[rng.IntN(len(forms))]))...)
				}
			}
			if onLoop {
				exectest.IterateWhileAdded(t, batcher, clients...)
			}
			for _, c := range clients {
				o.seen["replies"] = append(o.seen["replies"], c.FinishAlone(t, b))
			}
			o.collect(t)
		}
		return o
	}
	for _, listen := range []string{"PSUBSCRIBE *", "MONITOR", "HELLO 3;CLIENT TRACKING ON BCAST"} {
		t.Run(listen, func(t *testing.T) { observe(t, listen, true).expectSameAs(t, observe(t, listen, false)) })
	}
}

// TestRestartsLeaveNoTrace compares the first call of a script, which is restarted, with a later call, which isn't.
func TestRestartsLeaveNoTrace(t *testing.T) {
	sizetest.MediumOrLong(t)
	bodies := map[string]string{
		"short":        "redis.log(2,'x')redis.call('SET','k',1)redis.pcall('GET')redis.pcall('ECHO',1)",
		"many lines":   "redis.log(2,'x')for\ti=1,900\tdo\tredis.call('SET','k',('v'):rep(200)..i)end",
		"many denials": "for\ti=1,300\tdo\tredis.pcall('ECHO',1)end",
		"INFO":         "redis.log(2,'x')redis.call('SET','k',1)redis.call('INFO','server')",
	}
	for name, body := range bodies {
		for _, cause := range []string{"redis.call('DBSIZE')redis.call('MGET',1,2,3,4,5,6)", "redis.call('PUBLISH','c','m')"} {
			for _, form := range []string{"%s", "SET k 2;%s;GET k", "MULTI;SET k 2;%s;EXEC"} {
				t.Run(name, func(t *testing.T) {
					o := newObserver(t, "MONITOR")
					b := o.bench
					exectest.SetRules(t, b, "-echo")
					c := newLoopClient(t, b, exectest.AppSecret)
					observe := func(onLoop bool) *observer {
						exectest.Expect(t, b, c.Session, "CONFIG RESETSTAT", "+OK")
						o.collect(t)
						o.seen = map[string][]string{}
						c.Take()
						c.Pending = pipelineOf(strings.Split(fmt.Sprintf(form, "EVAL "+body+"\t"+cause+" 1 k"), ";")...)
						if onLoop {
							exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
						}
						o.seen["replies"] = []string{c.FinishAlone(t, b)}
						o.collect(t)
						return &observer{seen: maps.Clone(o.seen)}
					}
					observe(true).expectSameAs(t, observe(false))
				})
			}
		}
	}
}

// TestMonitorShowsStoredPicks: the members that MONITOR shows are those that were stored, in the same order.
func TestMonitorShowsStoredPicks(t *testing.T) {
	const move = "EVAL redis.call('RPUSH','taken',redis.call('SPOP','set')) 2 set taken"
	b := newPackingBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "EVAL", "for i=1,2000 do redis.call('SADD','set','m'..i) end", "1", "set")
	monitor, _ := exectest.MonitorOf(t, b)
	exectest.DrawSmallBudgets(t, b)
	batcher := b.Executor.NewBatcher()
	one, other := newLoopClient(t, b, commandtest.AWriteSecret), newLoopClient(t, b, commandtest.AWriteSecret)
	for range 100 {
		b.Do(t, s, "SCRIPT", "FLUSH")
		one.Pending = pipelineOf(move, move, "SCARD set")
		other.Pending = pipelineOf(move, "SCARD set")
		exectest.IterateWhileAdded(t, batcher, one, other)
		other.FinishAlone(t, b)
		one.FinishAlone(t, b)
	}
	members := regexp.MustCompile(`m\d+`)
	shown := members.FindAllString(exectest.Pushed(monitor), -1)
	stored := members.FindAllString(b.Do(t, s, "LRANGE", "taken", "0", "-1"), -1)
	if !slices.Equal(shown, stored) || len(stored) != 300 {
		t.Errorf("MONITOR shows %d members, which differ from the %d stored ones", len(shown), len(stored))
	}
}

// TestMonitorOfInterruptedShards: a pipeline over several shards is shown once, in its order.
func TestMonitorOfInterruptedShards(t *testing.T) {
	b := commandtest.New(t)
	b.InstallShards(t, nil, 1, 1, 1, 1)
	c := newLoopClient(t, b, commandtest.AWriteSecret)
	_, shown := exectest.MonitorOf(t, b)
	exectest.DrawSmallBudgets(t, b)
	for range 100 {
		c.Pending = pipelineOf("INCR a", "GET b", "SET c 1", "DECR a", "STRLEN d", "DEL c")
		exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
		c.FinishAlone(t, b)
		if got := strings.ReplaceAll(strings.Join(shown(), ""), "0 client", ""); got != " INCR GET SET DECR STRLEN DEL" {
			t.Fatalf("MONITOR shows %q", got)
		}
	}
}

// TestBlockedCommandOfDiscardedBatch: such a command stays blocked, so its first attempt is the one that counts.
func TestBlockedCommandOfDiscardedBatch(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	blocked := newLoopClient(t, b, commandtest.AWriteSecret, "BLPOP l 0")
	long := newLoopClient(t, b, commandtest.AWriteSecret, "EVAL for\ti=1,1e6\tdo\tend 0")
	_, shown := exectest.MonitorOf(t, b)
	exectest.Iterate(t, b.Executor.NewBatcher(), blocked, long)
	exectest.Expect(t, b, s, "RPUSH l a", ":1")
	blocked.FinishAlone(t, b)
	if got := strings.Join(shown(), ","); got != "0 client BLPOP,0 client RPUSH" {
		t.Errorf("MONITOR shows %q", got)
	}
	if got := b.Do(t, s, "INFO", "commandstats"); !strings.Contains(got, "cmdstat_blpop:calls=1,") {
		t.Error("BLPOP is not counted once")
	}
}

// TestDiscardedAttemptIsNoAccess: a request doesn't find the accesses of its own discarded attempt.
func TestDiscardedAttemptIsNoAccess(t *testing.T) {
	replies := func(onLoop bool) string {
		b, s := exectest.NewCache(t, "allkeys-lfu", 100, 0)
		exectest.Expect(t, b, s, "SET k v", "+OK")
		c := newLoopClient(t, b, commandtest.AWriteSecret, "OBJECT FREQ k", "GET k", "EVAL for\ti=1,1e6\tdo\tend 0", "OBJECT FREQ k")
		if onLoop {
			exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
		} else {
			c.Pending[2] = pipelineOf("EVAL return 0")[0]
		}
		return c.FinishAlone(t, b)
	}
	if got, want := replies(true), replies(false); got != want {
		t.Errorf("with an interruption %q, without %q", got, want)
	}
}

// TestRestartedScriptIsChargedOnce: a restart uses up nothing of the rate limit.
func TestRestartedScriptIsChargedOnce(t *testing.T) {
	admitted := func(keys string) (n int) {
		b := commandtest.New(t)
		now := time.Now()
		b.Env.Clock = func() time.Time { return now }
		exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(20)})
		s := b.Session(t, commandtest.AWriteSecret)
		for i := range 20 {
			n += strings.Count(b.Do(t, s, "EVAL", fmt.Sprint("return redis.call('SET','k',", i, ")"), keys, "k"), "+OK")
		}
		return n
	}
	if got, want := admitted("0"), admitted("1"); got != want {
		t.Errorf("%d scripts were admitted with restarts, and %d without", got, want)
	}
}
