package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Each kind of allocation is charged: beyond the namespace's share the command is refused, writes nothing, and leaves nothing charged.
func TestBudgetRefuses(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 4 << 20})
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.NotifyEvents = "Km" })
	s := b.Session(t, commandtest.AWriteSecret)
	large := strings.Repeat("x", 100<<10)
	for i := range 40 {
		member := fmt.Sprint(i, large)
		b.Do(t, s, "SADD", "set", member)
		b.Do(t, s, "GEOADD", "geo", "1", "1", member)
	}
	b.Do(t, s, "ZADD", "zset", "1", large)
	exectest.Expect(t, b, s, "SADD one m", ":1")
	repeat := func(n int, words ...string) []string { return slices.Repeat(words, n) }
	var names []string
	for i := range 10_000 {
		names = append(names, fmt.Sprint(i))
	}
	for name, words := range map[string][]string{
		"rows":               {"SET", "new", strings.Repeat(large, 40)},
		"records of keys":    append([]string{"DEL", "one"}, slices.Concat(names, strings.Fields("a"+strings.Join(names, " a")))...),
		"arguments":          append([]string{"SREM", "one"}, repeat(60_000, "m")...),
		"collected members":  {"SSCAN", "set", "0", "COUNT", "100"},
		"members of a union": {"SUNIONSTORE", "new", "set", "one"},
		"merged sources":     append([]string{"ZUNIONSTORE", "new", "50"}, repeat(50, "zset")...),
		"opened sources":     append([]string{"ZINTERSTORE", "new", "20000"}, repeat(20_000, "one")...),
		"opened sets":        append([]string{"SINTERSTORE", "new"}, repeat(20_000, "one")...),
		"places":             {"GEOSEARCHSTORE", "new", "geo", "FROMLONLAT", "1", "1", "BYRADIUS", "1", "KM"},
		"patterns of SORT":   append([]string{"SORT", "one", "ALPHA", "STORE", "new"}, repeat(15_000, "GET", "#")...),
		"watched keys":       append([]string{"WATCH"}, names...),
		"keys waited for":    slices.Concat([]string{"BLPOP"}, names, []string{"0.001"}),
		"events":             append([]string{"EXISTS"}, repeat(40, large)...),
		"messages":           {"EVAL", "redis.call('SET', 'new', 1) for i=1,40 do redis.call('PUBLISH', 'c', ARGV[1]) end", "0", large},
	} {
		if got := b.Do(t, s, words...); !strings.HasPrefix(got, "-LIMIT memory: the namespace's commands would use more than the 3145728 bytes") {
			t.Errorf("%s: %.100q", name, got)
		}
		exectest.Expect(t, b, s, "UNWATCH", "+OK", "SCRIPT FLUSH", "+OK", "DEL new", ":0", "SCARD one", ":1")
		if used := b.Executor.Budget().Used(); used != 0 {
			t.Fatalf("%s: %d bytes stay charged", name, used)
		}
	}
}

// A write whose reply doesn't fit is not committed. The commands before it in the pipeline are.
func TestOversizedReplyWritesNothing(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "large", strings.Repeat("x", 2<<10))
	b.Do(t, s, "RPUSH", "list", strings.Repeat("x", 2<<10))
	for _, test := range []struct{ lines, want string }{
		{"GETSET large v", "-LIMIT reply"},
		{"LMOVE list new LEFT LEFT", "-LIMIT reply"},
		{"EVAL redis.call('SET','new',1)return(redis.call('GET','large')) 0", "-LIMIT reply"},
		{"MULTI; SET new 1; GET large; EXEC", "+OK\r\n+QUEUED\r\n+QUEUED\r\n-EXECABORT Transaction discarded because of: LIMIT reply"},
		{"INCR before; SET large v GET; SET new 1", ":1\r\n-LIMIT reply"},
		{"COMMAND DOCS", "-LIMIT reply"},
	} {
		small := b.Session(t, commandtest.AWriteSecret)
		small.Out = family.NewReply(1 << 10)
		var lines [][]string
		for line := range strings.SplitSeq(test.lines, ";") {
			lines = append(lines, strings.Fields(line))
		}
		if got := b.Pipeline(t, small, lines...); !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: %.200q", test.lines, got)
		}
		exectest.Expect(t, b, s, "STRLEN large", ":2048", "EXISTS new", ":0")
	}
	exectest.Expect(t, b, s, "GET before", "$1\r\n1\r\n")
}

