package command_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// timeless strips the timing-dependent parts of a LATENCY HISTOGRAM reply. It reduces each histogram to its last cumulative count, and adds
// the bucket bounds to buckets.
func timeless(v compare.Value, buckets map[string]bool) compare.Value {
	v.List = slices.Clone(v.List)
	for i := 1; i < len(v.List); i += 2 {
		stats := &v.List[i]
		stats.List = slices.Clone(stats.List)
		counts := &stats.List[3]
		for k := 0; k < len(counts.List); k += 2 {
			buckets[counts.List[k].Text] = true
		}
		counts.List = counts.List[len(counts.List)-1:]
	}
	return v
}

// TestLatencyHistogramAsRedis runs the same commands on Atoll and redis-server, and compares the counts, the command names and the reply's
// format.
func TestLatencyHistogramAsRedis(t *testing.T) {
	dial := compare.Redis(t)
	for _, secret := range []string{commandtest.AWriteSecret, commandtest.AdminSecret} {
		redis := dial()
		m := &exectest.MemoryServer{TB: t, Bench: commandtest.New(t)}
		m.Session = m.Bench.Session(t, secret)
		both := func(line string) (got, want compare.Value) {
			t.Helper()
			a, err := m.Do(strings.Fields(line))
			if err != nil {
				t.Fatal(err)
			}
			b, err := redis.Do(strings.Fields(line))
			if err != nil {
				t.Fatal(err)
			}
			return a[0], b[0]
		}
		for _, proto := range []string{"2", "3"} {
			both("HELLO " + proto)
			both("CONFIG RESETSTAT")
			for _, line := range []string{
				"SET k v", "SET k", "NOSUCH", "GET k", "GET k", "HGET k f", "CONFIG GET save", "CONFIG GET", "CONFIG", "OBJECT ENCODING k", "CLIENT ID", "ECHO x",
			} {
				both(line)
			}
			ours, theirs := map[string]bool{}, map[string]bool{}
			for _, line := range []string{
				"LATENCY HISTOGRAM", "LATENCY HISTOGRAM", "LATENCY HISTOGRAM get", "LATENCY HISTOGRAM GET get nosuch set", "LATENCY HISTOGRAM config", "LATENCY HISTOGRAM config|get",
				"LATENCY HISTOGRAM config|nosuch config|set", "LATENCY HISTOGRAM latency", "LATENCY HISTOGRAM |", "LATENCY HISTOGRAM mget",
			} {
				got, want := both(line)
				got, want = timeless(got, ours).Sorted(2), timeless(want, theirs).Sorted(2) // Redis replies in hash table order
				if got.String() != want.String() {
					t.Errorf("%s, HELLO %s: %s answered\n%v\nRedis answers\n%v", secret, proto, line, got, want)
				}
			}
			for bucket := range theirs {
				if !slices.Contains(strings.Fields("1 2 4 8 16 33 66 132 264 528 1056 2113 4227 8454 16908 33816 67633 135266 270532 541065 1073741"), bucket) {
					t.Errorf("Redis has a bucket %s", bucket)
				}
			}
		}
	}
}

