package grouptest

import (
	"cmp"
	"flag"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var (
	schedules = flag.Int("schedules", 0, "random schedules that TestSimulate takes; 0: by the test tier")
	seed      = flag.Uint64("seed", 1, "of the first one; each has the next")
	steps     = flag.Int("steps", 200, "of each schedule")
)

func TestSimulate(t *testing.T) {
	began, count := time.Now(), cmp.Or(*schedules, sizetest.Pick(t, 500, 2000))
	for i := range count {
		if v := Simulate(*seed+uint64(i), *steps); v != nil {
			t.Fatalf("seed %d, after %d schedules: %v", *seed+uint64(i), i+1, v)
		}
	}
	t.Logf("%d schedules of %d steps in %v", count, *steps, time.Since(began).Round(time.Millisecond))
}
