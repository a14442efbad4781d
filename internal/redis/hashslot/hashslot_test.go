package hashslot

import (
	"math"
	"testing"
)

func TestDivideCoversAllSlotsAndLimits(t *testing.T) {
	for n := 1; n <= 256; n++ {
		for _, limit := range []uint64{0, 1000, 1<<40 + 7, math.MaxUint64} {
			next, sum := 0, uint64(0)
			for _, r := range All().Divide(n) {
				if r.First != next || r.Len() < Count/n || r.Len() > Count/n+1 {
					t.Fatalf("%d parts: the range after slot %d is %v", n, next-1, r)
				}
				next, sum = r.Last+1, sum+r.Share(limit)
			}
			if next != Count || sum != limit {
				t.Fatalf("%d parts have %d slots and %d of the limit %d", n, next, sum, limit)
			}
		}
	}
}

func TestShareOfSmallLimitIsStillALimit(t *testing.T) {
	if got := (Range{0, 63}).Share(2); got != 1 {
		t.Errorf("the share is %d, want 1", got)
	}
}
