package save

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// timedLog returns a log whose entries have these times in seconds, one list for each epoch. Its first entry has index 1.
func timedLog(epochs ...[]int64) LogReader {
	return func(_ context.Context, after uint64, take func([]byte) error) error {
		var e replog.Entry
		for epoch, times := range epochs {
			for i, seconds := range times {
				e.Kind, e.Epoch, e.Index, e.TimeMS = replog.KindData, uint64(epoch+1), e.Index+1, seconds*1000
				if i == 0 {
					e.Kind = replog.KindEpoch
				}
				if e.Index <= after {
					continue
				}
				if err := take(replog.AppendHeader(nil, &e)[replog.RecordHeader:]); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

func TestReplayWithClocksThatDiffer(t *testing.T) {
	for _, c := range []struct {
		name   string
		log    LogReader
		at     int64
		last   uint64
		beyond bool
	}{
		{"one clock", timedLog([]int64{9000, 9010, 9020}), 9010, 2, true},
		{"the log ends first", timedLog([]int64{9000, 9010}), 9020, 2, false},
		{"the next clock is a little behind", timedLog([]int64{9000, 9010, 9030}, []int64{9015, 9018, 9025}), 9020, 5, true},
		{"the next clock is an hour behind", timedLog([]int64{9000, 9010, 9030}, []int64{5440, 5450}), 9020, 2, true},
		{"an hour behind, and nothing follows the save", timedLog([]int64{9000, 9030}, []int64{5440, 5450}), 9020, 1, true},
		{"a clock in between was an hour ahead", timedLog([]int64{9000, 9010}, []int64{12620, 12900}, []int64{9310, 9320, 9340}), 9330, 6, true},
		{"one clock was set back", timedLog([]int64{9000, 9010, 9030, 9015}), 9020, 2, true},
	} {
		last := uint64(1)
		_, err := c.log.replay(t.Context(), &manifest{To: 1, Epoch: 1, MadeMs: 9000_000}, c.at*1000, func(e *replog.Entry) error {
			last = e.Index
			return nil
		})
		if last != c.last || errors.Is(err, errAfterTarget) != c.beyond || ignoreAfterTarget(err) != nil {
			t.Errorf("%s: replayed up to entry %d, want %d: %v", c.name, last, c.last, err)
		}
	}
}

// Earlier releases could archive lost entries in place of the first entries of the next epoch.
func TestReplayRefusesAnEpochWithoutItsStart(t *testing.T) {
	var log LogReader = func(_ context.Context, _ uint64, take func([]byte) error) error {
		for i, epoch := range []uint64{1, 1, 2} {
			e := replog.Entry{Kind: replog.KindData, Epoch: epoch, Index: uint64(i + 2), TimeMS: int64(i)}
			if err := take(replog.AppendHeader(nil, &e)[replog.RecordHeader:]); err != nil {
				return err
			}
		}
		return nil
	}
	_, err := log.replay(t.Context(), &manifest{To: 1, Epoch: 1}, 100, func(*replog.Entry) error { return nil })
	if !errors.Is(err, replog.ErrGone) {
		t.Errorf("the replay ends with %v, want a gap", err)
	}
}

// A restore is refused if its log ends before the target time although the node has later entries.
func TestPointInTimeRefusesAShortLog(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		k.Fill(0, 10)
		k.mustSave()
		k.Fill(10, 20)
		k.AheadMS.Store(time.Now().Add(time.Hour).UnixMilli()) // The store uses the real clock.
		p, err := k.m.FindPointInTime(t.Context(), time.UnixMilli(k.AheadMS.Load()))
		must(t, err)
		defer func() { must(t, p.Close()) }()
		whole, last := p.read, k.Store.Applied().Index
		p.read = func(ctx context.Context, after uint64, take func([]byte) error) error {
			return whole(ctx, after, func(body []byte) error {
				if replog.BodyIndex(body) == last { // as if the last record were damaged
					return nil
				}
				return take(body)
			})
		}
		if _, err := p.Open(t.Context(), 0, func(uint64) {}); !errors.Is(err, ErrNotRestorable) {
			t.Errorf("without the last entry: %v", err)
		}
	})
}

// The error for a time before the restore window names a time that can be restored.
func TestPointInTimeErrorNamesTheWindow(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k := newFixture(t, vfs.NewMem())
		made := time.Now().Add(time.Hour).Truncate(time.Second).Add(500 * time.Millisecond) // The store uses the real clock.
		k.m.cfg.Now = func() time.Time { return made }
		k.Fill(0, 10)
		k.mustSave()
		k.m.cfg.Now = func() time.Time { return made.Add(time.Minute) }
		_, err := k.m.FindPointInTime(t.Context(), made.Add(-time.Minute))
		if !errors.Is(err, ErrNotRestorable) {
			t.Fatalf("before the save: %v", err)
		}
		named, err := time.Parse(time.RFC3339, regexp.MustCompile(`\S+Z`).FindString(err.Error()))
		must(t, err)
		p, err := k.m.FindPointInTime(t.Context(), named)
		must(t, err)
		must(t, p.Close())
	})
}

// A restore finds a segment that retention moves out of the store's log while the restore collects the segments.
func TestPointInTimeDuringRetention(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const live, linked = savetest.Root + "/generations/1/log/", savetest.Root + "/autosaves/1/log/"
		var retire atomic.Pointer[string]
		mem := vfs.NewMem()
		k, a := newScheduledFixture(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind != errorfs.OpList || op.Path+"/" != live {
				return nil
			}
			if name := retire.Swap(nil); name != nil {
				return mem.Rename(live+*name, linked+*name)
			}
			return nil
		})))
		k.Fill(0, 10)
		must(t, a.stepUntilIdle())
		names, err := mem.List(linked)
		must(t, err)
		newest := slices.Max(names) // It has the save's last entry, so the restore can't do without it.
		must(t, mem.Remove(linked+newest))
		retire.Store(&newest)
		p, err := k.m.FindPointInTime(t.Context(), k.m.cfg.Now())
		must(t, err)
		must(t, p.Close())
		if retire.Load() != nil {
			t.Fatal("the segment was not moved")
		}
	})
}

// A save can be restored if it ends exactly where the oldest retained log segment begins.
func TestPointInTimeAtSegmentBoundary(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.Store.Namespace(1).Begin(&k.tx, store.TxOptions{Write: true, Exclusive: true})
		k.tx.Put(k.tx.DB(0), []byte("large"), store.Row{Type: store.TypeString, Data: make([]byte, 5<<20)}) // fills the segment
		must(t, k.tx.Commit(store.Local))
		k.tx.End()
		must(t, a.stepUntilIdle())
		k.Fill(0, 1)
		last := k.scheduledSaves(k.FS)[0].Saves[0].Index
		// The restore also reads the store's own log, so the full segment must be gone from both directories.
		log := k.Store.Log()
		log.SetFreeBytes(0, true)
		must(t, errors.Join(log.Sync(), log.ApplyRetention(last), a.linkNewSegments(), a.prune(1)))
		if list := k.scheduledSaves(k.FS); list[0].Log[0].First != last+1 || log.State().First != last+1 {
			t.Fatalf("the save doesn't end at the boundary: %+v, and the store's log begins at %d", list, log.State().First)
		}
		p, err := k.m.FindPointInTime(t.Context(), k.m.cfg.Now())
		must(t, err)
		must(t, p.Close())
	})
}
