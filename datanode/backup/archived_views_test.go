package backup

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func onlySeries(t *testing.T, r *Repo) Series {
	t.Helper()
	list, err := r.ListMetadataSeries(t.Context(), 0)
	if must(t, err); len(list) != 1 {
		t.Fatalf("the series are %+v", list)
	}
	return list[0]
}

func TestSeries(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		ctx, w := t.Context(), r.NewMetadataSeries(1000)
		for i, changes := range []string{"view", "", "change", "", "", ""} {
			ms := int64(2000 + i)
			must(t, w.Append(ctx, []byte(changes), ms, LogEnd{Index: 7, Epoch: 3, AtMS: ms}))
		}
		s := onlySeries(t, r)
		if s.StartMS != 1000 || s.UntilMS != 2005 || s.Missing != nil || len(s.names) != 3 || !slices.Contains(s.LogEnds, LogEnd{7, 3, 2005}) {
			t.Fatalf("two objects and one mark were expected: %+v", s)
		}
		if data, err := r.ReadMetadata(ctx, s.Objects[1]); err != nil || string(data) != "change" {
			t.Errorf("%q, %v", data, err)
		}

		must(t, r.Storage.Put(ctx, s.Objects[0], strings.NewReader("other bytes"), 11))
		must(t, r.Storage.Delete(ctx, s.Objects[1]))
		if s := onlySeries(t, r); s.UntilMS != 2000 || !isDamaged(s.Missing) {
			t.Errorf("the mark counts though a change before it is missing: %+v", s)
		}
		if damaged, err := r.verifyLog(ctx, &Manifest{}, 0); err != nil || len(damaged) != 2 {
			t.Errorf("one object is damaged and one missing: %v, %v", damaged, err)
		}
	})
}

// A metadata series is pruned with the log, once it ends before the oldest backup. Foreign objects stay, whatever their names.
func TestSeriesArePruned(t *testing.T) {
	r, ctx := newRepo(t, t.TempDir(), ""), t.Context()
	oldest := Backup{Made: r.Now().Add(-72 * time.Hour)}
	start := oldest.Made.Add(-24 * time.Hour).UnixMilli()
	old, needed := r.NewMetadataSeries(start), r.NewMetadataSeries(start)
	must(t, old.Append(ctx, []byte("view"), start+1, LogEnd{}))
	must(t, old.Append(ctx, nil, start+2, LogEnd{}))
	must(t, needed.Append(ctx, []byte("view"), start+1, LogEnd{}))
	must(t, needed.Append(ctx, nil, oldest.Made.UnixMilli(), LogEnd{}))
	foreign := []string{metadataDir + "notes.txt", metadataDir + "other/" + old.last.object, old.last.object + ".bak"}
	for _, name := range foreign {
		must(t, r.Storage.Put(ctx, name, strings.NewReader("x"), 1))
	}
	must(t, r.pruneLog(ctx, oldest))
	left, err := r.objects(ctx, metadataDir)
	if s := onlySeries(t, r); err != nil || s.UntilMS != oldest.Made.UnixMilli() || len(left) != 2+len(foreign) {
		t.Errorf("left are %v, %v", left, err)
	}
}
