package replog

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// readFiles reads the entries after an index from the directory "links", and compares their payloads with want. It returns the first and
// the last index.
func readFiles(t *testing.T, fs vfs.FS, after uint64, want func(index uint64) []byte) (first, last uint64) {
	t.Helper()
	files, err := OpenFiles(fs, "links")
	must(t, err)
	must(t, files.ReadEntries(t.Context(), after, func(body []byte) error {
		var e Entry
		must(t, e.Decode(body))
		if first == 0 {
			first = e.Index
		}
		if string(e.Payload) != string(want(e.Index)) {
			t.Fatalf("entry %d is another", e.Index)
		}
		last = e.Index
		return nil
	}))
	return first, last
}

// The linked segments have every entry since the first call of HardLinkSegments, despite retention, truncation and process exit.
func TestLinks(t *testing.T) {
	fs := vfs.NewMem()
	l := newTestLog(t, fs)
	must(t, fs.MkdirAll("links", 0o755))
	appendN(t, l, 100, 100)
	must(t, l.HardLinkSegments("links"))
	appendN(t, l, 400, 100) // These go to segments that aren't linked yet.
	must(t, l.Sync())
	l.scarce.Store(true)
	must(t, l.ApplyRetention(450))
	if st := l.State(); st.First < 400 {
		t.Fatalf("retention has left entry %d", st.First)
	}
	want := func(i uint64) []byte { return payloadOf(i, 100) }
	must(t, l.HardLinkSegments("links"))
	if first, last := readFiles(t, fs, 0, want); first != 1 || last != 500 {
		t.Errorf("there are entries %d to %d", first, last)
	}
	// New entries replace the old ones after a truncation, and after a torn tail in a segment whose number is reused.
	must(t, l.TruncateAfter(470))
	for i := uint64(471); i <= 480; i++ {
		must(t, l.Append(record(i, 2, "", []byte("new"))))
	}
	must(t, l.HardLinkSegments("links"))
	changed := func(i uint64) []byte {
		if i > 470 {
			return []byte("new")
		}
		return want(i)
	}
	if _, last := readFiles(t, fs, 200, changed); last != 480 {
		t.Errorf("after a cut the last is %d", last)
	}
	must(t, l.Close())
	l, err := Open(testOptions(fs))
	must(t, err)
	defer func() { must(t, l.Close()) }()
	must(t, l.HardLinkSegments("links"))
	must(t, l.Append(record(481, 2, "", []byte("new"))))
	must(t, l.HardLinkSegments("links"))
	if _, last := readFiles(t, fs, 480, changed); last != 481 {
		t.Errorf("after a restart the last is %d", last)
	}
	files, err := OpenFiles(fs, "links")
	must(t, err)
	must(t, files.Prune(300))
	spans, err := files.Spans(t.Context())
	must(t, err)
	if len(spans) != 1 || spans[0].First < 200 || spans[0].First > 301 || spans[0].Last != 481 || spans[0].History != "h" {
		t.Errorf("the spans are %+v", spans)
	}
	if err := files.ReadEntries(t.Context(), 100, func([]byte) error { return nil }); !errors.Is(err, ErrGone) {
		t.Errorf("what was pruned: %v", err)
	}
}

// The links keep the segments that a truncation has removed from the log. Their entries must not reappear when Prune
// removes the segment that superseded them.
func TestPruneAfterTruncation(t *testing.T) {
	fs := vfs.NewMem()
	l := newTestLog(t, fs)
	must(t, fs.MkdirAll("links", 0o755))
	appendN(t, l, 300, 100)
	must(t, l.HardLinkSegments("links"))
	const cut, last = 100, 600
	must(t, l.TruncateAfter(cut))
	for i := uint64(cut + 1); i <= last; i++ { // These entries are smaller, so their segments span more indexes.
		must(t, l.Append(record(i, 2, "", []byte("new"))))
	}
	must(t, l.HardLinkSegments("links"))
	must(t, l.Close())
	want := func(i uint64) []byte {
		if i > cut {
			return []byte("new")
		}
		return payloadOf(i, 100)
	}
	files, err := OpenFiles(fs, "links")
	must(t, err)
	must(t, files.Prune(last-1))
	reopened, err := OpenFiles(fs, "links")
	must(t, err)
	if first, end := readFiles(t, fs, reopened.segs[0].firstIndex-1, want); first <= cut+1 || end != last {
		t.Errorf("entries %d to %d are left", first, end)
	}
	if names, err := fs.List("links"); err != nil || len(names) != len(files.segs) {
		t.Errorf("%d segments are in use, and the files are %q, %v", len(files.segs), names, err)
	}
}

