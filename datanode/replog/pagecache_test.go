package replog

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// EvictFromPageCache evicts the log from the page cache, except for its end, entries that are about to be read, and data that isn't on disk yet.
func TestUncache(t *testing.T) {
	fs := vfs.NewMem()
	makeDir(t, fs)
	o := testOptions(fs)
	o.SegmentBytes = 3 << 20
	l, err := Create(o, Start{History: "h"})
	must(t, err)
	defer func() { must(t, l.Close()) }()
	starts := []uint64{0} // The offset of each entry, from index 1 on, then the log's end.
	for index := range uint64(160) {
		starts = append(starts, l.State().EndOffset)
		must(t, l.Append(record(index+1, 1, "", make([]byte, markEvery))))
		if index+1 == 80 {
			must(t, l.Sync())
		}
	}
	forgotten := uint64(0)
	want := func(floor, upTo uint64, why string) {
		t.Helper()
		for _, p := range l.takeEvictableRanges(floor) {
			if p.from != forgotten || p.to <= p.from {
				t.Errorf("%s: from offset %d to %d, after %d", why, p.from, p.to, forgotten)
			}
			forgotten = p.to
		}
		if forgotten != upTo {
			t.Errorf("%s: forgotten up to offset %d, want %d", why, forgotten, upTo)
		}
	}
	want(10, starts[11], "the applier is at entry 10")
	pin, err := l.Pin(60)
	must(t, err)
	want(160, starts[61], "a follower is at entry 60")
	pin.Release()
	want(160, starts[81], "entry 80 is fsynced")
	must(t, l.Sync())
	want(160, l.State().EndOffset-cachedBytes, "nobody needs any")
	must(t, l.Append(record(161, 1, "", make([]byte, uncacheMax+cachedBytes))))
	must(t, l.Sync())
	forgotten += uncacheMax
	steps := 0
	if more := l.EvictFromPageCache(161, func() { steps++ }); !more || steps < uncacheMax/uncacheStep {
		t.Errorf("%d bytes were forgotten in %d steps; there is more: %v", uncacheMax, steps, more)
	}
	want(161, l.State().EndOffset-cachedBytes, "one call has left the rest")
	if l.EvictFromPageCache(161, func() {}) {
		t.Error("there is more after all was forgotten")
	}
}
