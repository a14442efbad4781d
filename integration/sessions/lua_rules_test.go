package sessions

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestScriptsAsInRedis checks what scripts may call, and how the server reports them, on a primary and through a
// replica.
func TestScriptsAsInRedis(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary := cluster.StartServer(t)
		replica := primary.StartDataNode()
		replica.WaitReady()
		token := primary.CreateNamespace("acme")
		const call = "return redis.call(unpack(ARGV))"

		t.Run("blocking commands", func(t *testing.T) {
			for _, p := range []*cluster.Process{primary, replica} {
				c := p.Redis(token)
				cluster.AnswersWith(t, c, "redis: nil", "EVAL", call, 1, "l", "BLPOP", "l", 0)
				cluster.AnswersWith(t, c, "redis: nil", "EVAL", call, 1, "z", "BZPOPMIN", "z", 0)
				cluster.AnswersWith(t, c, "1", "RPUSH", "l", "a")
				cluster.AnswersWith(t, c, "[l a]", "EVAL", call, 1, "l", "BRPOP", "l", 0)
				cluster.AnswersWith(t, c, "number", "EVAL", "return type(redis.call('WAIT', 9, 0))", 0)
			}
		})
		t.Run("SORT", func(t *testing.T) {
			c := primary.Redis(token)
			cluster.AnswersWith(t, c, "4", "SADD", "s", "pear", "fig", "apple", "kiwi")
			cluster.AnswersWith(t, c, "[apple fig kiwi pear]", "EVAL", call, 1, "s", "SORT", "s", "BY", "nosort")
		})
		t.Run("COMMAND GETKEYS", func(t *testing.T) {
			cluster.AnswersWith(t, primary.Redis(token), "[]", "COMMAND", "GETKEYS", "EVAL", "return 1", 0)
		})
		t.Run("MONITOR and SLOWLOG", func(t *testing.T) {
			admin := primary.Redis(primary.AdminToken())
			cluster.AnswersWith(t, admin, "OK", "CONFIG", "SET", "slowlog-log-slower-than", 0)
			checkScriptIsShown(t, "tcp", primary.RESPAddr, token)
		})
		t.Run("CLIENT PAUSE WRITE", func(t *testing.T) {
			for _, p := range []*cluster.Process{primary, replica} {
				checkPauseHoldsScript(t, primary, p, token)
			}
		})
	})
}

// TestScriptExpectationsHoldForRedis checks the expectations about MONITOR and SLOWLOG against redis-server.
func TestScriptExpectationsHoldForRedis(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	socket := compare.RedisDial(t, "--slowlog-log-slower-than", "0")().RemoteAddr()
	checkScriptIsShown(t, "unix", socket.String(), "")
}

// checkScriptIsShown checks how MONITOR and SLOWLOG show a script. The server must log every command as slow.
func checkScriptIsShown(t *testing.T, network, addr, token string) {
	t.Helper()
	c := cluster.NewRedis(&redis.Options{Network: network, Addr: addr, Password: token, PoolSize: 1, DisableIdentity: true, ReadTimeout: cluster.ReadyWait})
	defer c.Close()
	cluster.AnswersWith(t, c, "PONG", "PING")
	monitor := cluster.DialMonitor(t, network, addr, token)
	cluster.AnswersWith(t, c, "v", "eval", "redis.call('set',KEYS[1],'v') return redis.call('get',KEYS[1])", 1, "k")
	entries, err := c.SlowLogGet(t.Context(), 3).Result()
	var slow, shown []string
	for _, e := range entries {
		slow = append(slow, e.Args[0])
	}
	if want := []string{"eval", "get", "set"}; !slices.Equal(slow, want) {
		t.Errorf("the slow log has %q, %v, want %q", slow, err, want)
	}
	for range 3 {
		shown = append(shown, regexp.MustCompile(`( lua)?\] "\w+"`).FindString(monitor()))
	}
	if want := []string{`] "eval"`, ` lua] "set"`, ` lua] "get"`}; !slices.Equal(shown, want) {
		t.Errorf("MONITOR shows %q, want %q", shown, want)
	}
}