// A power failure must not leave links to segments that the log has lost. Their entries would be replayed, and would
// hide the new entries with the same indexes.
func TestLinksAfterPowerFailure(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := newTestLog(t, fs)
	must(t, fs.MkdirAll("links", 0o755))
	must(t, diskfile.SyncDir(fs, ""))
	appendN(t, l, 100, 100)
	must(t, l.Sync())
	appendN(t, l, 200, 100)
	must(t, l.HardLinkSegments("links"))
	appendN(t, l, 100, 100)
	// The kernel writes back the content of the linked files, but not the log's directory.
	names, err := fs.List("links")
	must(t, err)
	for _, name := range names {
		f, err := fs.OpenReadWrite(fs.PathJoin("links", name), vfs.WriteCategoryUnspecified)
		must(t, err)
		must(t, errors.Join(f.Sync(), f.Close()))
	}
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, l.Close())

	l, err = Open(testOptions(crashed))
	must(t, err)
	defer func() { must(t, l.Close()) }()
	survived := l.State().Last
	want := func(i uint64) []byte {
		if i > survived {
			return []byte("new")
		}
		return payloadOf(i, 100)
	}
	if _, last := readFiles(t, crashed, 0, func(i uint64) []byte { return payloadOf(i, 100) }); last != survived {
		t.Errorf("the links end at entry %d, and the log at %d", last, survived)
	}
	for i := survived + 1; i <= survived+100; i++ { // These entries are smaller, so they reuse fewer segment numbers.
		must(t, l.Append(record(i, 2, "", []byte("new"))))
	}
	must(t, l.HardLinkSegments("links"))
	if _, last := readFiles(t, crashed, 0, want); last != survived+100 {
		t.Errorf("after new entries the links end at entry %d, and the log at %d", last, survived+100)
	}
}

// A missing or corrupt segment in the middle is reported as a gap, and reading never skips it.
func TestFilesWithAGap(t *testing.T) {
	for _, kind := range []string{"missing", "cut", "flipped"} {
		t.Run(kind, func(t *testing.T) {
			fs := vfs.NewMem()
			now := time.UnixMilli(0)
			l := newTestLog(t, fs)
			must(t, fs.MkdirAll("links", 0o755))
			for range 300 {
				now = now.Add(time.Second)
				i := l.State().Last + 1
				must(t, l.Append(append(AppendHeader(nil, &Entry{Kind: KindData, Index: i, Epoch: 1, TimeMS: now.UnixMilli()}), payloadOf(i, 100)...)))
			}
			must(t, l.HardLinkSegments("links"))
			must(t, l.Close())
			bad := "links/" + segmentName(3)
			f, err := fs.Open(bad)
			must(t, err)
			b := make([]byte, 16<<10)
			n, _ := f.ReadAt(b, 0)
			must(t, f.Close())
			must(t, fs.Remove(bad))
			switch b = b[:n]; kind {
			case "cut":
				b = b[:n/2]
			case "flipped":
				b[n/2] ^= 1
			}
			if kind != "missing" {
				f, err := fs.Create(bad, vfs.WriteCategoryUnspecified)
				must(t, err)
				_, err = f.Write(b)
				must(t, errors.Join(err, f.Close()))
			}
			files, err := OpenFiles(fs, "links")
			must(t, err)
			last := uint64(0)
			err = files.ReadEntries(context.Background(), 0, func(body []byte) error {
				last++
				if BodyIndex(body) != last {
					t.Fatalf("entry %d after %d", BodyIndex(body), last-1)
				}
				return nil
			})
			if !errors.Is(err, ErrGone) && !errors.Is(err, ErrDamaged) || last == 0 || last > 200 {
				t.Errorf("a read ends at %d: %v", last, err)
			}
			spans, err := files.Spans(t.Context())
			must(t, err)
			if end := spans[len(spans)-1]; end.Last != 300 || end.ToMS != 300_000 || spans[0].First != 1 || spans[0].FromMS != 1000 {
				t.Errorf("the spans are %+v", spans)
			}
			// Only a full read finds a bit flip.
			if kind != "flipped" && (len(spans) != 2 || spans[0].Last != last || spans[0].ToMS != int64(last)*1000) {
				t.Errorf("the spans are %+v, and the last entry before the gap is %d", spans, last)
			}
		})
	}
}
