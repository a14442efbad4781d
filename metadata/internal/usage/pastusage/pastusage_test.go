package pastusage

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/internal/base/histogram"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// at returns the time that is some steps after the start of a step.
func at(step int) time.Time { return time.Unix(1_800_000_000, 0).Add(time.Duration(step) * Step) }

func commands(n, keys uint64) Sample {
	return Sample{Activity: &atollpb.NamespaceActivity{Commands: n}, Size: Size{Keys: keys}, Owner: true, Before: &Size{}}
}

// show formats each point as step:commands/covered milliseconds:keys.
func show(h *Store, step int, q Query) string {
	q.Primary, q.Members, q.Created = "primary", []string{"replica"}, at(0)
	var out []string
	for _, p := range h.Points(at(step), q) {
		out = append(out, fmt.Sprintf("%d:%d/%d:%d", time.UnixMilli(p.AtMs).Sub(at(0))/Step, p.Activity.Commands, p.CoveredMs, p.Keys))
	}
	return strings.Join(out, " ")
}

func TestPoints(t *testing.T) {
	h := New(BytesMax)
	check := func(what string, step int, q Query, want string) {
		t.Helper()
		if got := show(h, step, q); got != want {
			t.Errorf("%s: got %q, want %q", what, got, want)
		}
	}
	h.RecordCoverage(at(-1), "primary", 30_000)
	h.RecordCoverage(at(0), "primary", 30_000)
	h.RecordCoverage(at(1), "primary", 1000)
	h.Add(at(1), 1, commands(10, 5))
	check("the step in progress", 1, Query{ID: 1}, "0:0/30000:0 1:10/1000:5")
	h.RecordCoverage(at(1), "replica", 2000)
	h.Add(at(1), 1, Sample{Activity: &atollpb.NamespaceActivity{Commands: 1}, Size: Size{Keys: 99}})
	check("a replica adds commands but no size", 1, Query{ID: 1}, "0:0/30000:0 1:11/1000:5")
	h.RecordCoverage(at(3), "primary", 30_000)
	h.RecordCoverage(at(4), "primary", 30_000)
	h.Add(at(4), 1, Sample{Size: Size{Keys: 2}, Owner: true})
	check("an unseen step, an idle one, and expiry", 5, Query{ID: 1}, "0:0/30000:0 1:11/2000:5 3:0/30000:5 4:0/30000:2")
	h.Add(at(5), 2, Sample{Size: Size{Keys: 7}, Owner: true, Before: &Size{Keys: 7}})
	if len(h.byID) != 1 {
		t.Error("an idle namespace has a series")
	}
	check("an idle namespace", 5, Query{ID: 2, Size: &Size{Keys: 7}}, "0:0/30000:7 1:0/2000:7 3:0/30000:7 4:0/30000:7")
	check("an unknown size", 5, Query{ID: 2}, "")
	h.RecordCoverage(at(5), "primary", 1000)
	h.Add(at(0), 3, Sample{Activity: &atollpb.NamespaceActivity{Commands: 1 << 40}, Size: Size{Keys: 4}})
	check("an unknown past, a clock set back and an overflow", 5, Query{ID: 3}, "5:4294967295/1000:4")
	h.RecordCoverage(at(122), "primary", 1000)
	h.Add(at(122), 1, commands(1, 3))
	check("an hour later", 122, Query{ID: 1}, "3:0/30000:5 4:0/30000:2 5:0/1000:2 122:1/1000:3")
	check("two hours later", 242, Query{ID: 1, Size: &Size{}}, "")
	if h.bytes != 0 || len(h.byID)+len(h.nodes) != 0 {
		t.Errorf("%d bytes, %d series and %d nodes remain", h.bytes, len(h.byID), len(h.nodes))
	}
}

// The latencies of a step are merged over its reports, and don't reach into the next step.
func TestLatencies(t *testing.T) {
	h := New(BytesMax)
	report := func(step int, n uint64, each time.Duration) {
		h.RecordCoverage(at(step), "primary", 1000)
		h.Add(at(step), 1, Sample{Activity: &atollpb.NamespaceActivity{
			ExecutionNs: n * uint64(each), Latencies: map[uint32]uint64{uint32(histogram.BucketOf(each)): n}, DiskReadBytes: 1, LoggedBytes: 2, EvictedKeys: 3,
		}})
	}
	report(0, 2, time.Millisecond)
	report(0, 98, 0)
	report(1, 1, time.Microsecond)
	var got []uint64
	for _, p := range h.Points(at(1), Query{ID: 1, Primary: "primary"}) {
		got = append(got, p.LatencyMeanNs, p.LatencyP99Ns, p.Activity.DiskReadBytes, p.Activity.LoggedBytes, p.Activity.EvictedKeys)
	}
	if want := "[20000 1048576 2 4 6 1000 1024 1 2 3]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// A namespace keeps its past usage when it moves to a group whose nodes have only just begun to report.
func TestMoveToANewGroup(t *testing.T) {
	h := New(BytesMax)
	h.RecordCoverage(at(0), "former", 30_000)
	h.Add(at(0), 1, commands(10, 5))
	h.RecordCoverage(at(1), "former", 30_000)
	h.RecordCoverage(at(1), "primary", 1000)
	h.Add(at(1), 1, commands(10, 5))
	h.RecordCoverage(at(2), "former", 2000)
	h.RecordCoverage(at(2), "primary", 1000)
	if got, want := show(h, 2, Query{ID: 1, Moved: at(1)}), "0:10/30000:5 1:10/30000:5 2:0/1000:5"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	// After the move, the former group's reports don't hide an outage of the new group.
	h.RecordCoverage(at(3), "former", 30_000)
	h.RecordCoverage(at(4), "primary", 1000)
	if got, want := show(h, 4, Query{ID: 1, Moved: at(1)}), "0:10/30000:5 1:10/30000:5 2:0/1000:5 4:0/1000:5"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLeastRecentlyActiveIsDropped(t *testing.T) {
	h := New(3*seriesBytes + 2*int(unsafe.Sizeof(point{})))
	for step, id := range []uint64{1, 2, 1, 3} {
		h.RecordCoverage(at(step), "primary", 1)
		h.Add(at(step), id, commands(id, 1))
	}
	// Namespace 2 must not be shown as idle in the step in which it was active.
	for id, want := range map[uint64]string{1: "0:1/1:1 1:0/1:1 2:1/1:1 3:0/1:1", 2: "2:0/1:1 3:0/1:1"} {
		if got := show(h, 3, Query{ID: id, Size: &Size{Keys: 1}}); got != want {
			t.Errorf("namespace %d: got %q, want %q", id, got, want)
		}
	}
}

// TestMemoryIsBounded compares the heap with the bound, for namespaces that are always active and for those that are
// active once.
func TestMemoryIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	for _, c := range []struct{ namespaces, steps int }{{5000, 130}, {7000, 130}, {400_000, 1}} {
		before, h, sample := heap(), New(BytesMax), commands(1, 1)
		sample.Activity.Latencies = map[uint32]uint64{10: 1, 11: 1, 12: 1}
		for step := range c.steps {
			for id := range c.namespaces {
				h.Add(at(step), uint64(id), sample)
			}
		}
		used := heap() - before
		t.Logf("%d namespaces for %d steps: %d have a series, in %.1f MiB, %d bytes each", c.namespaces, c.steps, len(h.byID), float64(used)/(1<<20), used/len(h.byID))
		if used > BytesMax {
			t.Errorf("%d bytes are used", used)
		}
	}
}
