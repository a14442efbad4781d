package restore

import (
	"testing"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/rpc/atollpb"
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

// A recovery has kept a losing branch's namespace, whose id is another tenant's in the backups of the continued branch.
func TestSourceOfAnotherTenantIsRefused(t *testing.T) {
	view := func(state string, createdMs int64) *tenant.View {
		frame := lineagetest.View(state)
		frame.Namespaces = append(frame.Namespaces, &atollpb.Namespace{Id: 15, Name: "acme", CreatedMs: createdMs, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE})
		change, _ := new(tenant.Assembler).Add(frame)
		return change.View()
	}
	job := &restoreJob{view: view("a1-20 V50-60", 2000)}
	for createdMs, allowed := range map[int64]bool{1000: false, 2000: true} {
		if err := job.checkSameBranch(15, view("a1-18", createdMs)); (err == nil) != allowed {
			t.Errorf("a source that was created at %d: %v", createdMs, err)
		}
	}
}
