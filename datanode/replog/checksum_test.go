package replog

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestSum checks that an entry's checksum doesn't depend on segment boundaries, and survives restarts and truncation. The checksum is also
// known for the entry just before the first retained one.
func TestSum(t *testing.T) {
	entry := func(i int) []byte { return record(uint64(i), 1, "", fmt.Appendf(nil, "%01000d", i)) }
	want := func(i int) uint32 { return Checksum(entry(i)[RecordHeader:]) }
	expect := func(l *Log, i int, sum *uint32) {
		t.Helper()
		got, err := l.EntryChecksum(uint64(i))
		must(t, err)
		if (got == nil) != (sum == nil) || got != nil && *got != *sum {
			t.Errorf("entry %d: got %v, want %v", i, got, sum)
		}
	}
	known := func(l *Log, i int) {
		t.Helper()
		sum := want(i)
		expect(l, i, &sum)
	}
	fs := vfs.NewMem()
	l := newTestLog(t, fs)
	for i := 1; i <= 50; i++ {
		must(t, l.Append(entry(i)))
	}
	expect(l, 0, nil)
	expect(l, 51, nil)
	for i := 1; i <= 50; i++ {
		known(l, i)
	}
	must(t, l.Sync())
	l.opts.RetainBytes = 20 << 10
	must(t, l.ApplyRetention(50))
	first := int(l.State().First)
	if first == 1 {
		t.Fatal("nothing was dropped")
	}
	expect(l, first-2, nil)
	known(l, first-1)
	must(t, l.TruncateAfter(45))
	known(l, 45)
	expect(l, 46, nil)
	must(t, l.Close())

	l, err := Open(testOptions(fs))
	must(t, err)
	known(l, first-1)
	known(l, 45)
	must(t, l.Append(record(46, 1, "", []byte("another"))))
	if got, err := l.EntryChecksum(46); err != nil || got == nil || *got == want(46) {
		t.Errorf("another entry 46 has the checksum %v (%v) of the first", got, err)
	}
	must(t, l.Close())

	sum := want(45)
	other := vfs.NewMem()
	makeDir(t, other)
	l, err = Create(testOptions(other), Start{History: "h", Epoch: 1, Index: 45, Sum: &sum})
	must(t, err)
	known(l, 45)
	must(t, l.Append(entry(46)))
	known(l, 45)
	known(l, 46)
	must(t, l.Close())
	if _, err := l.EntryChecksum(46); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// A new segment's header has the checksum of the previous entry. Append must not read that entry back: it may be as large as a whole
// transaction, and all writers would wait.
func TestAppendReadsNothing(t *testing.T) {
	read := 0
	l := newTestLog(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt {
			read++
		}
		return nil
	})))
	for i := 1; i <= 50; i++ {
		must(t, l.Append(record(uint64(i), 1, "", make([]byte, 1000))))
	}
	if len(l.segs) < 3 || read > 0 {
		t.Errorf("%d reads for %d segments", read, len(l.segs))
	}
	must(t, l.Close())
}
