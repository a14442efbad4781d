package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestEvictionKeepsClockFrequencies: the clock decides whether a script needs room, in a cache that other writes keep full.
func TestEvictionKeepsClockFrequencies(t *testing.T) {
	sizetest.MediumOrLong(t)
	const toss = "EVAL if(redis.call('TIME')[2]%2==1)then\tredis.call('SET',KEYS[1],1)redis.call('SET',KEYS[2],1)return'heads'end 2 a@ b@"
	for name, request := range map[string]string{"script": toss, "transaction": "MULTI;" + toss + ";EXEC"} {
		for _, onLoop := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", onLoop), func(t *testing.T) {
				b, s := exectest.NewCache(t, "allkeys-lru", 20, 0)
				b.Env.Clock = newCoinClock()
				expectFairCoin(t, b, request+";SET c@ 1;SET d@ 1", 1, onLoop)
				exectest.Expect(t, b, s, "DBSIZE", ":20")
			})
		}
	}
}

const stampKeys = "local\tt=redis.call('TIME')for\t_,k\tin\tipairs(KEYS)do\tredis.call('SET',k,t[1])end\treturn\t1"

// TestRateLimiterStaysOnTheLoopOfACache: a script that has found the cache full shares batches again as soon as there is room.
func TestRateLimiterStaysOnTheLoopOfACache(t *testing.T) {
	b, s := exectest.NewCache(t, "allkeys-lru", 20, 0)
	c := newLoopClient(t, b, commandtest.AWriteSecret)
	staysOnLoop := func(key int) bool {
		c.Pending = pipelineOf(fmt.Sprint("EVAL ", stampKeys, " 1 ", key))
		exectest.IterateWhileAdded(t, b.Executor.NewBatcher(), c)
		defer c.FinishAlone(t, b)
		return len(c.Pending) == 0
	}
	for key := range 30 {
		staysOnLoop(key)
	}
	exectest.Expect(t, b, s, "DEL 29", ":1")
	if !staysOnLoop(29) {
		t.Error("the script has left the loop")
	}
}

// TestRoomAheadOfAScript: a call that adds nothing succeeds without room, and evicts at most a tenth of the cache.
func TestRoomAheadOfAScript(t *testing.T) {
	for _, tc := range []struct{ policy, earlierKeys, want string }{
		{"allkeys-lru", "2 a b", ":18"},
		{"allkeys-lru", "3 a b c", ":20"},
		{"volatile-lru", "1 a", ":20"},
	} {
		b, s := exectest.NewCache(t, tc.policy, 20, 0)
		for key := range 20 {
			exectest.Expect(t, b, s, fmt.Sprint("SET ", key, " v"), "+OK")
		}
		b.Do(t, s, strings.Split("EVAL "+stampKeys+" "+tc.earlierKeys, " ")...)
		if got := b.Do(t, s, "EVAL", stampKeys, "0"); got != ":1\r\n" {
			t.Errorf("%v: got %q", tc, got)
		}
		exectest.Expect(t, b, s, "DBSIZE", tc.want)
	}
}