// checkPauseHoldsScript pauses writes on the primary, and checks that a transaction with a script, sent to node, waits.
func checkPauseHoldsScript(t *testing.T, primary, node *cluster.Process, token string) {
	t.Helper()
	pauser, c := primary.Redis(token), node.Redis(token).Conn()
	defer c.Close()
	key := "written by way of " + node.Kind
	cluster.AnswersWith(t, c, "OK", "MULTI")
	cluster.AnswersWith(t, c, "QUEUED", "EVAL", "return redis.call('INCR',KEYS[1])", 1, key)
	cluster.AnswersWith(t, pauser, "OK", "CLIENT", "PAUSE", 3_600_000, "WRITE")
	done := make(chan struct{})
	go func() {
		defer close(done)
		cluster.AnswersWith(t, c, "[1]", "EXEC")
	}()
	cluster.WaitFor(t, func() bool { return strings.Contains(pauser.Info(t.Context(), "clients").Val(), "blocked_clients:1") })
	cluster.AnswersWith(t, pauser, "0", "EXISTS", key)
	cluster.AnswersWith(t, pauser, "OK", "CLIENT", "UNPAUSE")
	<-done
}

// TestQuotasCantBeBypassed tries the ways around the limits that involve more than one node or the admin API.
func TestQuotasCantBeBypassed(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		primary := cluster.StartServer(t)
		replica := primary.StartDataNode()
		replica.WaitReady()
		limited := func(name, limit string) string {
			token := primary.CreateNamespace(name)
			primary.MustCLI("ns", "update", name, "--limit", limit)
			return token
		}

		t.Run("unflush", func(t *testing.T) {
			c := replica.Redis(limited("hoarder", "keys=3")).Conn()
			defer c.Close()
			began := time.Now()
			cluster.AnswersWith(t, c, "OK", "MSET", "a", 1, "b", 2)
			cluster.AnswersWith(t, c, "OK", "FLUSHDB")
			cluster.AnswersWith(t, c, "OK", "SELECT", 1)
			cluster.AnswersWith(t, c, "OK", "MSET", "c", 1, "d", 2)
			cluster.AnswersWith(t, c, "LIMIT keys", "UNFLUSH")
			if _, stderr, err := primary.CLI("ns", "unflush", "hoarder"); err == nil || !strings.Contains(stderr, "LIMIT keys") {
				t.Errorf("ns unflush: %v, %s", err, stderr)
			}
			list, err := primary.Admin().UndoableFlushes(t.Context(), "hoarder")
			if err != nil || len(list.Flushes) != 1 || list.Flushes[0].ID < uint64(began.Add(-time.Hour).UnixMilli()) {
				t.Fatalf("the number of the flush isn't a time: %+v, %v", list, err)
			}
			cluster.AnswersWith(t, c, "1", "DEL", "d")
			primary.MustCLI("ns", "unflush", "hoarder", "--flush", fmt.Sprint(list.Flushes[0].ID))
		})
		// This exhausts the rate limit for at least a minute.
		const script = "for i=1,10000 do redis.call('INCR',KEYS[1]) end return 1"
		for name, p := range map[string]*cluster.Process{"primary": primary, "replica": replica} {
			t.Run("script on the "+name, func(t *testing.T) {
				c := p.Redis(limited("alone-"+name, "commands_per_second=10"))
				cluster.AnswersWith(t, c, "1", "EVAL", script, 1, "k")
				cluster.AnswersWith(t, c, "LIMIT commands per second", "EVAL", script, 1, "k")
			})
			t.Run("transaction on the "+name, func(t *testing.T) {
				c := p.Redis(limited("multi-"+name, "commands_per_second=10")).Conn()
				defer c.Close()
				cluster.AnswersWith(t, c, "OK", "MULTI")
				cluster.AnswersWith(t, c, "QUEUED", "EVAL", script, 1, "k")
				cluster.AnswersWith(t, c, "[1]", "EXEC")
				cluster.AnswersWith(t, c, "LIMIT commands per second", "GET", "k")
			})
		}
	})
}
