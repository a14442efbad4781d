package idlegc

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"testing"
)

func readRuntime() (now settings, collections uint64) {
	samples := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/cycles/forced:gc-cycles"}}
	metrics.Read(samples)
	return settings{int(int32(samples[0].Value.Uint64())), debug.SetMemoryLimit(-1)}, samples[1].Value.Uint64()
}

func TestCollectionsFollowAllocations(t *testing.T) {
	const mib = 1 << 20
	usual := settings{150, 3000 * mib}
	defer debug.SetGCPercent(debug.SetGCPercent(usual.percent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(usual.limit))
	var c controller
	for range c.growth.live {
		c.growth.record(1000 * mib)
	}
	now := readHeap()
	for _, step := range []struct {
		name                   string
		checks                 int
		liveMiB, allocationMiB uint64
		want                   settings
		collections            uint64
	}{
		{"small and idle", 10, 50, 1, usual, 0},
		{"busy", 10, 400, 100, usual, 0},
		{"a pause", idleChecks - 1, 400, 0, usual, 0},
		{"idle", 1000, 400, 0, settings{-1, 1600 * mib}, 1},
		{"a trickle", 250, 400, 1, settings{-1, 1600 * mib}, 2},
		{"near the configured limit", 1, 1000, 0, settings{-1, usual.limit}, 0},
		{"light traffic", 100, 400, 16, settings{-1, 1600 * mib}, 4},
		{"busy again", 1, 400, 100, usual, 0},
	} {
		_, before := readRuntime()
		now.live = step.liveMiB * mib
		now.scanned = now.live
		for range step.checks {
			now.allocated += step.allocationMiB * mib
			c.check(now)
		}
		if got, after := readRuntime(); got != step.want || after-before != step.collections {
			t.Errorf("%s: got %+v and %d collections, want %+v and %d", step.name, got, after-before, step.want, step.collections)
		}
	}
}

func TestGrowingHeapGetsLessRoom(t *testing.T) {
	const mib = 1 << 20
	usual := settings{defaultPercent, 3000 * mib}
	defer debug.SetGCPercent(debug.SetGCPercent(usual.percent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(usual.limit))
	var c controller
	now := readHeap()
	for _, step := range []struct {
		name                string
		checks              int
		liveMiB, scannedMiB uint64
		percent             int
	}{
		{"caches fill", 1, 400, 50, 100},
		{"settled", 2 * settleChecks, 400, 400, 100},
		{"a little growth", 1, 500, 500, 60},
		{"more growth", 1, 600, 600, 33},
		{"the least room in bytes", 1, 640, 640, 30},
		{"the least room in percent", 1, 1000, 1000, percentMin},
		{"back", 1, 400, 400, 100},
		{"the same again", settleChecks - 5, 1000, 1000, percentMin},
		{"a minute after the first time", 4, 1000, 1000, 100},
		{"five minutes without the burst", 5 * settleChecks, 400, 400, 100},
		{"the burst again", 1, 1000, 1000, 100},
		{"an hour without the burst", 60 * settleChecks, 400, 400, 100},
		{"the burst is new again", 1, 1000, 1000, percentMin},
	} {
		now.live = step.liveMiB * mib
		now.scanned = step.scannedMiB * mib
		for range step.checks {
			now.allocated += 100 * mib
			c.check(now)
		}
		if got, _ := readRuntime(); got != (settings{step.percent, usual.limit}) {
			t.Errorf("%s: got %+v, want %d percent", step.name, got, step.percent)
		}
	}
}

func TestTwoNodesRestoreTheSettings(t *testing.T) {
	usual := settings{defaultPercent, 3000 << 20}
	defer debug.SetGCPercent(debug.SetGCPercent(usual.percent))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(usual.limit))
	var nodes sync.WaitGroup
	for range 2 {
		nodes.Go(func() {
			var c controller
			for range 50_000 {
				c.setPercent(-1)
				runtime.Gosched()
				c.restoreSettings()
			}
		})
	}
	nodes.Wait()
	if got, _ := readRuntime(); got != usual {
		t.Errorf("got %+v, want %+v", got, usual)
	}
}
