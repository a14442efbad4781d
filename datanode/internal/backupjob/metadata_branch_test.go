package backupjob

import (
	"testing"

	"github.com/atolldb/atoll/datanode/backup"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

func TestBackupTakesNoViewOfAnotherBranch(t *testing.T) {
	view := func(state string) *tenant.View {
		change, _ := new(tenant.Assembler).Add(lineagetest.View(state))
		return change.View()
	}
	for _, c := range []struct {
		state string
		need  uint64
		want  bool
	}{
		{"a1-10 b12-30", 20, true},
		{"a1-30", 20, false},
		{"a1-15", 20, false},
		{"a1-30", 10, true},
		{"a1-30 V50-60", 20, false},
		{"a1-30 V50-60", 50, true},
		{"a1-5 R50-60", 20, true},
	} {
		search := viewSearch{base: view("a1-10 b12-20"), need: c.need}
		if got := search.namesData(view(c.state)); got != c.want {
			t.Errorf("%s names data of revision %d: %t", c.state, c.need, got)
		}
	}
}

// The last series may be damaged, or have a newer encryption key than the backup to restore. Earlier ones still show what was abandoned.
func TestLatestViewPassesOverUnreadableSeries(t *testing.T) {
	fetch := &Fetch{Place: t.TempDir()}
	repo, err := openRepo(fetch.Config, fetch.Place, placement.FirstGroup)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(state string) []byte {
		change, _ := new(tenant.Assembler).Add(lineagetest.View(state))
		data, err := tenant.EncodeSteps([]tenant.Step{{Changes: []*tenant.Change{change}}})
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	for _, series := range []struct {
		ms    int64
		epoch uint64
		data  []byte
	}{
		{1000, 50, encode("a1-10 M50-60")},
		{2000, 5, encode("a1-20")},
		{3000, 70, []byte("unreadable")},
	} {
		end := backup.LogEnd{Index: 1, Epoch: series.epoch, AtMS: series.ms}
		if err := repo.NewMetadataSeries(series.ms).Append(t.Context(), series.data, series.ms, end); err != nil {
			t.Fatal(err)
		}
	}
	latest, err := fetch.latestView(t.Context())
	if err != nil || latest == nil {
		t.Fatalf("found no view: %v", err)
	}
	if latest.Revision() != 60 {
		t.Errorf("the latest view has revision %d, want the promoted region's", latest.Revision())
	}
}
