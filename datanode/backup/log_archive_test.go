package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
)

// Step returns even if new entries keep arriving.
func TestStepUnderSteadyWrites(t *testing.T) {
	l, applied := newLog(t, replog.Start{History: "h"}), uint64(0)
	add(t, l, 1, 20)
	s := newRepo(t, t.TempDir(), "").NewShipper(l, func() uint64 { applied++; return applied })
	defer s.Close()
	if step(t, s, true); applied >= 20 {
		t.Error("the step went on until the writes ended")
	}
}

// Two nodes archive concurrently. Whichever writes last, reading returns the most advanced log in full.
func TestTwoShippers(t *testing.T) {
	type turn struct{ node, epoch, to uint64 }
	for name, c := range map[string]struct {
		turns []turn
		want  []turn // The expected entries after index 10.
	}{
		"one lags":              {[]turn{{1, 1, 12}, {0, 1, 30}, {1, 1, 15}, {0, 1, 40}}, []turn{{0, 1, 40}}},
		"they overtake":         {[]turn{{0, 1, 15}, {1, 1, 20}, {0, 1, 25}, {1, 1, 30}, {0, 1, 27}}, []turn{{0, 1, 30}}},
		"a former primary":      {[]turn{{1, 2, 20}, {0, 1, 15}, {0, 1, 30}, {0, 1, 40}, {1, 2, 25}}, []turn{{1, 2, 25}}},
		"an epoch that is lost": {[]turn{{0, 1, 20}, {1, 2, 15}, {1, 2, 25}, {0, 3, 30}}, []turn{{0, 1, 20}, {0, 3, 30}}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepo(t, t.TempDir(), "")
			var shippers []*Shipper
			for node := range 2 {
				l := newLog(t, replog.Start{History: "h"})
				s := r.NewShipper(l, func() uint64 { return l.State().Last })
				defer s.Close()
				step(t, s, node == 0)
				add(t, l, 1, 10)
				step(t, s, false)
				shippers = append(shippers, s)
			}
			for _, turn := range c.turns {
				add(t, shippers[turn.node].log, turn.epoch, turn.to)
				step(t, shippers[turn.node], false)
			}
			var want []uint64
			for _, turn := range c.want {
				want = append(want, slices.Repeat([]uint64{turn.epoch}, int(turn.to)-10-len(want))...)
			}
			if got, err := stored(t, r, 10); err != nil || !slices.Equal(got, want) {
				t.Errorf("the entries have the epochs %v, %v; want %v", got, err, want)
			}
		})
	}
}

// Entries lost in a failover must not fill a gap in the next primary's archived log.
func TestLostEntriesFillNoGap(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	a, b := newLog(t, replog.Start{History: "h"}), newLog(t, replog.Start{History: "h"})
	first, second := r.NewShipper(a, func() uint64 { return a.State().Last }), r.NewShipper(b, func() uint64 { return b.State().Last })
	defer first.Close()
	defer second.Close()
	step(t, first, true)
	add(t, a, 1, 300)
	step(t, first, false)
	add(t, b, 1, 10)
	add(t, b, 2, 300)
	must(t, b.ApplyRetention(250))
	step(t, second, true)
	if _, err := stored(t, r, 0); !errors.Is(err, replog.ErrGone) {
		t.Errorf("from one log into the other: %v", err)
	}
}

// A former primary still has its lost entries when it resumes the upload. Its log is then truncated, and may have any length at the next upload.
func TestTruncationBetweenUploads(t *testing.T) {
	for _, last := range []uint64{11, 20, 30} {
		r := newRepo(t, t.TempDir(), "")
		l := newLog(t, replog.Start{History: "h"})
		shipper := r.NewShipper(l, func() uint64 { return l.State().Last })
		defer shipper.Close()
		step(t, shipper, true)
		for _, to := range []uint64{5, 20} {
			add(t, l, 1, to)
			step(t, shipper, false)
		}
		must(t, l.TruncateAfter(10))
		must(t, l.Append(replog.AppendHeader(nil, &replog.Entry{Kind: replog.KindEpoch, Epoch: 2, Index: 11, Note: []byte("h")})))
		add(t, l, 2, last)
		step(t, shipper, false)
		want := slices.Concat(slices.Repeat([]uint64{1}, 10), slices.Repeat([]uint64{2}, int(last)-10))
		if got, err := stored(t, r, 0); err != nil || !slices.Equal(got, want) {
			t.Errorf("with a log up to %d, the archived entries have the epochs %v, %v", last, got, err)
		}
	}
}

