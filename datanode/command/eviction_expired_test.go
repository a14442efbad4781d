package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// unswept is a node whose store's clock can be advanced without waking the sweeper.
type unswept struct {
	*commandtest.Bench
	s     *command.Session
	ahead atomic.Int64
}

// runUnswept runs f in a bubble, where the sweeper's ticker fires only if f sleeps.
func runUnswept(t *testing.T, name string, f func(t *testing.T, n *unswept)) {
	t.Run(name, func(t *testing.T) {
		bubbletest.Run(t, func(t *testing.T) {
			n := new(unswept)
			n.Bench = commandtest.NewClocked(t, func() time.Time { return time.Now().Add(time.Duration(n.ahead.Load())) })
			n.s = n.Session(t, commandtest.AWriteSecret)
			bubbletest.Wait()
			f(t, n)
		})
	})
}

func (n *unswept) advance(d time.Duration) { n.ahead.Add(int64(d)) }
func (n *unswept) keys() int64             { return n.Node.Data.Usage(commandtest.AID).Keys }

// writeForms are the ways to send a SET. Each returns the replies, which end with that of the SET.
var writeForms = map[string]func(t *testing.T, n *unswept, set string) string{
	"command": func(t *testing.T, n *unswept, set string) string { return n.Do(t, n.s, exectest.Line(set)...) },
	"multi": func(t *testing.T, n *unswept, set string) string {
		return n.Pipeline(t, n.s, exectest.Line("MULTI"), exectest.Line(set), exectest.Line("EXEC"))
	},
	"script": func(t *testing.T, n *unswept, set string) string {
		return n.Pipeline(t, n.s, exectest.Line("PING"), exectest.Line("EVAL return(redis.call(unpack(ARGV))) 0 "+set))
	},
	"shared batch": func(t *testing.T, n *unswept, set string) string {
		j := n.Executor.NewBatcher()
		if n.s.Out.Reset(1 << 20); !j.Begin() || !added(j, n.s, pipelineOf(set)) {
			t.Fatal("the command doesn't join the batch")
		}
		var rest []redcon.Command
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { rest = r.Rests[0] })
		j.End()
		if err := n.Executor.Execute(t.Context(), n.s, rest, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		return string(n.s.Out.Bytes())
	},
	"forwarded": func(_ *testing.T, n *unswept, set string) string {
		from := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw", Proto: 2}
		return string(command.NewForwarder(n.Executor).Execute(from, pipelineOf(set)[0].Args).RESP)
	},
}

// A write at the limit deletes expired keys before it is refused, and before a live key is evicted.
func TestExpiredKeysMakeRoom(t *testing.T) {
	value := strings.Repeat("v", 100)
	for form, write := range writeForms {
		for _, policy := range []string{"noeviction", "allkeys-lru"} {
			for _, limit := range []string{"keys", "bytes"} {
				runUnswept(t, fmt.Sprint(form, "/", policy, "/", limit), func(t *testing.T, n *unswept) {
					exectest.ChangeNamespace(t, n.Bench, exectest.AsCache(t, policy, 1<<30, 0))
					setMany(t, n.Bench, n.s, "live", 0, 10, value)
					exectest.Expect(t, n.Bench, n.s, "SELECT 1", "+OK")
					setMany(t, n.Bench, n.s, "old", 0, 600, value, "PX", "100")
					exectest.Expect(t, n.Bench, n.s, "SELECT 0", "+OK")
					set, used := "SET new v", n.Node.Data.Usage(commandtest.AID)
					if exectest.ChangeNamespace(t, n.Bench, exectest.AsCache(t, policy, uint64(used.Keys), 0)); limit == "bytes" {
						set += strings.Repeat(value, 600) // This needs several batches.
						exectest.ChangeNamespace(t, n.Bench, exectest.AsCache(t, policy, 0, uint64(used.Bytes)))
					}
					n.advance(100 * time.Millisecond)
					if got := write(t, n, set); !strings.HasSuffix(got, "+OK\r\n") {
						t.Errorf("got %q", got)
					}
					exectest.Expect(t, n.Bench, n.s, "DBSIZE", ":11")
				})
			}
		}
	}
}

