package admin

import (
	"fmt"
	"slices"
	"testing"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestAuditPagesBackwardsByAction(t *testing.T) {
	w := newWorld(t)
	var want, got []uint64
	for i := range 7 {
		made := w.must(&raftfsm.CreateNamespace{Name: fmt.Sprint("n", i)})
		w.must(&raftfsm.UpdateNamespace{ID: made.NamespaceID, ReadOnly: raftfsm.On})
		want = append(want, made.Revision)
	}
	filter := adminapi.AuditFilter{Action: "create-namespace", Last: 3}
	for _, size := range []int{3, 3, 1, 0} {
		page, err := w.client.Audit(t.Context(), filter)
		if err != nil || len(page) != size {
			t.Fatalf("%d records before revision %d, want %d: %v", len(page), filter.Before, size, err)
		}
		for _, r := range slices.Backward(page) {
			got, filter.Before = slices.Insert(got, 0, r.Revision), r.Revision
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("revisions %v, want %v", got, want)
	}
}