// When a new epoch overrides entries that the newest backup has, the log no longer continues that backup, and another one is needed.
func TestOverriddenBackupIsAGap(t *testing.T) {
	for index, gap := range map[uint64]bool{10: false, 25: true} {
		r := newRepo(t, t.TempDir(), "")
		a, b := newLog(t, replog.Start{History: "h"}), newLog(t, replog.Start{History: "h"})
		first, second := r.NewShipper(a, func() uint64 { return a.State().Last }), r.NewShipper(b, func() uint64 { return b.State().Last })
		defer first.Close()
		defer second.Close()
		step(t, first, true)
		for _, to := range []uint64{10, 30} {
			add(t, a, 1, to)
			step(t, first, false)
		}
		_, err := r.writeIfAbsent(t.Context(), fmt.Sprintf("backups/20261226t090149.179z-%d-fgy73sjl.json", index), 2, content([]byte("{}")))
		must(t, err)
		add(t, b, 1, 10)
		add(t, b, 2, 15)
		step(t, second, gap)
	}
}

// A data directory that is rolled back to a copy writes different entries at the same indexes, in the same epoch or a lower one.
func TestLogOfADirectoryThatWasPutBack(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	// life simulates one run from the copy, which has 10 entries. It returns the log's shipper, and a function that appends up to an
	// index.
	life := func(name byte, epoch uint64) (*Shipper, func(to uint64)) {
		l := newLog(t, replog.Start{History: "h"})
		add(t, l, 1, 10)
		s := r.NewShipper(l, func() uint64 { return l.State().Last })
		t.Cleanup(s.Close)
		return s, func(to uint64) {
			for i := l.State().Last + 1; i <= to; i++ {
				must(t, l.Append(replog.AppendHeader(nil, &replog.Entry{Kind: replog.KindData, Epoch: epoch, Index: i, TimeMS: int64(name), Note: []byte{name}})))
			}
			must(t, l.Sync())
		}
	}
	a, write := life('a', 3)
	step(t, a, true)
	for _, to := range []uint64{15, 30} {
		write(to)
		step(t, a, false)
	}

	lower, write := life('b', 2)
	write(40)
	if step(t, lower, false); !lower.BehindArchive() {
		t.Error("it stores entries that will never count, and doesn't say so")
	}

	same, write := life('c', 3)
	write(40)
	limit := uint64(20)
	same.applied = func() uint64 { return limit }
	step(t, same, true) // The existing backups may be from the first run, so a new one is needed.
	limit = 40
	step(t, same, false)
	var names []byte
	must(t, r.ReadEntries(t.Context(), 10, func(body []byte) error {
		var e replog.Entry
		err := e.Decode(body)
		names = append(names, e.Note...)
		return err
	}))
	if want := strings.Repeat("c", 30); string(names) != want {
		t.Errorf("the entries are of the lives %s", names)
	}
}

// A node whose log begins with its own epoch, after a full sync, uploads before the former primary has uploaded its last entries.
func TestLateUploadFillsTheGap(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	a, b := newLog(t, replog.Start{History: "h"}), newLog(t, replog.Start{History: "h", Epoch: 1, Index: 14})
	former, next := r.NewShipper(a, func() uint64 { return a.State().Last }), r.NewShipper(b, func() uint64 { return b.State().Last })
	defer former.Close()
	defer next.Close()
	step(t, former, true)
	add(t, a, 1, 10)
	step(t, former, false)
	add(t, a, 1, 14)
	add(t, b, 2, 16)
	step(t, next, true)
	step(t, former, false)
	if got, err := stored(t, r, 10); err != nil || !slices.Equal(got, []uint64{1, 1, 1, 1, 2, 2}) {
		t.Errorf("the entries have the epochs %v, %v", got, err)
	}
}

// A node that leaves a gap asks for a backup, but may fail to make it. Each later node must ask again, until a backup follows the gap.
func TestNextShipperReportsAnOpenGap(t *testing.T) {
	for backupIndex, gap := range map[uint64]bool{5: true, 25: false} {
		r := newRepo(t, t.TempDir(), "")
		a, b := newLog(t, replog.Start{History: "h"}), newLog(t, replog.Start{History: "h", Epoch: 1, Index: 20})
		newShipper := func(l *replog.Log) *Shipper {
			s := r.NewShipper(l, func() uint64 { return l.State().Last })
			t.Cleanup(s.Close)
			return s
		}
		first := newShipper(a)
		step(t, first, true)
		add(t, a, 1, 10)
		step(t, first, false)
		add(t, b, 1, 30)
		step(t, newShipper(b), true)
		_, err := r.writeIfAbsent(t.Context(), fmt.Sprintf("backups/19700101t000000.000z-%d-fgy73sjl.json", backupIndex), 2, content([]byte("{}")))
		must(t, err)
		step(t, newShipper(b), gap)
	}
}
