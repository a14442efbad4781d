package control

import (
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/group"
)

func (r *rig) primary() string { return r.record().Primary.Node }

// With failover-on-refusal, if the primary's process has ended, the member with the longest log takes over at once, without waiting for the old
// lease to expire.
func TestPrimaryIsGone(t *testing.T) {
	inRig(t, func(r *rig) {
		r.failoverOnRefusal = true
		fc, end := r.leads()
		defer end()
		r.leases(fc, 5*time.Second)
		r.nodes["a"].is(func() { r.nodes["a"].log.Last = 15 })
		r.nodes["c"].is(func() { r.nodes["c"].log.Last = 12 })
		time.Sleep(2 * time.Second) // lets node a send a heartbeat with its new position
		r.nodes["a"].kill()
		if took := r.until("the next primary", func() bool { return r.primary() == "c" }); took > 100*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		if record := r.record(); !record.Before.Ended {
			t.Errorf("its successor waits: %+v", record.Before)
		}
		s := &GroupState{}
		fc.fillGroupState(s)
		if f := s.Last; f.Cause != string(Gone) || f.From != "a" || f.To != "c" || f.Lost != 3 || f.Epoch != r.record().Epoch || r.tally.get(Gone) != 1 {
			t.Errorf("the account is %v", f)
		}
		r.settles(fc)
	})
}

// A primary whose port refuses connections may be running behind a firewall.
func TestRefusalIsNoProof(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.nodes["a"].kill()
		r.leases(fc, time.Minute)
		if r.primary() != "a" {
			t.Fatal("a primary that renews its lease was replaced")
		}
		r.until("the next primary", func() bool { return r.primary() != "a" })
		if before := r.record().Before; before.Ended || r.tally.get(Gone) != 1 {
			t.Errorf("the former epoch is %+v", before)
		}
	})
}

// A copy of the primary's disk registers with a new boot id, while the primary runs.
func TestNewBootIsNoProof(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, time.Second)
		r.nodes["a"].is(func() { r.nodes["a"].member.Boot = "2" })
		r.registers("a")
		r.leases(fc, 2*r.record().FailoverAfter)
		if before := r.record().Before; r.primary() == "a" || before.Ended {
			t.Errorf("%s leads after %+v", r.primary(), before)
		}
	})
}

// An overload stalls whichever node is the primary.
func TestStallsFollowThePrimary(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		for began := time.Now(); time.Since(began) < deposeWindow; r.leases(fc, time.Second) {
			primary := r.primary()
			for id, n := range r.nodes {
				n.is(func() { n.stalled = id == primary })
			}
		}
		if count := r.tally.get(Stalled); count != 2 {
			t.Errorf("%v failovers in %v, want 2", count, deposeWindow)
		}
	})
}

func TestDeposedPrimaryKeepsTheSet(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.nodes["a"].is(func() { r.nodes["a"].stalled = true })
		r.leases(fc, time.Second)
		record := r.record()
		_, refused := fc.validateChangeRequest(&atollpb.ChangeGroupRequest{
			Primary: record.Primary.Proto(), Epoch: record.Epoch, Kind: atollpb.GroupChangeKind_GROUP_CHANGE_KIND_REMOVE, Member: r.nodes["b"].member.Proto(),
		})
		if refused == "" {
			t.Error("the primary may remove a member that has promised")
		}
	})
}

// After a long outage all nodes return. The primary renews its lease, has the longest log, and promises a little later than the others.
func TestPrimaryPromisesLate(t *testing.T) {
	inRig(t, func(r *rig) {
		for _, n := range r.nodes {
			n.unheard = 1 << 20
		}
		r.nodes["a"].log.Last = 15
		epoch := r.record().Epoch
		fc, end := r.leads()
		defer end()
		time.Sleep(10 * time.Second)
		r.leases(fc, time.Second)
		for _, n := range r.nodes {
			n.is(func() { n.unheard = 0 })
		}
		r.nodes["a"].is(func() { r.nodes["a"].unheard = 2 }) // Both requests of the next attempt.
		r.leases(fc, 10*time.Second)
		if record := r.record(); record.Primary.Node != "a" || record.Epoch == epoch {
			t.Errorf("%s leads epoch %d, after epoch %d", record.Primary.Node, record.Epoch, epoch)
		}
	})
}

