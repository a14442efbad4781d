package backup

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/cluster/retention"
)

func TestClockJumpDeletesNoUnreferencedObject(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	for i := range 2 {
		_, _, err := r.CreateBackup(t.Context(), fakeSave(t, i+1), origin, moment(i), new(Progress))
		must(t, err)
	}
	before, err := r.objects(t.Context(), tablesDir)
	must(t, err)
	r.Now = time.Now
	r.Retention = retention.NewClock(func() time.Time { return r.Now() })
	r.Now = later
	_, err = r.Prune(t.Context(), Keep{Last: 1})
	must(t, err)
	if after, err := r.objects(t.Context(), tablesDir); err != nil || len(after) != len(before) {
		t.Errorf("%d of %d tables are left, and the error is %v", len(after), len(before), err)
	}
}

func TestBackupsFromTheFutureDisplaceNoOthers(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	for i, hour := range []int{0, 48, 49, 2, 3} {
		_, _, err := r.CreateBackup(t.Context(), fakeSave(t, i+1), origin, moment(hour), new(Progress))
		must(t, err)
	}
	if gone, err := r.Prune(t.Context(), Keep{Last: 2}); err != nil || len(gone) != 1 {
		t.Errorf("Prune has deleted %v, and the error is %v; want only the first backup", gone, err)
	}
}
