package backup

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
)

func TestPromotionStopsTheFormerRegion(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		first, second := Promotion{1000, 1}, Promotion{2000, 2}
		for i, c := range []struct {
			latest   Promotion
			revision uint64
			isNew    bool
			err      error
		}{
			{Promotion{}, 10, false, nil},
			{first, 1000, true, nil},
			{first, 1001, false, nil},
			{Promotion{}, 11, false, ErrPromoted},
			{second, 2000, true, nil},
			{first, 1002, false, ErrPromoted},
			{Promotion{}, 3000, false, nil}, // The metadata was restored from an early backup.
		} {
			isNew, err := r.MarkPromotion(t.Context(), c.latest, c.revision)
			if isNew != c.isNew || !errors.Is(err, c.err) {
				t.Errorf("step %d: got %v, %v", i, isNew, err)
			}
		}
	})
}

// The former region has backups at the entries 100, 200 and 300. The promoted region continues after entry 150, up to 250.
func TestPromotionAbandonsBackups(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	former, promoted := newLog(t, replog.Start{History: "h"}), newLog(t, replog.Start{History: "h"})
	first := r.NewShipper(former, func() uint64 { return former.State().Last })
	defer first.Close()
	second := r.NewShipper(promoted, func() uint64 { return promoted.State().Last })
	defer second.Close()
	step(t, first, true)
	var backups []Backup
	for i := 1; i <= 3; i++ {
		add(t, former, 1, moment(i).Index)
		step(t, first, false)
		_, b := run(t, r, i, fakeSave(t, i))
		backups = append(backups, b)
	}
	at := time.UnixMilli(moment(4).MadeMs)
	_, err := r.MarkPromotion(t.Context(), Promotion{1000, at.UnixMilli()}, 1000)
	must(t, err)
	add(t, promoted, 1, 150)
	add(t, promoted, 1000, 250)
	step(t, second, true)
	for _, b := range backups {
		before, err := r.IsAbandoned(t.Context(), b, at.Add(-time.Second))
		must(t, err)
		after, err := r.IsAbandoned(t.Context(), b, at)
		must(t, err)
		if before || after != (b.Index > 150) {
			t.Errorf("the backup at entry %d is abandoned: %v before the promotion, and %v after it", b.Index, before, after)
		}
	}
	gone, err := r.Prune(t.Context(), Keep{Last: 1})
	if err != nil || !slices.Equal(gone, []string{backups[1].Name}) {
		t.Errorf("pruned %v, %v; want the only kept backup to stay", gone, err)
	}
}
