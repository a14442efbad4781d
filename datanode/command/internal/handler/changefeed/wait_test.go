package changefeed_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// countClockReads makes the executor's clock count its reads, and advance by step with each. Every attempt at a command reads it.
func countClockReads(b *commandtest.Bench, step time.Duration) *atomic.Int64 {
	reads, elapsed := new(atomic.Int64), b.Env.Elapsed
	b.Env.Elapsed = func() time.Duration { return elapsed() + time.Duration(reads.Add(1))*step }
	return reads
}

// A blocked reader does nothing while time passes, or a neighbour writes and changes its settings.
func TestBlockedChangesDoesNotPoll(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		reads := countClockReads(b, 0)
		r, neighbour := exectest.NewFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
		readsDuringLoad := func() int64 {
			before := reads.Load()
			for range 5 {
				exectest.Expect(t, b, neighbour, "SET k v", "+OK", "FLUSHDB", "+OK")
				revision := b.Node.Views.Current().Revision()
				changed := commandtest.FullView(revision).Namespaces[2:]
				b.InstallView(t, &atollpb.ViewFrame{Last: true, FromRevision: revision, Revision: revision + 1, Namespaces: changed})
				b.Executor.UnblockIfNotPrimary()
				time.Sleep(10 * time.Second)
			}
			return reads.Load() - before
		}
		alone := readsDuringLoad()
		reply := r.Block()
		if n := readsDuringLoad(); n > alone {
			t.Errorf("the clock was read %d times, and %d times without the reader", n, alone)
		}
		began := time.Now()
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET own v", "+OK")
		if names, _ := r.Take(<-reply); !slices.Equal(names, []string{"0:own"}) || time.Since(began) > 0 {
			t.Errorf("the reader got %q after %v", names, time.Since(began))
		}
	})
}

// A blocked reader notices these events without a write of its namespace.
func TestBlockedChangesWakes(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*exectest.FeedReader)
		reply string
	}{
		"new rules":  {func(r *exectest.FeedReader) { exectest.SetRules(r.T, r.Bench, "~a") }, exectest.DeniedAllKeys},
		"revocation": {func(r *exectest.FeedReader) { r.Bench.InstallView(r.T, commandtest.FullView(200)) }, "-NOAUTH"},
		"new role":   {func(r *exectest.FeedReader) { r.Bench.Node.Data.StopWrites(store.Replica) }, "-TRYAGAIN"},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			b, _, _ := exectest.WithRules(t, "")
			r := exectest.NewFeedReader(t, b, exectest.AppSecret)
			reply := r.Block()
			c.event(r)
			b.Executor.UnblockIfNotPrimary()
			if got := <-reply; !strings.HasPrefix(got, c.reply) {
				t.Errorf("%s: got %q, want %q", name, got, c.reply)
			}
		})
	}
}

// The cursor of an interrupted wait is recent, although a neighbour has written more than the log retains.
func TestUnblockedChangesHasARecentCursor(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.SegmentBytes, o.RetainBytes = 256<<10, 1<<20
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		r, absent := exectest.NewFeedReader(t, b, commandtest.AReadSecret), exectest.NewFeedReader(t, b, commandtest.AReadSecret)
		reply, neighbour := r.Block(), b.Session(t, commandtest.BWriteSecret)
		for range 6 {
			for range 150 {
				b.Do(t, neighbour, "SET", "k", strings.Repeat("v", 10_000))
			}
			time.Sleep(4 * time.Second)
		}
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), fmt.Sprint("CLIENT UNBLOCK ", r.Session.ID), ":1", "SET own v", "+OK")
		r.Take(<-reply)
		r.Want("0:own")
		absent.WantError("-RESYNC the log no longer has")
	})
}

// Scanning counts as execution time, and waits for the limit. A reader without changes scans nothing.
func TestChangesChargesItsScans(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const step = 10 * time.Millisecond // The measured duration of each step of a scan.
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.RetainBytes = 64 << 20
		b := commandtest.NewOver(t, storetest.OpenWith(t, o))
		countClockReads(b, step)
		idle, changed := exectest.NewFeedReader(t, b, commandtest.AReadSecret), exectest.NewFeedReader(t, b, commandtest.AWriteSecret)
		limited, neighbour := exectest.NewFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
		for range 20 {
			b.Do(t, neighbour, "SET", "k", strings.Repeat("v", 1<<20))
		}
		stepsOf := func(read func()) int {
			before := exectest.NamespaceFigure(t, b, "namespace_execution_usec")
			read()
			return (exectest.NamespaceFigure(t, b, "namespace_execution_usec") - before) / int(step.Microseconds())
		}
		if steps := stepsOf(func() { idle.Want() }); steps >= 15 {
			t.Errorf("a reader without changes is charged %d steps", steps)
		}
		exectest.Expect(t, b, changed.Session, "SET own v", "+OK")
		if steps := stepsOf(func() { changed.Want("0:own") }); steps < 20 {
			t.Errorf("a scan of 20 MiB is charged %d steps", steps)
		}
		exectest.LimitExecution(t, b, 10)
		began := time.Now()
		limited.Want("0:own")
		if took := time.Since(began); took < 10*time.Second {
			t.Errorf("a limited reader has taken only %v", took)
		}
	})
}

// neighbourWrites is the number of writes of 1 MiB that newReaderInDebt puts before the reader's change. Each takes one step to scan.
const neighbourWrites = 20

// newReaderInDebt returns a reader whose namespace stays past its limit. Its one change follows a neighbour's writes.
// Each reading of the clock counts as step.
func newReaderInDebt(t *testing.T, step time.Duration) *exectest.FeedReader {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RetainBytes = 64 << 20
	b := commandtest.NewOver(t, storetest.OpenWith(t, o))
	countClockReads(b, step)
	r, neighbour := exectest.NewFeedReader(t, b, commandtest.AReadSecret), b.Session(t, commandtest.BWriteSecret)
	for range neighbourWrites {
		b.Do(t, neighbour, "SET", "k", strings.Repeat("v", 1<<20))
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET own v", "+OK")
	exectest.LimitExecution(t, b, 100)
	exectest.StayInDebt(t, b)
	return r
}

// The namespace's commands keep it in debt for ten seconds at a time. One call still scans 20 MiB, after one or two waits.
func TestChangesGoesOnAfterAWait(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newReaderInDebt(t, time.Millisecond)
		began := time.Now()
		names, _ := r.Take(r.Send())
		if took := time.Since(began); !slices.Equal(names, []string{"0:own"}) || took > 25*time.Second {
			t.Errorf("the reader got %q after %v", names, took)
		}
	})
}

// A scan that needs several waits returns after each, so that a client with a timeout still advances. A call takes at least one
// step. Whether it earns more depends on its place in the namespace's queue, which the Go scheduler decides.
func TestChangesReturnsBetweenWaits(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newReaderInDebt(t, 50*time.Millisecond)
		const steps = neighbourWrites + 1 // The last one reads the reader's own change.
		for calls := 1; calls <= steps; calls++ {
			if names, _ := r.Take(r.Send()); len(names) > 0 {
				if calls == 1 {
					t.Error("one call has scanned everything")
				}
				return
			}
		}
		t.Error("the reader doesn't advance")
	})
}
