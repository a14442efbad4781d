package replog

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestUncache: the kernel is told to forget nothing that somebody is about to read, or that isn't on the disk, and all else but the log's end.
func TestUncache(t *testing.T) {
	fs := vfs.NewMem()
	makeDir(t, fs)
	o := testOptions(fs)
	o.SegmentBytes = 3 << 20
	l, err := Create(o, Start{History: "h"})
	must(t, err)
	defer func() { must(t, l.Close()) }()
	starts := []uint64{0} // of each entry, from index 1 on; then the log's end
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
		for _, p := range l.uncachable(floor) {
			if p.to <= forgotten {
				t.Errorf("%s: offset %d once more", why, p.to)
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
	l.Uncache(160)
}
