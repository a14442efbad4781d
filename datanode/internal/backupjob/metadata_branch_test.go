package backupjob

import (
	"testing"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/lineage/lineagetest"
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