// After an unfinished failover, the replicas reject a primary that renews its lease and that the new leader can't call.
func TestFencedPrimaryIsUnreachable(t *testing.T) {
	inRig(t, func(r *rig) {
		r.nodes["a"].freeze()
		r.nodes["b"].vote = r.nodes["b"].vote.Fence(r.record().Epoch)
		fc, end := r.leads()
		defer end()
		r.leases(fc, 15*time.Second)
		if r.primary() == "a" {
			t.Error("the failover waits for ever")
		}
	})
}

// A silent primary is not replaced before its lease has expired.
func TestPrimaryIsSilent(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, 10*time.Second)
		r.nodes["a"].freeze()
		took := r.until("the next primary", func() bool { return r.primary() != "a" })
		if after := r.record().FailoverAfter; took < after-time.Second || took > after+500*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		if r.record().Before.Ended || r.tally.get(Silent) != 1 {
			t.Errorf("the account is %+v", r.record().Before)
		}
	})
}

// With failover off, the primary stays, and the group's state says that the group is waiting for it.
func TestFailoverIsOff(t *testing.T) {
	inRig(t, func(r *rig) {
		r.do(&raftfsm.ConfigureGroup{GroupID: 1, Failover: raftfsm.Off})
		fc, end := r.leads()
		defer end()
		r.leases(fc, 2*time.Second)
		r.nodes["a"].is(func() { r.nodes["a"].stopping = true })
		time.Sleep(time.Second)
		r.nodes["a"].kill()
		time.Sleep(time.Minute)
		s := &GroupState{}
		fc.fillGroupState(s)
		if r.primary() != "a" || s.Stuck == "" || s.Members[0].Contact != atollpb.Contact_CONTACT_REFUSED {
			t.Errorf("%s leads, and the state is %v", r.primary(), s)
		}
	})
}

// With failover off, a switchover replaces a primary whose process has ended, but not a primary that is only
// unreachable.
func TestOperatorReplacesTheGone(t *testing.T) {
	for _, gone := range []bool{true, false} {
		inRig(t, func(r *rig) {
			r.do(&raftfsm.ConfigureGroup{GroupID: 1, Failover: raftfsm.Off})
			fc, end := r.leads()
			defer end()
			r.nodes["a"].is(func() { r.nodes["a"].log.Last = 13 })
			r.leases(fc, 2*time.Second)
			if gone {
				r.nodes["a"].kill()
			} else {
				r.nodes["a"].freeze()
			}
			time.Sleep(time.Minute)
			r.do(&raftfsm.BeginPromotion{Target: "c"})
			r.until("the end of the switchover", func() bool { return r.fsm.State().Group(1).Promotion == nil })
			s := &GroupState{}
			fc.fillGroupState(s)
			if !gone {
				if r.primary() != "a" || s.Last.Failed == "" {
					t.Errorf("%s leads after a silent primary: %v", r.primary(), s)
				}
				return
			}
			if f := s.Last; r.primary() != "c" || f.Cause != string(Planned) || f.Lost != 3 || f.Failed != "" {
				t.Errorf("%s leads, by %v", r.primary(), f)
			}
			r.settles(fc)
		})
	}
}

