package kvrocks_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/importer/kvrocks"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
)

// fromReplica makes a replica the import's source, and returns its primary.
func fromReplica(t *testing.T) (w *world, primary *kvrockstest.Instance) {
	w = newWorld(t, kvrockstest.Options{Config: map[string]string{"repl-namespace-enabled": "yes"}})
	w.fill(3)
	primary, w.source = w.source, w.source.StartReplica()
	return w, primary
}

// interrupt runs an import until all is copied.
func (w *world) interrupt() {
	w.t.Helper()
	ctx, stop := context.WithCancel(w.t.Context())
	defer stop()
	if err := w.run(ctx, false, stop); !errors.Is(err, context.Canceled) {
		w.t.Fatalf("the import ends with %v", err)
	}
}

// A full sync gives a replica other writes under the same sequence numbers, between two runs or between two polls. The
// new history is as long as the old one or longer, and has the same last write.
func TestOtherHistory(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		running bool
		more    []string
	}{"interrupted": {}, "running": {running: true}, "running, longer": {running: true, more: []string{"SET k9 new"}}} {
		t.Run(name, func(t *testing.T) {
			w, primary := fromReplica(t)
			restore := primary.Backup()
			primary.DoLines("ta", "SET k1 undone", "SET k7 undone", "SET k8 same")
			w.source.AwaitSync()
			rewrite := func() {
				restore()
				w.source.AwaitSync()
				primary.DoLines("ta", append([]string{"SET k2 new", "SET k6 new", "SET k8 same"}, tt.more...)...)
				w.source.AwaitSync()
			}
			if !tt.running {
				w.interrupt()
				rewrite()
			}
			copies := 0
			err := w.run(t.Context(), true, func() {
				if copies++; copies == 1 && tt.running {
					rewrite()
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			w.compare()
		})
	}
}

// killDuringCopy imports namespace a, and kills the import when it asks for its third page of keys. The import's clock
// advances by tick with each page. before is called with the number of pages so far and each request to the source.
func (w *world) killDuringCopy(tick time.Duration, before func(ctx context.Context, pages int64, request string)) {
	w.t.Helper()
	ctx, kill := context.WithCancel(w.t.Context())
	defer kill()
	w.look(ctx)
	var pages atomic.Int64
	began := time.Now()
	w.adjust = func(s *kvrocks.Source) {
		s.Namespaces = []kvrocks.Namespace{{Name: "a", Token: "ta"}}
		s.Now = func() time.Time { return began.Add(time.Duration(pages.Load()) * tick) }
	}
	w.before = func(request string) string {
		if asks(request, "SCAN") && pages.Add(1) == 3 {
			kill()
		}
		before(ctx, pages.Load(), request)
		return ""
	}
	if err := w.run(ctx, false, nil); !errors.Is(err, context.Canceled) {
		w.t.Fatalf("the import ends with %v", err)
	}
	w.before, w.adjust = nil, nil
}

// threePages returns commands that set keysMax keys. A page of them is more than the batches that may be in flight, so the
// node has a part of each page before the next is read.
func threePages() []string {
	lines := make([]string, keysMax)
	for i := range lines {
		lines[i] = fmt.Sprintf("SET k%d %0700d", i, i)
	}
	return lines
}

// The import is killed during its initial copy, after it has read writes that no poll has seen. A full sync then undoes only
// these writes, so the stored fingerprint still matches.
func TestOtherHistoryAfterKillDuringCopy(t *testing.T) {
	t.Parallel()
	w, primary := fromReplica(t)
	primary.DoLines("ta", append(threePages(), "DEL k10")...)
	restore := primary.BackupKeepingLog()
	w.killDuringCopy(0, func(ctx context.Context, pages int64, request string) {
		if asks(request, "STRICT") { // The feed lags, and sees none of the following writes.
			<-ctx.Done()
		} else if asks(request, "SCAN") && pages == 1 {
			primary.DoLines("ta", "SET k1 undone", "SET k10 undone", "DEL k100")
		}
	})
	if got := w.node.Do(t, w.node.Session(t, secrets["a"]), "GET", "k10"); !strings.Contains(got, "undone") {
		t.Fatalf("the first run has left %q", got)
	}
	restore()
	w.runToEnd()
	w.compare()
}

// An initial copy from a replica resumes after the last page that a poll has followed.
func TestReplicaResumesCopy(t *testing.T) {
	t.Parallel()
	w, primary := fromReplica(t)
	primary.DoLines("ta", threePages()...)
	w.source.AwaitSync()
	w.killDuringCopy(time.Second, func(context.Context, int64, string) {})
	var src *kvrocks.Source
	w.adjust = func(s *kvrocks.Source) { src = s }
	if err := w.run(t.Context(), true, nil); err != nil || src.Values.Load() > keysMax-900 {
		t.Errorf("the second run writes %d values, and ends with %v", src.Values.Load(), err)
	}
	w.compare()
}

// An import from a replica whose history is unchanged resumes, and copies only what has changed.
func TestReplicaResumes(t *testing.T) {
	t.Parallel()
	w, primary := fromReplica(t)
	primary.DoLines("ta", slices.Repeat([]string{"SET k1 " + strings.Repeat("v", 9000)}, 40)...)
	w.source.AwaitSync()
	w.interrupt()
	primary.DoLines("ta", slices.Repeat([]string{"SET k2 new"}, 1500)...)
	w.source.AwaitSync()
	var src *kvrocks.Source
	w.adjust = func(s *kvrocks.Source) { src = s }
	if err := w.run(t.Context(), true, nil); err != nil || src.Values.Load() != 1 {
		t.Errorf("the second run writes %d values, and ends with %v", src.Values.Load(), err)
	}
	w.compare()
}

// A list of 4 MB gets two pushes in each second of the import's clock. It is read seldom, and its last push is not lost
// although the import is interrupted before it has read the list again.
func TestLargeKeyIsReadLessOften(t *testing.T) {
	t.Parallel()
	const pushes = 12
	w := newWorld(t, kvrockstest.Options{})
	w.source.Do("ta", append([]string{"RPUSH", "list"}, slices.Repeat([]string{strings.Repeat("v", 4000)}, 1000)...))
	w.look(t.Context())
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var following atomic.Bool
	var polls, reads atomic.Int64
	began := time.Now()
	w.adjust = func(s *kvrocks.Source) {
		s.Now = func() time.Time { return began.Add(time.Duration(polls.Load()) * time.Second / 2) }
	}
	w.before = func(request string) string {
		if asks(request, "LRANGE") {
			reads.Add(1)
		}
		if asks(request, "POLLUPDATES") && following.Load() {
			if n := polls.Add(1); n <= pushes {
				w.source.DoLines("ta", fmt.Sprint("RPUSH list ", n), fmt.Sprint("SET k1 ", n))
			} else if n > pushes+2 {
				stop()
			}
		}
		return ""
	}
	if err := w.run(ctx, false, func() { following.Store(true) }); !errors.Is(err, context.Canceled) {
		t.Fatalf("the import ends with %v", err)
	}
	s := w.node.Session(t, secrets["a"])
	if got := w.node.Do(t, s, "GET", "k1"); reads.Load() != 1 || !strings.Contains(got, fmt.Sprint(pushes)) {
		t.Errorf("the list was read %d times, and a small key is %q", reads.Load(), got)
	}
	w.before, w.adjust = nil, nil
	if err := w.run(t.Context(), true, func() { w.source.DoLines("ta", "RPUSH list last") }); err != nil {
		t.Fatal(err)
	}
	if got := w.node.Do(t, s, "LLEN", "list"); got != fmt.Sprintf(":%d\r\n", 1000+pushes+1) {
		t.Errorf("the list has %q elements", got)
	}
}