// Messages that wait for replicas are bounded for each namespace, and charged to it.
func TestWaitingMessagesAreCharged(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
		a.Durability, a.NotifyEvents = atollpb.Durability_DURABILITY_REPLICATED, "EA"
	})
	b.Node.Data.SetCommitWaiter(new(behind))
	s := b.Session(t, commandtest.AWriteSecret)
	const keyBytes, writes = 8 << 10, 3000
	for range writes {
		j := b.Executor.NewBatcher()
		if !j.Begin() || !added(j, s, pipelineOf("SET "+strings.Repeat("k", keyBytes)+" 1")) {
			t.Fatal("the write doesn't join")
		}
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { r.Unsettled.Abandon() })
		j.End()
		s.Out.Reset(0)
	}
	waiting := writes - int(b.Executor.DroppedMessages())
	if used := s.MemoryAccount().Used(); used < waiting*keyBytes || used > 16<<20 {
		t.Errorf("%d messages wait, and %d bytes are charged", waiting, used)
	}
}

// If the budget has no room for a blocked client's reply, the client retries and pops the element itself, into its connection's buffers.
func TestWaiterWithoutBudget(t *testing.T) {
	element := strings.Repeat("x", 100<<10)
	for name, push := range map[string][][]string{
		"alone":         {{"RPUSH", "k", element}},
		"in a pipeline": {{"INCR", "n"}, {"RPUSH", "k", element}},
		"in MULTI":      {{"MULTI"}, {"INCR", "n"}, {"RPUSH", "k", element}, {"EXEC"}},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 4 << 20})
			w, s := &exectest.Waiters{T: t, Bench: b}, b.Session(t, commandtest.AWriteSecret)
			w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
			const taken = 3<<20 - 200<<10 // the rest of the share has room for the rows, but not for the reply's buffer
			if err := s.MemoryAccount().Charge(taken); err != nil {
				t.Fatal(err)
			}
			if got := b.Pipeline(t, s, push...); !strings.HasSuffix(got, ":1\r\n") || strings.Contains(got, ":2") {
				t.Errorf("the writer got %q", got)
			}
			if got := <-w.Replies[0]; got != keyed("k", element) {
				t.Errorf("the waiting client got %.200q", got)
			}
			exectest.Expect(t, b, s, "EXISTS k", ":0")
			if used := s.MemoryAccount().Used(); used != taken {
				t.Errorf("%d bytes stay charged", used-taken)
			}
		})
	}
}

// TestOversizedReplyStopsReading asks for replies of 10 MB or more on a connection with an output limit of 100 KB. The connection must be
// closed before much is read or allocated.
func TestOversizedReplyStopsReading(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	big := strings.Repeat("v", 10_000)
	lines := [][]string{{"SET", "k", big}, {"HSET", "few", "f", big}}
	for i := range 1000 {
		lines = append(lines, []string{"SET", fmt.Sprint("key", i, big), ""})
	}
	hash, zset, list := []string{"HSET", "h"}, []string{"ZADD", "z"}, slices.Repeat([]string{big}, 100)
	for i := range 1000 {
		hash, zset = append(hash, fmt.Sprint(i, big), big), append(zset, "1", fmt.Sprint(i, big))
	}
	b.Pipeline(t, b.Session(t, commandtest.AWriteSecret), append(lines, hash, zset, append([]string{"RPUSH", "l"}, list...), append([]string{"RPUSH", "pops"}, list...))...)
	if _, err := b.Node.Data.Flush(t.Context()); err != nil { // or a background flush would allocate during the measurement
		t.Fatal(err)
	}
	for _, line := range [][]string{
		append([]string{"MGET"}, slices.Repeat([]string{"k"}, 2000)...), append([]string{"HMGET", "few"}, slices.Repeat([]string{"f"}, 2000)...),
		{"HGETALL", "h"}, {"HKEYS", "h"}, {"HVALS", "h"}, {"KEYS", "*"}, {"SCAN", "0", "COUNT", "9223372036854775807"},
		{"HSCAN", "h", "0", "COUNT", "1000000"}, {"ZSCAN", "z", "0", "COUNT", "1000000"}, {"ZRANGE", "z", "0", "-1"},
		{"ZRANGE", "z", "0", "5", "BYSCORE", "WITHSCORES"}, {"ZREVRANGE", "z", "1", "-1", "WITHSCORES"}, {"HRANDFIELD", "h", "1000", "WITHVALUES"},
		{"HRANDFIELD", "h", "-1000"}, {"ZRANDMEMBER", "z", "1000"}, {"LRANGE", "l", "0", "-1"}, {"LPOP", "pops", "100"}, {"HRANDFIELD", "few", "-4000000000000000000", "WITHVALUES"},
	} {
		s := b.Registry.Open(command.Peer{Remote: "192.0.2.1:1", Local: "192.0.2.2:6379"}, 100_000, time.Now(), nil)
		b.Do(t, s, "AUTH", commandtest.AWriteSecret)
		if got := bytesAllocatedBy(func() { b.Do(t, s, line...) }); got > 8<<20 {
			t.Errorf("%s, %d words: allocated %d bytes", line[0], len(line), got)
		}
		if closing, _ := s.Closing(); !closing {
			t.Errorf("the session goes on after %s", line[0])
		}
		b.Registry.Remove(s)
	}
}