// A primary that comes back with another boot id may lack entries, and is replaced.
func TestMachineRestarts(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, 5*time.Second)
		r.do(&raftfsm.ConfigureGroup{GroupID: 1, Failover: raftfsm.Off}) // simulates a restart that was too quick to be noticed
		r.nodes["a"].kill()
		r.nodes["a"].is(func() { r.nodes["a"].member.Boot = "2" })
		r.nodes["a"].start()
		r.registers("a")
		r.until("the next primary", func() bool { return r.primary() != "a" })
		if r.tally.get(Restarted) != 1 {
			t.Error("another cause is counted")
		}
		r.settles(fc)
	})
}

// A member has promised a former metadata leader to end the epoch, so the primary needs a new epoch.
func TestPromisedBefore(t *testing.T) {
	inRig(t, func(r *rig) {
		epoch := r.record().Epoch
		b := r.nodes["b"]
		b.is(func() { b.vote = b.vote.Fence(epoch) })
		fc, end := r.leads()
		defer end()
		r.until("another epoch", func() bool { return r.record().Epoch != epoch })
		if r.primary() != "a" {
			t.Errorf("%s leads, though the primary has as much", r.primary())
		}
		r.settles(fc)
	})
}

// Requests for promises are repeated if their replies are lost, both in a failover and in a switchover.
func TestPromisesAreLost(t *testing.T) {
	for _, planned := range []bool{false, true} {
		t.Run(fmt.Sprint("planned ", planned), func(t *testing.T) {
			inRig(t, func(r *rig) {
				fc, end := r.leads()
				defer end()
				r.leases(fc, 5*time.Second)
				for _, n := range r.nodes {
					n.is(func() { n.unheard = 2 })
				}
				epoch := r.record().Epoch
				if planned {
					r.do(&raftfsm.BeginPromotion{Target: "b"})
				} else {
					r.nodes["a"].kill()
				}
				r.until("another epoch", func() bool { return r.record().Epoch != epoch })
				r.settles(fc)
			})
		})
	}
}

// If no node can become the primary, the group's state says so. The failover continues when any suitable node comes
// back.
func TestNobodyCanLead(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, 5*time.Second)
		for _, id := range []string{"c", "b", "a"} { // the primary last, or another node may replace it in between
			r.nodes[id].kill()
		}
		time.Sleep(time.Minute)
		s := &GroupState{}
		fc.fillGroupState(s)
		if s.Stuck == "" {
			t.Errorf("the state is %v", s)
		}
		r.nodes["b"].start()
		r.until("the next primary", func() bool { return r.primary() == "b" })
		if fc.fillGroupState(s); s.Stuck != "" {
			t.Errorf("the state is %v", s)
		}
	})
}

func TestSwitchover(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, 5*time.Second)
		r.nodes["a"].is(func() { r.nodes["a"].log.Last = 20 })
		r.do(&raftfsm.BeginPromotion{Target: "b"})
		if took := r.until("the next primary", func() bool { return r.primary() == "b" }); took > 10*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		g := r.fsm.State().Group(1)
		if last := g.Epochs[len(g.Epochs)-1]; g.Promotion != nil || last.StartIndex != 21 || !r.record().Before.Ended {
			t.Errorf("the group is %v", g)
		}
		r.settles(fc)
	})
}

func TestSwitchoverWaitsForANewPrimary(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, 5*time.Second)
		r.do(&raftfsm.BeginPromotion{Target: "b"})
		r.until("the next primary", func() bool { return r.primary() == "b" })
		r.do(&raftfsm.BeginPromotion{Target: "c"})
		took := r.until("the third primary", func() bool { return r.primary() == "c" })
		if (took - epochAgeMin).Abs() > 10*time.Millisecond {
			t.Errorf("the second switchover took %v", took)
		}
	})
}

// A primary that is shutting down switches over to the best node that is not shutting down too.
func TestPrimaryStops(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.nodes["c"].is(func() { r.nodes["c"].log.Last = 11 })
		r.leases(fc, 5*time.Second)
		r.nodes["c"].is(func() { r.nodes["c"].stopping = true })
		bubbletest.Wait()
		r.nodes["a"].is(func() { r.nodes["a"].stopping = true })
		if took := r.until("the next primary", func() bool { return r.primary() == "b" }); took > 10*time.Millisecond {
			t.Errorf("it took %v", took)
		}
	})
}

