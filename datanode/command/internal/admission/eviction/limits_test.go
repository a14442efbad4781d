package eviction

import (
	"math"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
)

func TestLimits(t *testing.T) {
	now := store.Counters{Keys: 10, Bytes: 1000}
	for _, tt := range []struct {
		name            string
		limits          Limits
		need            Usage
		exceeded, lacks bool
	}{
		{"no limits", Limits{}, Usage{1 << 40, 1 << 60}, false, false},
		{"the largest limits", Limits{math.MaxUint64, math.MaxUint64}, Usage{1, 1}, false, false},
		{"an exact fit", Limits{11, 1100}, Usage{1, 100}, false, false},
		{"one key too many", Limits{10, 0}, Usage{1, 100}, true, true},
		{"one byte too many", Limits{0, 1099}, Usage{1, 100}, true, true},
		{"too many keys, and a write that adds none", Limits{5, 0}, Usage{0, 100}, true, false},
	} {
		exceeded, lacks := tt.limits.WouldExceed(now, tt.need), tt.limits.LacksRoom(now, tt.need, tt.need)
		if exceeded != tt.exceeded || lacks != tt.lacks {
			t.Errorf("%s: exceeded is %v, and lacks is %v", tt.name, exceeded, lacks)
		}
	}
}