// TestLatencyHistogramTimes checks the cumulative counts, and which sessions can see and reset which histograms.
func TestLatencyHistogramTimes(t *testing.T) {
	b := commandtest.New(t)
	admin, a, reader, other := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
	at, step := time.Duration(0), time.Duration(0)
	b.Env.Elapsed = func() time.Duration { at += step; return at }
	get := func(s *command.Session, d time.Duration, n int) {
		// A batch reads the clock when it begins, before its first command, after each command, and when it ends.
		step = time.Duration(n) * d / time.Duration(n+2)
		lines := make([][]string, n)
		for i := range lines {
			lines[i] = []string{"GET", "k"}
		}
		b.Pipeline(t, s, lines...)
		step = 0
	}
	get(a, 3*time.Microsecond, 1)
	get(a, 600*time.Microsecond, 4)
	get(a, 5*time.Second, 1)
	get(other, 20*time.Microsecond, 2)
	const times = "*4\r\n$5\r\ncalls\r\n:6\r\n$14\r\nhistogram_usec\r\n*6\r\n:4\r\n:1\r\n:1056\r\n:5\r\n:1073741\r\n:6\r\n"
	exectest.Play(t, b, reader, []exectest.Exchange{{"LATENCY HISTOGRAM get", "*2\r\n$3\r\nget\r\n" + times}, {"CONFIG RESETSTAT", "-NOPERM…"}})
	exectest.Play(t, b, other, []exectest.Exchange{{"LATENCY HISTOGRAM get", "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:2\r\n$14\r\nhistogram_usec\r\n*2\r\n:33\r\n:2\r\n"}})
	exectest.Play(t, b, admin, []exectest.Exchange{{"LATENCY HISTOGRAM get", "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:8\r\n$14\r\nhistogram_usec\r\n*8\r\n:4\r\n:1\r\n:33\r\n:3\r\n:1056\r\n:7\r\n:1073741\r\n:8\r\n"}})
	exectest.Play(t, b, a, []exectest.Exchange{{"CONFIG RESETSTAT", "+OK\r\n"}, {"LATENCY HISTOGRAM get", "*0\r\n"}})
	exectest.Play(t, b, other, []exectest.Exchange{{"LATENCY HISTOGRAM get", "*2\r\n…"}})
	exectest.Play(t, b, admin, []exectest.Exchange{{"LATENCY HISTOGRAM get", "*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:8\r\n…"}, {"CONFIG RESETSTAT", "+OK\r\n"}, {"LATENCY HISTOGRAM get", "*0\r\n"}})
	exectest.Play(t, b, other, []exectest.Exchange{{"LATENCY HISTOGRAM get", "*2\r\n…"}})
}

func TestLatencyEvents(t *testing.T) {
	b := commandtest.New(t)
	clock(b) // LATENCY HISTORY has one sample for each second
	admin, s, other := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	ticking(b, 30*time.Millisecond)
	exectest.Play(t, b, s, []exectest.Exchange{{"GET k", "$-1\r\n"}, {"LATENCY LATEST", "*0\r\n"}, {"LATENCY DOCTOR", "$…"}})
	b.Do(t, admin, "CONFIG", "SET", "latency-monitor-threshold", "25")
	b.Do(t, s, "GET", "k")
	b.Do(t, s, "KEYS", "*")
	got := b.Do(t, s, "LATENCY", "LATEST")
	if !strings.HasPrefix(got, "*2\r\n*4\r\n$7\r\ncommand\r\n") || !strings.Contains(got, "$12\r\nfast-command\r\n") || strings.Count(got, ":30\r\n") != 4 {
		t.Errorf("LATEST is %q", got)
	}
	if got := b.Do(t, s, "LATENCY", "HISTORY", "command"); !strings.HasPrefix(got, "*1\r\n*2\r\n:") || !strings.HasSuffix(got, ":30\r\n") {
		t.Errorf("HISTORY is %q", got)
	}
	if got := b.Do(t, s, "LATENCY", "GRAPH", "command"); !strings.Contains(got, "command - high 30 ms, low 30 ms (all time high 30 ms)") {
		t.Errorf("GRAPH is %q", got)
	}
	if got := b.Do(t, s, "LATENCY", "DOCTOR"); !strings.Contains(got, "fast-command: 1 latency spikes") {
		t.Errorf("DOCTOR is %q", got)
	}
	if got := b.Do(t, admin, "LATENCY", "LATEST"); !strings.HasPrefix(got, "*2\r\n") {
		t.Errorf("the node's events are %q", got)
	}
	ticking(b, 0) // or LATENCY itself would cause a latency event
	exectest.Play(t, b, other, []exectest.Exchange{{"LATENCY LATEST", "*0\r\n"}, {"LATENCY RESET", ":0\r\n"}})
	exectest.Play(t, b, s, []exectest.Exchange{{"LATENCY RESET command nosuch", ":1\r\n"}, {"LATENCY RESET", ":1\r\n"}})
}