func TestPrimaryDiskFills(t *testing.T) {
	for unfit, limit := range map[string]time.Duration{"": 4 * time.Second, "its disk is full": 500 * time.Millisecond} {
		inRig(t, func(r *rig) {
			fc, end := r.leads()
			defer end()
			r.leases(fc, 5*time.Second)
			primary := r.nodes["a"]
			primary.is(func() {
				primary.diskFull = true
				primary.unfit = unfit
			})
			r.leases(fc, limit)
			if r.primary() == "a" {
				t.Errorf("unfit %q: the primary wasn't replaced within %v", unfit, limit)
			}
		})
	}
}

// Disks that fill at the same moment are reported up to two seconds apart. A node that is late to report must not count as having room.
func TestDisksFillTogether(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		setFull := func(id string, full bool) { r.nodes[id].is(func() { r.nodes[id].diskFull = full }) }
		r.leases(fc, 5*time.Second)
		epoch := r.record().Epoch
		setFull("a", true)
		r.leases(fc, 2*time.Second)
		setFull("b", true)
		setFull("c", true)
		r.leases(fc, 10*time.Second)
		if r.record().Epoch != epoch {
			t.Fatalf("the group has switched over to %s", r.primary())
		}

		setFull("c", false)
		r.leases(fc, 2*time.Second)
		if r.primary() != "c" {
			t.Errorf("the primary is %s, although only c has room", r.primary())
		}
	})
}

// If the target of a switchover doesn't catch up, the primary resumes quickly, and the reason is reported.
func TestTargetStopsHalfWay(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.leases(fc, 5*time.Second)
		epoch := r.record().Epoch
		r.nodes["b"].is(func() { r.nodes["b"].short = true })
		switchover := r.do(&raftfsm.BeginPromotion{Target: "b"})
		r.until("another epoch", func() bool { return r.record().Epoch != epoch })
		if g := r.fsm.State().Group(1); g.Primary != "a" || g.Promotion != nil {
			t.Errorf("the group is %v", g)
		}
		if fc.switchoverFailure(switchover) == "" {
			t.Error("nobody is told why")
		}
		r.settles(fc)
	})
}

// TestTimeoutScale checks that a switchover to a node that stalls for two seconds succeeds only with scaled timeouts.
func TestTimeoutScale(t *testing.T) {
	for scale, want := range map[rpc.TimeoutScale]string{1: "a", 5: "b"} {
		inRig(t, func(r *rig) {
			r.scale = scale
			fc, end := r.leads()
			defer end()
			r.nodes["b"].is(func() { r.nodes["b"].delay = 2 * time.Second })
			r.leases(fc, time.Second)
			r.do(&raftfsm.BeginPromotion{Target: "b"})
			r.leases(fc, 5*time.Second)
			if r.primary() != want {
				t.Errorf("scale %d: node %s leads, want %s", scale, r.primary(), want)
			}
		})
	}
}

// The primary keeps serving until the target is ready to lead, or until the switchover times out.
func TestTargetIsNotReady(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.do(r.change(group.Change{Kind: group.Remove, Member: r.nodes["b"].member}))
		epoch := r.record().Epoch
		r.do(&raftfsm.BeginPromotion{Target: "b"})
		r.leases(fc, 5*time.Second)
		if r.nodes["a"].promised() > epoch {
			t.Error("the primary has stopped already")
		}
		r.do(r.change(group.Change{Kind: group.Add, Member: r.nodes["b"].member}))
		r.until("the next primary", func() bool { return r.primary() == "b" })
		r.do(r.change(group.Change{Kind: group.Remove, Member: r.nodes["c"].member, Operator: true}))
		r.do(&raftfsm.BeginPromotion{Target: "c"})
		r.leases(fc, PromotionMax+time.Second)
		if g := r.fsm.State().Group(1); g.Promotion != nil || g.Primary != "b" {
			t.Errorf("the group is %v", g)
		}
	})
}

