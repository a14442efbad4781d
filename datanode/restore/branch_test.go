package restore

import (
	"testing"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/lineage/lineagetest"
)

func TestSourceOfAnotherBranchIsRefused(t *testing.T) {
	view := func(state string) *tenant.View {
		change, _ := new(tenant.Assembler).Add(lineagetest.View(state))
		return change.View()
	}
	for _, c := range []struct {
		now, then string
		id        uint64
		allowed   bool
	}{
		{"a1-20 V50-60", "a1-10 b12-30", 10, true},
		{"a1-20 V50-60", "a1-10 b12-30", 15, false},
		{"a1-20 V50-60", "a1-18", 15, true},
		{"a1-20 V50-60", "a1-5", 15, true},
		{"a1-10 R50-60", "a1-20", 15, true},
	} {
		job := &restoreJob{view: view(c.now)}
		if err := job.checkSameBranch(c.id, view(c.then)); (err == nil) != c.allowed {
			t.Errorf("namespace %d of %s, from %s: %v", c.id, c.now, c.then, err)
		}
	}
}
