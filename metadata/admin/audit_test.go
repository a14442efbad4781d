package admin

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestAuditPagesBackwardsByAction(t *testing.T) {
	simulate(t, func(t *testing.T) {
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
	})
}

func TestAuditByTime(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		all, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Namespace: "acme"})
		if err != nil || len(all) != 1 {
			t.Fatalf("%v, %v", all, err)
		}
		at, later := all[0].At, all[0].At.Add(time.Millisecond).In(time.FixedZone("", 3600))
		for _, c := range []struct {
			since, until time.Time
			want         int
		}{{since: at, want: 1}, {since: later}, {until: at}, {until: later, want: 1}, {at, later, 1}} {
			for _, last := range []int{0, 1} {
				got, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Namespace: "acme", Since: c.since, Until: c.until, Last: last})
				if err != nil || len(got) != c.want {
					t.Errorf("%+v with last %d: %d records, %v", c, last, len(got), err)
				}
			}
		}
		if _, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Since: later, Until: at}); codeOf(err) != adminapi.CodeInvalid {
			t.Errorf("an empty range: %v", err)
		}
	})
}