// TestLeaderChanges stops the metadata leader at each step of a failover and of a switchover, both before and after the
// step takes effect. The next leader must complete the change.
func TestLeaderChanges(t *testing.T) {
	for _, planned := range []bool{false, true} {
		for cut := 1; cut <= 5; cut++ {
			for _, after := range []bool{false, true} {
				t.Run(fmt.Sprintf("planned %v, step %d, after %v", planned, cut, after), func(t *testing.T) {
					inRig(t, func(r *rig) {
						fc, end := r.leads()
						r.leases(fc, 5*time.Second)
						r.cuts(cut, after)
						if planned {
							r.do(&raftfsm.BeginPromotion{Target: "b"})
						} else {
							r.nodes["a"].kill()
						}
						time.Sleep(5 * time.Second)
						end()
						fc, end = r.leads()
						defer end()
						r.until("the next primary", func() bool { return r.primary() != "a" })
						if planned && r.primary() != "b" {
							t.Errorf("%s leads", r.primary())
						}
						r.settles(fc)
					})
				})
			}
		}
	}
}

// Only the primary may change the in-sync set, and it can't add a node that the metadata leader can't reach.
func TestRequests(t *testing.T) {
	inRig(t, func(r *rig) {
		fc, end := r.leads()
		defer end()
		r.do(r.change(group.Change{Kind: group.Remove, Member: r.nodes["c"].member}))
		r.leases(fc, 2*time.Second)
		record := r.record()
		add := &atollpb.ChangeGroupRequest{
			Primary: record.Primary.Proto(), Epoch: record.Epoch, Kind: atollpb.GroupChangeKind_GROUP_CHANGE_KIND_ADD,
			RecordRevision: record.Revision, Member: r.nodes["c"].member.Proto(),
		}
		if _, why := fc.validateChangeRequest(add); why != "" {
			t.Errorf("refused: %s", why)
		}
		r.nodes["c"].kill()
		time.Sleep(time.Second)
		if _, why := fc.validateChangeRequest(add); why == "" {
			t.Error("a node that is gone comes into the set")
		}
		add.Primary = r.nodes["b"].member.Proto()
		if _, why := fc.validateChangeRequest(add); why == "" {
			t.Error("a replica changes the set")
		}
	})
}

// A lower failover_after waits for the primary to learn of it, and then for the old value. A new leader repeats the wait.
func TestLowerFailoverAfter(t *testing.T) {
	inRig(t, func(r *rig) {
		want := func(when string, value time.Duration) {
			if got := r.record().FailoverAfter; got != value {
				r.t.Errorf("%s, failover_after is %v, want %v", when, got, value)
			}
		}
		r.do(&raftfsm.ConfigureGroup{GroupID: 1, FailoverAfterMs: 20_000})
		stale := r.record()
		r.do(&raftfsm.ConfigureGroup{GroupID: 1, FailoverAfterMs: 2000, MayLower: true})
		fc, end := r.leads()
		for range 10 {
			fc.grantLease(&atollpb.LeaseRequest{Primary: stale.Primary.Proto(), Epoch: stale.Epoch, RecordRevision: stale.Revision})
			time.Sleep(5 * time.Second)
		}
		want("while the primary has the old record", 20*time.Second)
		r.leases(fc, 15*time.Second)
		end()

		fc, end = r.leads()
		defer end()
		r.leases(fc, 19*time.Second)
		want("before the new leader has waited", 20*time.Second)
		r.leases(fc, 3*time.Second)
		want("after the wait", 2*time.Second)
		if r.record().Epoch != stale.Epoch {
			r.t.Error("lowering the value caused a failover")
		}
	})
}
