package replog

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A pin holds entries beyond the retention limit, but only up to a bound.
func TestPinHoldsWithinItsBound(t *testing.T) {
	fs := vfs.NewMem()
	if err := fs.MkdirAll("log", 0o755); err != nil {
		t.Fatal(err)
	}
	l, err := Create(Options{FS: fs, Dir: "log", SegmentBytes: 1000, RetainBytes: 2000, RetainAge: time.Hour, Now: time.Now}, Start{})
	if err != nil {
		t.Fatal(err)
	}
	pin, err := l.Pin(0)
	if err != nil {
		t.Fatal(err)
	}
	defer pin.Release()
	grow := func(to uint64) {
		for l.State().EndOffset < to {
			rec := append(AppendHeader(nil, &Entry{Kind: KindData, Epoch: 1, Index: l.State().Last + 1}), make([]byte, 400)...)
			if err := l.Append(rec); err != nil {
				t.Fatal(err)
			}
		}
		if err := l.Sync(); err != nil {
			t.Fatal(err)
		}
		if err := l.ApplyRetention(l.State().Last); err != nil {
			t.Fatal(err)
		}
	}
	grow(7000)
	if first := l.State().First; first != 1 {
		t.Errorf("the log begins at %d though entry 1 is pinned", first)
	}
	l.SetFreeBytes(200_000, false)
	grow(20_000)
	if first := l.State().First; first != 1 {
		t.Errorf("the log begins at %d though entry 1 is pinned, and the disk has room", first)
	}
	l.SetFreeBytes(10_000, false)
	grow(21_000)
	if st := l.State(); st.First == 1 {
		t.Error("a pin held the log beyond its bound")
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestRetentionForStandbysYields(t *testing.T) {
	for _, connected := range []bool{false, true} {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		options := Options{FS: vfs.NewMem(), Dir: "log", SegmentBytes: 1000, RetainBytes: 2000, RetainAge: time.Hour, Now: time.Now}
		if !connected {
			options.NeededAfter = func(uint64) uint64 { return 0 }
		}
		must(options.FS.MkdirAll("log", 0o755))
		l, err := Create(options, Start{})
		must(err)
		if connected {
			pin, err := l.Pin(0)
			must(err)
			pin.SetYielding(true)
		}
		for i := range uint64(12) {
			must(l.Append(append(AppendHeader(nil, &Entry{Kind: KindData, Epoch: 1, Index: i + 1}), make([]byte, 400)...)))
		}
		must(l.Sync())
		for _, scarce := range []bool{false, true} {
			l.SetFreeBytes(100_000, scarce)
			must(l.ApplyRetention(12))
			if first := l.State().First; (first > 1) != scarce {
				t.Errorf("connected %t, low disk %t: the log begins at %d", connected, scarce, first)
			}
		}
		must(l.Close())
	}
}
