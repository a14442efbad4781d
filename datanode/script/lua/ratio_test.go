package lua

import (
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/compare"
)

// BenchmarkRatio runs each program alternately in this interpreter and in a real redis-server. It reports the CPU time of both,
// and the median ratio. CPU time includes garbage collection on other threads, and is barely affected by other load on the
// machine.
func BenchmarkRatio(b *testing.B) {
	r := &redisServer{b, compare.Redis(b)()}
	for _, bench := range benchmarks {
		b.Run(bench.name, func(b *testing.B) {
			r.do([]string{"EVAL", bench.program, "0"}) // compiles it
			ratio(b, prepare(b, bench.program), func() time.Duration { return r.time([]string{"EVAL", bench.program, "0"}) })
		})
	}
}

// BenchmarkRatioCall compares the overhead of a script, excluding the commands that it calls. In this interpreter the commands
// are stubs. For redis-server, the time of the commands alone is subtracted.
func BenchmarkRatioCall(b *testing.B) {
	const scripts = 1000
	r := &redisServer{b, compare.Redis(b)()}
	for _, bench := range []struct {
		name, program string
		calls         int
	}{
		{"one call", "return redis.call('INCR',KEYS[1])", 1},
		{"20 calls", "for i=1,20 do redis.call('INCR',KEYS[1]) end return 1", 20},
	} {
		b.Run(bench.name, func(b *testing.B) {
			run := prepareCall(b, bench.program)
			sha := r.do([]string{"SCRIPT", "LOAD", bench.program})[0].Text
			script := slices.Repeat([][]string{{"EVALSHA", sha, "1", "key"}}, scripts)
			command := slices.Repeat([][]string{{"INCR", "key"}}, scripts*bench.calls)
			ratio(b, func() {
				for range scripts {
					run()
				}
			}, func() time.Duration { return r.time(script...) - r.time(command...) })
		})
	}
}

// ratio measures ours and theirs alternately. Each round takes at least 20 ms, so that it includes its share of garbage
// collection. A ballast makes the heap as large as that of a nearly idle data node, because each collection has a fixed cost,
// and a smaller heap is collected more often.
func ratio(b *testing.B, ours func(), theirs func() time.Duration) {
	heap := make([]byte, 16<<20)
	defer runtime.KeepAlive(heap)
	times, start := 0, ownTime(b)
	for ; times == 0 || ownTime(b)-start < 20*time.Millisecond; times++ {
		ours()
	}
	var ratios, ourTimes, theirTimes []float64
	for b.Loop() {
		start = ownTime(b)
		for range times {
			ours()
		}
		x := float64(ownTime(b)-start) / float64(times)
		var sum time.Duration
		for range times {
			sum += theirs()
		}
		y := float64(sum) / float64(times)
		ratios, ourTimes, theirTimes = append(ratios, x/y), append(ourTimes, x), append(theirTimes, y)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(ourTimes)/1e6, "ms")
	b.ReportMetric(median(theirTimes)/1e6, "redis-ms")
	b.ReportMetric(median(ratios), "ratio")
}

func median(values []float64) float64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// ownTime returns the CPU time of this process.
func ownTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

type redisServer struct {
	b    *testing.B
	conn compare.Conn
}

func (r *redisServer) do(commands ...[]string) []compare.Value {
	replies, err := r.conn.Do(commands...)
	if err != nil {
		r.b.Fatal(err)
	}
	return replies
}

// time returns the CPU time that the server's main thread spends on the commands.
func (r *redisServer) time(commands ...[]string) time.Duration {
	start := r.used()
	r.do(commands...)
	return r.used() - start
}

func (r *redisServer) used() time.Duration {
	sum := 0.0
	for line := range strings.Lines(r.do([]string{"INFO", "cpu"})[0].Text) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), ":"); strings.HasSuffix(name, "_main_thread") {
			seconds, err := strconv.ParseFloat(value, 64)
			if err != nil {
				r.b.Fatal(err)
			}
			sum += seconds
		}
	}
	return time.Duration(sum * 1e9)
}
