package command_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// newCoinClock returns a clock that advances by a random step at each reading.
func newCoinClock() func() time.Time {
	began, passed := time.Now(), new(atomic.Int64)
	return func() time.Time { return began.Add(time.Duration(passed.Add(rand.Int64N(2e6)))) }
}

// newCoinBench returns a bench with such a clock. Its collections have the members 0 and 1, and so has database 1 as keys.
func newCoinBench(t *testing.T) *commandtest.Bench {
	clock := newCoinClock()
	b := commandtest.NewClocked(t, clock)
	b.Env.Clock = clock
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SADD set 0 1", ":2", "HSET hash 0 v 1 v", ":2", "ZADD zset 0 0 1 1", ":2",
		"SET ttl v EX 99999", "+OK", "HEXPIRE hash 99999 FIELDS 1 0", "*1", "SELECT 1", "+OK", "MSET 0 v 1 v", "+OK")
	return b
}

// expectFairCoin runs 600 requests, and checks that about half of the replies have the word heads. The bound is six
// standard deviations. Semicolons separate a request's commands, and @ stands for its number. width is both the number of clients and the
// depth of their pipelines.
func expectFairCoin(t *testing.T, b *commandtest.Bench, request string, width int, onLoop bool) {
	t.Helper()
	const requests = 600
	var clients []*exectest.LoopClient
	for range width {
		clients = append(clients, newLoopClient(t, b, commandtest.AWriteSecret))
	}
	batcher, heads := b.Executor.NewBatcher(), 0
	for sent := 0; sent < requests; {
		for _, c := range clients {
			for range width {
				c.Pending = append(c.Pending, pipelineOf(strings.Split(strings.ReplaceAll(request, "@", fmt.Sprint(sent)), ";")...)...)
				sent++
			}
		}
		if onLoop {
			exectest.IterateWhileAdded(t, batcher, clients...)
		}
		for _, c := range clients {
			replies := c.FinishAlone(t, b)
			if strings.Contains("\n"+replies, "\n-") {
				t.Fatalf("got %.200q", replies)
			}
			heads += strings.Count(replies, "heads")
		}
	}
	expectHalf(t, heads, requests)
}

func expectHalf(t *testing.T, heads, requests int) {
	t.Helper()
	if math.Abs(float64(heads-requests/2)) > 3*math.Sqrt(float64(requests)) {
		t.Errorf("%d of %d requests had the costly outcome, want half", heads, requests)
	}
}

// TestDiscardedAttemptsKeepFrequencies: a script tosses a coin, and only one side gets its attempt discarded.
func TestDiscardedAttemptsKeepFrequencies(t *testing.T) {
	sizetest.MediumOrLong(t)
	inputs := []struct {
		name, toss string
		isClock    bool
	}{
		{"math.random", "n=math.random(2)", false},
		{"SRANDMEMBER", "n=redis.call('SRANDMEMBER','set')", false},
		{"SPOP", "n=redis.call('SPOP','set') redis.call('DEL','set') redis.call('SADD','set',0,1)", false},
		{"HRANDFIELD", "n=redis.call('HRANDFIELD','hash',-1)[1]", false},
		{"ZRANDMEMBER", "n=redis.call('ZRANDMEMBER','zset')", false},
		{"RANDOMKEY", "redis.call('SELECT',1) n=redis.call('RANDOMKEY')", false},
		{"TIME", "n=redis.call('TIME')[2]", true},
		{"math.randomseed", "math.randomseed(redis.call('TIME')[2]) n=math.random(2)", true},
		{"os.clock", "n=redis.sha1hex(os.clock()..ARGV[1]):find('^[0-7]') or 0", true},
		{"PTTL", "n=redis.call('PTTL','ttl')", true},
		{"HPTTL", "n=redis.call('HPTTL','hash','FIELDS',1,0)[1]", true},
		{"XADD", "n=redis.sha1hex(redis.call('XADD','stream','*','f','v')):find('^[0-7]') or 0", true},
	}
	const keys, long = " 5 set hash zset ttl stream @", "string.rep('x',1e5) for i=1,3e4 do end"
	causes := []struct {
		name, heads, request string
		width                int
		onLoop, keepsClock   bool
	}{
		{"budget", long, "EVAL %s" + keys, 1, true, true},
		{"budget in a shared batch", long, "EVAL %s" + keys, 2, true, true},
		{"budget of a new script", long, "EVAL %s--@" + keys, 1, true, true},
		{"budget of a transaction", long, "MULTI;INCR n;EVAL %s" + keys + ";EXEC", 1, true, true},
		{"budget of a function", long, "FCALL toss" + keys, 1, true, true},
		{"steps in a pipeline", "for i=1,1.1e5 do end", "EVAL %s" + keys + ";PING", 1, false, true},
		{"undeclared key", "redis.call('MGET',1,2,3,4,5,6,7,8,9)", "EVAL %s--@" + keys, 1, true, false},
		{"message", "redis.call('PUBLISH','c','m')", "EVAL %s--@" + keys, 1, false, false},
	}
	for _, input := range inputs {
		for _, cause := range causes {
			if input.isClock && !cause.keepsClock { // These causes arise once for each script, and the clock is then read again.
				continue
			}
			t.Run(input.name+"/"+cause.name, func(t *testing.T) {
				b := newCoinBench(t)
				exectest.SetRequestBudget(b, func() time.Duration { return 15*time.Microsecond + rand.N(15*time.Microsecond) })
				body := "local n " + input.toss + " if n%2==1 then " + cause.heads + " return 'heads' end"
				library := "#!lua name=l\nredis.register_function('toss', function(KEYS, ARGV) " + body + " end)"
				b.Do(t, b.Session(t, commandtest.AWriteSecret), "FUNCTION", "LOAD", library)
				expectFairCoin(t, b, strings.Replace(cause.request, "%s", strings.ReplaceAll(body, " ", "\t"), 1), cause.width, cause.onLoop)
			})
		}
	}
}

