package diskshare

import (
	"testing"
	"time"
)

func TestGrowthFades(t *testing.T) {
	var g Growth
	g.Add(1, -1<<30)
	g.Add(1, 3<<20)
	g.Add(2, 1<<20)
	if id, bytes, all := g.Fastest(); id != 1 || bytes != 3<<20 || all != 4<<20 {
		t.Errorf("namespace %d has grown by %d of %d bytes", id, bytes, all)
	}
	for minute := range int64(120) {
		g.Fade(time.Unix(60*minute, 0))
		g.Add(2, 1<<20)
	}
	if id, _, _ := g.Fastest(); id != 2 || len(g.bytes) != 1 {
		t.Errorf("after two hours, namespace %d leads, and %d are tracked", id, len(g.bytes))
	}
}

func TestTrend(t *testing.T) {
	const end = 3600
	for name, c := range map[string]struct {
		at   func(second int64) (data, disk int64)
		want float64
	}{
		"steady":     {func(s int64) (int64, int64) { return 100 * s, 110 * s }, 110},
		"compressed": {func(s int64) (int64, int64) { return 100 * s, 25 * s }, 25},
		"overwrites": {func(s int64) (int64, int64) { return 0, 100 * s }, 0},
		"just begun": {func(s int64) (int64, int64) { return max(s-3590, 0) * 100, max(s-3590, 0) * 100 }, 100},
		"ended":      {func(s int64) (int64, int64) { return min(s, 3000) * 100, min(s, 3000) * 100 }, 0},
		"slowed":     {func(s int64) (int64, int64) { return min(s, 1000)*100 + s, min(s, 1000)*100 + s }, 1},
	} {
		var trend Trend
		var got float64
		for second := range int64(end) {
			data, disk := c.at(second)
			got, _ = trend.Observe(Sample{At: time.Unix(second, 0), DataBytes: data, DiskBytes: disk})
		}
		if got != c.want {
			t.Errorf("%s: %v bytes a second, want %v", name, got, c.want)
		}
	}
}

func TestSpendingIsBoundedByTheLoss(t *testing.T) {
	var g Growth
	g.ObserveFree(1000)
	g.Spend(1, 10, Cost{SpentBytes: 300})
	for _, c := range []struct{ free, want int64 }{{1000, 0}, {900, 100}, {500, 300}, {1200, 0}} {
		g.ObserveFree(c.free)
		if got := g.Spent(1); got != c.want || g.Of(1) != c.want || g.Spent(2) != 0 {
			t.Errorf("with %d bytes free, the tenant has spent %d, want %d", c.free, got, c.want)
		}
	}
}
