package command

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// BenchmarkObserve measures the cost of the namespace metrics per command.
func BenchmarkObserve(b *testing.B) {
	st := new(namespaceState)
	b.ReportAllocs()
	for b.Loop() {
		st.counters.observe(3, 1, 150*time.Microsecond)
	}
}

// BenchmarkAccount measures the cost of all command counters for a pipeline of 16 commands, which are either all the same or alternate.
func BenchmarkAccount(b *testing.B) {
	e := &Executor{table: NewTable(All())}
	e.stats.commands = make([]commandStats, len(e.table.list))
	s := &Session{ns: boundNamespace{state: new(namespaceState)}, registry: NewRegistry()}
	for _, names := range [][]string{{"get"}, {"get", "hget"}} {
		plan := make([]planned, 16)
		for i := range plan {
			plan[i] = planned{cmd: e.table.lookup(names[i%len(names)]), kind: kindData}
		}
		b.Run(names[len(names)-1], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				e.countCommands(s, plan, 3*time.Microsecond)
			}
		})
	}
}

// A duration equal to a bucket's bound falls into that bucket. A duration above all bounds is counted too.
func TestObserve(t *testing.T) {
	st := new(namespaceState)
	for _, d := range durationBounds {
		st.counters.observe(0, 1, d)
	}
	st.counters.observe(0, 2, 3*time.Hour)
	s := st.counters.sums()
	for i, n := range s.families[0].buckets {
		if want := uint64(1 + i/len(durationBounds)); n != want {
			t.Errorf("bucket %d has %d, not %d", i, n, want)
		}
	}
	if got := s.families[0].nanos; got < uint64(3*time.Hour) {
		t.Errorf("the time is %d", got)
	}
}

// Error replies that a batch discards aren't counted. The errors that replace them are counted by code.
func TestErrorCodes(t *testing.T) {
	r := family.NewReply(0)
	r.Error("WRONGTYPE no")
	r.ResetErrorCounts()
	r.Error("MAYBE who knows")
	r.Error("NOVEL code")
	r.RawReply([]byte("-LIMIT keys\r\n"))
	r.RawReply([]byte("+OK\r\n"))
	got := map[string]uint32{}
	for i, n := range r.ErrorCounts() {
		if n > 0 {
			got[family.ErrorCode(i)] = n
		}
	}
	if len(got) != 3 || got["MAYBE"] != 1 || got["other"] != 1 || got["LIMIT"] != 1 {
		t.Errorf("counted %v", got)
	}
}
