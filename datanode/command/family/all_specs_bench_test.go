package family_test

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/tidwall/redcon"
)

// hotCommands must allocate nothing in the executor and the data types, beyond what the store allocates for one commit.
var hotCommands = []string{
	"GET string", "SET string 0123456789012345678901234567890123456789", "INCR counter", "HSET hash field1 value", "HGET hash field2", "HGETALL hash",
	"SADD set member1", "SADD spreadset member1", "SISMEMBER set member2", "SISMEMBER spreadset member2", "SMEMBERS set", "SRANDMEMBER spreadset",
	"ZADD zset 5 member1", "ZADD zset 1 member1", "ZINCRBY zset 1 member2", "ZSCORE zset member2", "ZRANGE zset 0 -1", "MSET a 1 b 2 c 3", "MGET a b c", "EXISTS string", "TTL string",
	// Each push is popped in the same batch, so that the lists keep their length.
	"LPUSH list 0123456789; LPOP list", "RPUSH list 0123456789; RPOP list", "LRANGE list 0 99", "LINDEX list 50", "LMOVE list list LEFT RIGHT", "XADD stream * field 0123456789", "XADD stream MAXLEN ~ 1000 * field 0123456789", "XADD stream MAXLEN 1000 * field 0123456789",
	"SETBIT large 4000000 1; SETBIT large 4000000 0", "GETBIT large 4000000", "GETRANGE large 500000 500100", "STRLEN large",
	"LPUSH spread 0123456789; LPOP spread", "RPUSH spread 0123456789; RPOP spread", "LRANGE spread 0 99", "LINDEX spread 50", "LMOVE spread spread LEFT RIGHT",
	"LPUSH edited 0123456789; LPOP edited", "RPUSH edited 0123456789; RPOP edited", "LRANGE edited 0 99", "LINDEX edited 1900",
}

// runner creates the data that the hot commands read. It returns a function that turns a line of semicolon-separated commands into a
// function that executes them.
func runner(tb testing.TB) func(line string) func() {
	b := commandtest.New(tb)
	s := b.Session(tb, commandtest.AWriteSecret)
	b.Do(tb, s, "SET", "string", "value")
	b.Do(tb, s, "SET", "large", strings.Repeat("v", 1<<20))
	for i := range 20 {
		b.Do(tb, s, "HSET", "hash", fmt.Sprint("field", i), "value")
		b.Do(tb, s, "SADD", "set", fmt.Sprint("member", i))
		b.Do(tb, s, "ZADD", "zset", fmt.Sprint(i), fmt.Sprint("member", i))
	}
	for i := range 200 {
		b.Do(tb, s, "SADD", "spreadset", fmt.Sprint("member", i))
	}
	var elements []string
	for i := range 2000 {
		elements = append(elements, fmt.Sprint("element", i))
	}
	for name, n := range map[string]int{"short": 20, "list": 100, "spread": 1000, "edited": 2000} {
		b.Do(tb, s, append([]string{"RPUSH", name}, elements[:n]...)...)
	}
	for i := 30; i < 1980; i += 30 { // Each removal leaves a gap.
		b.Do(tb, s, "LREM", "edited", "1", elements[i])
	}
	return func(line string) func() {
		var cmds []redcon.Command
		for part := range strings.SplitSeq(line, ";") {
			cmd := redcon.Command{Raw: []byte(part)}
			for word := range strings.FieldsSeq(part) {
				cmd.Args = append(cmd.Args, []byte(word))
			}
			cmds = append(cmds, cmd)
		}
		flush := func() error { return nil }
		return func() {
			s.Out.Reset(1 << 20)
			if err := b.Executor.Execute(tb.Context(), s, cmds, flush); err != nil {
				tb.Fatal(err)
			}
			if s.Out.Bytes()[0] == '-' {
				tb.Fatalf("%s answered %s", line, s.Out.Bytes())
			}
		}
	}
}

func BenchmarkCommands(b *testing.B) {
	run := runner(b)
	for _, line := range hotCommands {
		f := run(line)
		b.Run(strings.ReplaceAll(line, " ", "_"), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				f()
			}
		})
	}
}