// TestPicksInTransactionsKeepFrequencies: the member that SPOP leaves decides the cost of the SORT after it.
func TestPicksInTransactionsKeepFrequencies(t *testing.T) {
	b := newPackingBench(t)
	exectest.SetRequestBudget(b, func() time.Duration { return 20 * time.Microsecond })
	b.Do(t, b.Session(t, commandtest.AWriteSecret), "MSET", "v0", "tails", "v1", "heads"+strings.Repeat("v", 8<<10))
	expectFairCoin(t, b, "MULTI;DEL s;SADD s 0 1;SPOP s;SORT s STORE l"+strings.Repeat(" GET v*", 12)+";LINDEX l 0;DEL l;EXEC", 1, true)
}

// TestEvictionKeepsFrequencies: only one outcome needs room in a full cache.
func TestEvictionKeepsFrequencies(t *testing.T) {
	b, _ := exectest.NewCache(t, "allkeys-lru", 2, 0)
	expectFairCoin(t, b, "EVAL if(math.random(2)==1)then\tredis.call('SET',KEYS[1],1)return'heads'end 1 k@", 1, true)
}

// TestScriptClockNeverRunsBackwards: other scripts commit between the attempts at an interrupted one.
func TestScriptClockNeverRunsBackwards(t *testing.T) {
	const script = `local t=redis.call('TIME') local now=t[1]*1e6+t[2] assert(now>=tonumber(redis.call('GETSET','last',now) or 0))
		if math.random(2)==1 then for i=1,3e4 do end return 'heads' end`
	b := newCoinBench(t)
	exectest.DrawSmallBudgets(t, b)
	expectFairCoin(t, b, "EVAL "+strings.ReplaceAll(script, " ", "\t")+" 1 last", 2, true)
}

// TestScriptsThatStayOnTheLoop: a script leaves the loop for later calls only if it is both costly and uses a volatile input.
func TestScriptsThatStayOnTheLoop(t *testing.T) {
	const costly = "for\ti=1,ARGV[1]\tdo\tend"
	for script, stays := range map[string]bool{
		"local\tt=redis.call('TIME')":                 true,
		"local\tt=redis.call('TIME')" + costly:        false,
		"local\tn=math.random()" + costly:             true,
		"redis.call('XADD','s','*','f','v')" + costly: true,
	} {
		b := commandtest.New(t)
		stayed := false
		for _, steps := range []string{"1", "1e6", "1"} {
			c := newLoopClient(t, b, commandtest.AWriteSecret, "EVAL "+script+" 1 s "+steps)
			exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
			stayed = len(c.Pending) == 0
			c.FinishAlone(t, b)
		}
		if stayed != stays {
			t.Errorf("%q stayed on the loop: %v", script, stayed)
		}
	}
}

// TestServingBlockedClientsKeepsFrequencies: the script is cheap, but one outcome serves clients whose commands use up the budget.
func TestServingBlockedClientsKeepsFrequencies(t *testing.T) {
	sizetest.MediumOrLong(t)
	const calls = 600
	b := newCoinBench(t)
	exectest.SetRequestBudget(b, func() time.Duration { return 20 * time.Microsecond })
	batcher := b.Executor.NewBatcher()
	writer := newLoopClient(t, b, commandtest.AWriteSecret)
	var waiters []*exectest.LoopClient
	for range 30 {
		waiters = append(waiters, newLoopClient(t, b, commandtest.AWriteSecret))
	}
	heads, blocked := 0, false
	for range calls {
		for i := 0; !blocked && i < len(waiters); i++ {
			waiters[i].Pending = pipelineOf("XREAD BLOCK 0 STREAMS s $")
			blockInLoop(t, batcher, waiters[i])
		}
		writer.Pending = pipelineOf("EVAL if(redis.call('TIME')[2]%2==1)then\tredis.call('XADD','s','*','f','v')return'heads'end 1 s")
		exectest.IterateWhileAdded(t, batcher, writer)
		blocked = !strings.Contains(writer.FinishAlone(t, b), "heads")
		if blocked {
			continue
		}
		heads++
		for _, w := range waiters {
			<-w.Woken
			exectest.Iterate(t, batcher, w)
			w.FinishAlone(t, b)
		}
	}
	expectHalf(t, heads, calls)
}
