package command

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
)

// BenchmarkAccount measures the cost of all command counters for a pipeline of 16 commands, which are either all the same or alternate.
func BenchmarkAccount(b *testing.B) {
	e := &Executor{table: NewTable(All())}
	e.stats.counters = stats.NewNode(len(e.table.list), nil, nil)
	s := &Session{ns: boundNamespace{state: new(namespaceState)}, registry: NewRegistry()}
	for _, names := range [][]string{{"get"}, {"get", "hget"}} {
		plan := make([]planned, 16)
		for i := range plan {
			plan[i] = planned{cmd: e.table.lookup(names[i%len(names)]), kind: kindData}
		}
		b.Run(names[len(names)-1], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				e.stats.countCommands(s, plan, 3*time.Microsecond)
			}
		})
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
	for i, n := range r.ErrorCountsByCode() {
		if n > 0 {
			got[family.ErrorCode(i)] = n
		}
	}
	if len(got) != 3 || got["MAYBE"] != 1 || got["other"] != 1 || got["LIMIT"] != 1 {
		t.Errorf("counted %v", got)
	}
}