func TestExpiredKeysAtTheLimit(t *testing.T) {
	runUnswept(t, "too few", func(t *testing.T, n *unswept) {
		exectest.SetLimits(t, n.Bench, &atollpb.Limits{Keys: exectest.HardLimit(3)})
		exectest.Expect(t, n.Bench, n.s, "MSET a 1 b 1", "+OK", "SET c 1 PX 10", "+OK", "SET d 1", "-LIMIT keys")
		n.advance(time.Second)
		exectest.Expect(t, n.Bench, n.s, "MSET d 1 e 1", "-LIMIT keys", "DBSIZE", ":2", "SET d 1 PX 10", "+OK")
		n.advance(time.Second)
		exectest.Expect(t, n.Bench, n.s, "EVAL redis.call('incr','a');redis.call('mset','e',1,'f',1) 0", "-LIMIT keys", "GET a", "$1\r\n1", "DBSIZE", ":2")
	})
	runUnswept(t, "hash fields", func(t *testing.T, n *unswept) {
		value := strings.Repeat("v", 6000)
		exectest.SetLimits(t, n.Bench, &atollpb.Limits{Bytes: exectest.HardLimit(10_000)})
		exectest.Expect(t, n.Bench, n.s, "HSET h old "+value+" live 1", ":2", "HPEXPIRE h 10 FIELDS 1 old", "*1", "SET k "+value, "-LIMIT bytes")
		n.advance(time.Second)
		exectest.Expect(t, n.Bench, n.s, "SET k "+value, "+OK", "HLEN h", ":1")
	})
	runUnswept(t, "unflush", func(t *testing.T, n *unswept) {
		exectest.SetLimits(t, n.Bench, &atollpb.Limits{Keys: exectest.HardLimit(2)})
		exectest.Expect(t, n.Bench, n.s, "MSET a 1 b 1", "+OK", "FLUSHDB", "+OK", "SELECT 1", "+OK", "SET c 1 PX 10", "+OK", "UNFLUSH", "-LIMIT keys")
		n.advance(time.Second)
		n.Do(t, n.s, "UNFLUSH")
		exectest.Expect(t, n.Bench, n.s, "SELECT 0", "+OK", "EXISTS a b", ":2")
	})
}

// Once expired keys have been waiting for a second, writers delete more of them than they add.
func TestWritersKeepUpWithExpiry(t *testing.T) {
	for form, write := range writeForms {
		runUnswept(t, form, func(t *testing.T, n *unswept) {
			setMany(t, n.Bench, n.s, "old", 0, 1000, "v", "PX", "1")
			for step, want := range []int64{1256, 1000} {
				n.advance(600 * time.Millisecond)
				for i := range 256 {
					write(t, n, fmt.Sprintf("SET new%d:%d v EX 100", step, i))
				}
				if n.keys() != want {
					t.Errorf("after step %d there are %d keys, want %d", step, n.keys(), want)
				}
			}
		})
	}
}

func TestScansAmongExpiredKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	const expired = 5000
	runUnswept(t, "strings", func(t *testing.T, n *unswept) {
		b, s := n.Bench, n.s
		setMany(t, b, s, "k", 0, expired, "v", "PX", "100")
		n.advance(100 * time.Millisecond)
		exectest.Expect(t, b, s, "RANDOMKEY", "$-1", "SET volatile v EX 100", "+OK", "RANDOMKEY", "$8\r\nvolatile",
			"MULTI", "+OK", "DEL volatile", "+QUEUED", "RANDOMKEY", "+QUEUED", "EXEC", "*2\r\n:1\r\n$-1", "SET persistent v", "+OK")
		for range 20 {
			exectest.Expect(t, b, s, "RANDOMKEY", "$10\r\npersistent")
		}
		// The search gives up if the only other key is hidden among the expired ones, and then returns those.
		exectest.Expect(t, b, s, "RENAME persistent k4999x", "+OK")
		sawExpired := false
		for range 100 {
			got := b.Do(t, s, "RANDOMKEY")
			if sawExpired = sawExpired || !strings.Contains(got, "k4999x"); got == "$-1\r\n" {
				t.Fatal("RANDOMKEY takes the database for empty")
			}
		}
		if !sawExpired {
			t.Error("RANDOMKEY passes all expired keys")
		}
		var found []string
		calls := 0
		for cursor := "0"; cursor != "0" || calls == 0; calls++ {
			reply := strings.SplitN(b.Do(t, s, "SCAN", cursor), "\r\n", 4)
			cursor, found = reply[2], append(found, exectest.Bulks(reply[3])...)
		}
		if calls < expired/1000 || strings.Join(found, " ") != "k4999x" {
			t.Errorf("%d calls of SCAN find %q", calls, found)
		}
		exectest.Expect(t, b, s, "DBSIZE", ":"+strconv.Itoa(expired+1))
	})
}
