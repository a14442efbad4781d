package command_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// reserveJob takes a job and records it as reserved, with more bytes than it had in the queue.
const reserveJob = `local job = redis.call('lpop', KEYS[1])
if job then redis.call('zadd', KEYS[2], 1, job .. ' attempts=1') end
return job`

// Workers drain a queue that fills its namespace, also if eviction finds no victim or the limit was lowered.
func TestWorkersDrainAFullNamespace(t *testing.T) {
	full := func(used int64) *atollpb.Limits { return &atollpb.Limits{Bytes: exectest.HardLimit(uint64(used))} }
	for name, limit := range map[string]func(a *atollpb.Namespace, used int64){
		"bytes":   func(a *atollpb.Namespace, used int64) { a.Limits = full(used) },
		"keys":    func(a *atollpb.Namespace, _ int64) { a.Limits = &atollpb.Limits{Keys: exectest.HardLimit(1)} },
		"lowered": func(a *atollpb.Namespace, _ int64) { a.Limits = full(1000) },
		"no victim": func(a *atollpb.Namespace, used int64) {
			a.Limits, a.Eviction = full(used), atollpb.EvictionPolicy_EVICTION_POLICY_VOLATILE_LRU
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			s := b.Session(t, commandtest.AWriteSecret)
			const jobs = 20
			job := func(i int) string { return fmt.Sprint(i, strings.Repeat("j", 30_000)) }
			for i := range jobs {
				b.Do(t, s, "RPUSH", "queue", job(i))
			}
			exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { limit(a, b.Node.Data.Usage(commandtest.AID).Bytes) })
			if got := b.Do(t, s, "SET", "other", job(0)); got[0] != '-' {
				t.Fatalf("the namespace isn't full: %q", got)
			}
			for i := 0; i < jobs; i += 2 {
				if got := b.Pipeline(t, s, []string{"PING"}, []string{"EVAL", reserveJob, "2", "queue", "reserved"}); !strings.Contains(got, job(i)) {
					t.Fatalf("job %d: %.100q", i, got)
				}
				exectest.Expect(t, b, s, "MULTI", "+OK", "LMOVE queue active LEFT RIGHT", exectest.Queued, "HSET state job active", exectest.Queued, "EXEC", "*2\r\n$",
					"ZPOPMIN reserved", "*2", "DEL active state", ":2")
			}
			exectest.Expect(t, b, s, "DBSIZE", ":0")
		})
	}
}

// A request may exceed a limit on its way, as long as its result fits.
func TestRequestIsJudgedAsAWhole(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	exectest.Expect(t, b, s, "SET a v", "+OK",
		"MULTI", "+OK", "SET b v", exectest.Queued, "DEL a", exectest.Queued, "EXEC", "*2",
		"EVAL redis.call('set','a','v')redis.call('del','b') 2 a b", "$-1",
		"MULTI", "+OK", "SET b v", exectest.Queued, "SET c v", exectest.Queued, "DEL a", exectest.Queued, "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys",
		"EVAL redis.call('set','b','v')redis.call('set','c','v')redis.call('del','a') 3 a b c", "-LIMIT keys",
		// A removal that finds nothing doesn't open the margin.
		"MULTI", "+OK", "DEL b", exectest.Queued, "LTRIM c 0 9", exectest.Queued, "LMOVE c d LEFT LEFT", exectest.Queued, "SET b v", exectest.Queued, "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys",
		"KEYS *", "*1\r\n$1\r\na")
	// A script's result doesn't depend on the other commands of its batch.
	got := b.Pipeline(t, s, []string{"EVAL", "#!lua flags=allow-oom\nreturn 1", "0"}, []string{"EVAL", "return redis.call('set','b','v')", "1", "b"}, []string{"EXISTS", "b"})
	if !strings.HasPrefix(got, ":1\r\n-LIMIT keys") || !strings.HasSuffix(got, ":0\r\n") {
		t.Errorf("got %q", got)
	}
}

// However often requests use the margin, the namespace never exceeds its limits by more.
func TestMarginIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	const write = "return redis.call('set', KEYS[1], ARGV[1])"
	for name, call := range map[string][]string{
		"removal":   {"EVAL", "redis.call('lpop', 'k') " + write, "1"},
		"allow-oom": {"EVAL", "#!lua flags=allow-oom\n" + write, "1"},
		"function":  {"FCALL", "write", "1"},
	} {
		for _, c := range []struct {
			limits *atollpb.Limits
			want   int // The number of writes that fit.
		}{
			{&atollpb.Limits{Keys: exectest.HardLimit(1)}, 16},
			{&atollpb.Limits{Keys: exectest.HardLimit(200)}, 219},
			{&atollpb.Limits{Bytes: exectest.HardLimit(1 << 20)}, (1<<20 + 256<<10) / 50_000},
			{&atollpb.Limits{Bytes: exectest.HardLimit(5_010_000)}, 110},
		} {
			b := commandtest.New(t)
			s := b.Session(t, commandtest.AWriteSecret)
			b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='write', flags={'allow-oom'}, callback=function(KEYS, ARGV) "+write+" end}")
			exectest.Expect(t, b, s, "RPUSH k"+strings.Repeat(" v", 300), ":300")
			exectest.SetLimits(t, b, c.limits)
			fitted, value := 0, strings.Repeat("v", 50_000)
			for i := range c.want + 10 {
				if got := b.Do(t, s, append(call, fmt.Sprint(i), value)...); got == "+OK\r\n" {
					fitted++
				} else if !strings.HasPrefix(got, "-LIMIT ") {
					t.Fatalf("%s: got %q", name, got)
				}
			}
			if fitted != c.want {
				t.Errorf("%s with %v: %d writes fitted, want %d", name, c.limits, fitted, c.want)
			}
		}
	}
}

// A script can't write far more than its namespace may hold before it is judged.
func TestOverdraftIsBounded(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Bytes: exectest.HardLimit(1 << 20)})
	before := b.Node.Data.Applied().Index
	if got := b.Do(t, s, "EVAL", "for i = 1, 500 do redis.call('rpush', KEYS[1], ARGV[1]) end", "1", "list", strings.Repeat("v", 60_000)); !strings.HasPrefix(got, "-LIMIT bytes") {
		t.Errorf("got %q", got)
	}
	if entries := b.Node.Data.Applied().Index - before; entries > 0 {
		t.Errorf("the refused script has written %d entries to the log", entries)
	}
}

// The margin begins anew whenever a limit is lowered, also to a value that it has had before.
func TestMarginAfterTheLimitReturns(t *testing.T) {
	b := commandtest.New(t)
	s, limits := b.Session(t, commandtest.AWriteSecret), &atollpb.Limits{Bytes: exectest.HardLimit(1 << 20)}
	for range 2 {
		exectest.SetLimits(t, b, nil)
		for range 20 {
			exectest.Expect(t, b, s, "RPUSH queue "+strings.Repeat("j", 60_000), ":")
		}
		exectest.SetLimits(t, b, limits)
		if got := b.Do(t, s, "EVAL", reserveJob, "2", "queue", "reserved"); got[0] != '$' {
			t.Errorf("got %q", got)
		}
		exectest.Expect(t, b, s, "DEL reserved", ":1")
	}
}
