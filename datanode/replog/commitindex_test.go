package replog

import (
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// committing returns a record that carries the given commit index.
func committing(index, commit uint64) []byte {
	return append(AppendHeader(nil, &Entry{Kind: KindData, Index: index, Epoch: 1, CommitIndex: commit}), make([]byte, 100)...)
}

// TestCommitIndexAtOpen checks which commit index Open recovers after a process kill and after a power failure.
func TestCommitIndexAtOpen(t *testing.T) {
	lead := func(t *testing.T, l *Log) { must(t, l.LeadAlone()) }
	follow := func(t *testing.T, l *Log) { must(t, l.BecomeFollower()) }
	show := func(to uint64) func(*testing.T, *Log) {
		return func(t *testing.T, l *Log) {
			l.Commit(to + 2) // The commit index may be ahead of the local log.
			must(t, l.PersistCommitIndex(to))
		}
	}
	add := func(n int) func(*testing.T, *Log) { return func(t *testing.T, l *Log) { appendN(t, l, n, 10) } }
	syncAll := func(t *testing.T, l *Log) { must(t, l.Sync()); must(t, l.SyncStoredCommitIndex()) }
	noteAll := func(t *testing.T, l *Log) { must(t, l.Sync()); must(t, l.PersistSyncWatermark()) } // as the store does before its own fsyncs
	for _, c := range []struct {
		name        string
		steps       []func(*testing.T, *Log)
		killed, cut uint64 // The expected commit index after a kill, and after a power failure.
	}{
		{"no replica yet", []func(*testing.T, *Log){add(5), syncAll}, 5, 5},
		{"nothing shown", []func(*testing.T, *Log){follow, add(5), syncAll}, 0, 0},
		{"a part", []func(*testing.T, *Log){follow, add(5), show(2), syncAll, show(3)}, 3, 2},
		{"a primary", []func(*testing.T, *Log){follow, add(5), show(2), lead, add(2), syncAll}, 7, 7},
		{"a primary that follows", []func(*testing.T, *Log){lead, add(5), follow, add(3), syncAll, show(6)}, 6, 5},
		{"a cut below what was noted", []func(*testing.T, *Log){follow, add(5), show(5), func(t *testing.T, l *Log) { must(t, l.TruncateAfter(3)) }, follow, add(4), syncAll}, 3, 3},
		{"shown after the log's own note, before the store's fsync", []func(*testing.T, *Log){follow, add(5), noteAll, show(5), noteAll}, 5, 5},
		{"an entry that knows more", []func(*testing.T, *Log){follow, add(5), func(t *testing.T, l *Log) { must(t, l.Append(committing(6, 4))) }, syncAll, show(5)}, 5, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewCrashableMem()
			l := newTestLog(t, fs)
			for _, step := range c.steps {
				step(t, l)
			}
			cut := fs.CrashClone(vfs.CrashCloneCfg{})
			killed := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
			must(t, l.Close())
			for _, after := range []struct {
				what string
				fs   *vfs.MemFS
				want uint64
			}{{"a kill", killed, c.killed}, {"a power cut", cut, c.cut}} {
				for range 2 { // The second Open must recover the same index.
					l, err := Open(testOptions(after.fs))
					must(t, err)
					if got := l.Committed(); got != after.want {
						t.Errorf("after %s the commit index is %d, want %d", after.what, got, after.want)
					}
					must(t, l.PersistSyncWatermark())
					must(t, l.Close())
				}
			}
		})
	}
}

// The first release rewrites the watermark file without the commit index, and doesn't record which entries it applies. After it has run,
// the whole log must count as committed.
func TestCommitIndexOfTheFirstRelease(t *testing.T) {
	fs := vfs.NewMem()
	l := newTestLog(t, fs)
	must(t, l.BecomeFollower())
	appendN(t, l, 5, 10)
	must(t, l.PersistCommitIndex(2))
	must(t, l.Close())
	l, err := reopenWith(t, fs, watermarkSlots.Name, func(b []byte) []byte { return b[:commitSlots.At/4] })
	must(t, err)
	if got := l.Committed(); got != 5 {
		t.Errorf("the commit index is %d, want that of the whole log", got)
	}
	must(t, l.Close())
}

// On a full disk PersistCommitIndex fails, so that the caller doesn't apply the entries. It succeeds once there is space.
func TestNothingShownWithoutANote(t *testing.T) {
	full := false
	mem := vfs.NewMem()
	makeDir(t, mem)
	l, err := Create(testOptions(fullFS{mem, &full}), Start{History: "h"})
	must(t, err)
	must(t, l.BecomeFollower())
	appendN(t, l, 5, 10)
	full = true
	if err := l.PersistCommitIndex(3); !errors.Is(err, ErrFull) {
		t.Errorf("noted without room: %v", err)
	}
	full = false
	must(t, l.PersistCommitIndex(3))
	must(t, l.Close())
	l, err = Open(testOptions(mem))
	must(t, err)
	if got := l.Committed(); got != 3 {
		t.Errorf("the commit index is %d", got)
	}
	must(t, l.Close())
}
