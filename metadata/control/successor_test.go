package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A replica behind a narrow link catches up whenever the writes pause. After it has missed one switchover, such a moment must not earn it
// another.
func TestSuccessorMustStayCurrentAfterAnAbort(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		primary := r.nodes["a"]
		replica := r.nodes["b"]
		r.do(r.change(group.Change{Kind: group.Remove, Member: r.nodes["c"].member}))
		r.leases(fc, time.Second)
		epoch := r.record().Epoch
		replica.is(func() { replica.short = true })
		primary.is(func() { primary.diskFull = true })
		r.leases(fc, diskReportLag+time.Second)
		if r.record().Epoch == epoch {
			t.Fatal("no switchover was tried")
		}
		epoch = r.record().Epoch
		for range 10 {
			r.leases(fc, 2*time.Second)
			primary.is(func() { primary.trailing = []string{"b"} })
			r.leases(fc, time.Second)
			primary.is(func() { primary.trailing = nil })
		}
		if r.record().Epoch != epoch {
			t.Error("the primary was stopped again")
		}
		replica.is(func() { replica.short = false })
		r.leases(fc, probationTime+2*time.Second)
		if r.primary() != "b" {
			t.Errorf("the primary is %s, although b has stayed current", r.primary())
		}
	})
}

// A primary that can't read its log leaves all replicas behind. It would stay the primary for as long as its disk is broken. A full disk is
// no reason why replicas are behind.
func TestUnfitPrimaryTriesATrailingSuccessor(t *testing.T) {
	for unfit, diskFull := range map[string]bool{"it holds damaged data": false, "its disk is full": true} {
		t.Run(unfit, func(t *testing.T) {
			inRig(t, func(r *rig) {
				fc, end := r.leads()
				defer end()
				r.leases(fc, time.Second)
				primary := r.nodes["a"]
				primary.is(func() {
					primary.unfit = unfit
					primary.diskFull = diskFull
					primary.trailing = []string{"b", "c"}
				})
				r.leases(fc, 5*time.Second)
				if stayed := r.primary() == "a"; stayed != diskFull {
					t.Errorf("the primary is %s", r.primary())
				}
			})
		})
	}
}