// BenchmarkPipeline measures pipelines of 16 commands, which are either all the same or alternate.
func BenchmarkPipeline(b *testing.B) {
	bench := commandtest.New(b)
	s := bench.Session(b, commandtest.AWriteSecret)
	bench.Pipeline(b, s, []string{"SET", "string", "value"}, []string{"HSET", "hash", "f", "v"})
	const members = 10_000
	for i := range members {
		bench.Pipeline(b, s, []string{"SADD", "set", fmt.Sprint("member:", i)}, []string{"ZADD", "zset", fmt.Sprint(i), fmt.Sprint("member:", i)})
	}
	for _, c := range []struct{ name, lines string }{
		{"alike", "GET string"},
		{"changing", "GET string; HGET hash f"},
		{"spop", "SPOP set; SADD set member:%d"},
		{"zpopmin", "ZPOPMIN zset; ZADD zset %[1]d member:%[1]d"},
	} {
		b.Run(c.name, func(b *testing.B) {
			cmds, lines := make([]redcon.Command, members), strings.Split(c.lines, "; ")
			for i := range cmds {
				line := lines[i%len(lines)]
				if strings.Contains(line, "%") {
					line = fmt.Sprintf(line, i*7919%members)
				}
				cmds[i].Raw = []byte(line)
				for word := range strings.FieldsSeq(line) {
					cmds[i].Args = append(cmds[i].Args, []byte(word))
				}
			}
			b.ReportAllocs()
			for n := 0; b.Loop(); n = (n + 16) % len(cmds) {
				s.Out.Reset(1 << 20)
				if err := bench.Executor.Execute(b.Context(), s, cmds[n:n+16], func() error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(len(cmds)), "ns/command")
		})
	}
}

// A read may allocate once, for the test node's store handle. A write may also allocate what the store's commit does, measured with SET.
func TestHotPathsAllocateNothing(t *testing.T) {
	run := runner(t)
	measure := func(line string) float64 {
		f := run(line)
		f()
		least := math.Inf(1)
		for range 8 { // some samples include the store's background allocations
			least = min(least, testing.AllocsPerRun(50, f))
		}
		return least
	}
	for _, line := range []string{"GET string", "HGET hash field2", "HGETALL hash", "HMGET hash field1 field2", "SISMEMBER set member2", "SISMEMBER spreadset member2", "SCARD set", "ZSCORE zset member2", "MGET string string string", "EXISTS string", "TTL string", "STRLEN string", "LINDEX list 50", "LRANGE list 0 99", "LINDEX spread 50", "LLEN spread", "LINDEX edited 1900"} {
		if n := measure(line); n > 1 {
			t.Errorf("%s allocates %v times", line, n)
		}
	}
	set := measure("SET string abc")
	for _, line := range []string{"INCR counter", "HSET hash field1 value", "HINCRBY hash n 1", "SADD set member1", "ZINCRBY zset 1 member2", "SETEX string 100 abc", "APPEND string x", "LPUSH short 1; LPOP short", "RPUSH short 1; RPOP short", "LPUSH spread 1; LPOP spread", "RPUSH edited 1; RPOP edited", "LMOVE spread spread LEFT RIGHT", "XADD stream * field value"} {
		if n := measure(line); n > set+1 { // a commit's allocations vary by one
			t.Errorf("%s allocates %v times, and SET %v", line, n, set)
		}
	}
}

// The modules' hot paths allocate no more than a basic command. Each call has a new item, value or timestamp.
func TestModulesAllocateNothing(t *testing.T) {
	run, at := runner(t), 0
	run("BF.RESERVE spreadbloom 0.01 100000; BF.RESERVE bloom 0.01 1000; TDIGEST.CREATE digest")()
	run("TS.CREATE s LABELS a b; TS.CREATE d; TS.CREATERULE s d AGGREGATION avg 1000000")()
	least := func(format string) float64 {
		n := math.Inf(1)
		for range 50 { // Some samples include the store's background allocations.
			at += 2
			calls := []func(){run(fmt.Sprintf(format, at)), run(fmt.Sprintf(format, at+1))} // AllocsPerRun warms up with one call.
			n = min(n, testing.AllocsPerRun(1, func() { calls[0](); calls = calls[1:] }))
		}
		return n
	}
	const set = "SET k %d"
	for _, tt := range []struct{ format, like string }{
		{"BF.ADD spreadbloom %d", set}, {"BF.ADD bloom %d", set}, {"BF.EXISTS spreadbloom %d", "HGET hash %d"},
		{"TDIGEST.ADD digest %d.5", set},
		{"TS.ADD s %d 21.37", set}, {"TS.MADD s %d 21.37", set}, {"TS.INCRBY s 1 TIMESTAMP %d", set},
	} {
		if got, want := least(tt.format), least(tt.like); got > want {
			t.Errorf("%s allocates %v times, and %s %v", tt.format, got, tt.like, want)
		}
	}
}
