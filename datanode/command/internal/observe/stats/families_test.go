package stats

import (
	"testing"
	"time"
)

// BenchmarkObserve measures the cost of the namespace metrics per command.
func BenchmarkObserve(b *testing.B) {
	ns := new(Namespace)
	b.ReportAllocs()
	for b.Loop() {
		ns.recordFamilyLatency(3, 1, 150*time.Microsecond)
	}
}

// A duration equal to a bucket's bound falls into that bucket. A duration above all bounds is counted too.
func TestObserve(t *testing.T) {
	ns := new(Namespace)
	for _, d := range durationBounds {
		ns.recordFamilyLatency(0, 1, d)
	}
	ns.recordFamilyLatency(0, 2, 3*time.Hour)
	s := ns.Totals()
	for i, n := range s.Families[0].buckets {
		if want := uint64(1 + i/len(durationBounds)); n != want {
			t.Errorf("bucket %d has %d, not %d", i, n, want)
		}
	}
	if got := s.Families[0].Nanos; got < uint64(3*time.Hour) {
		t.Errorf("the time is %d", got)
	}
}
