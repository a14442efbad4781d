package replication

import (
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"google.golang.org/protobuf/proto"
)

func TestLegacySwitchover(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		c.change(func() {
			g := c.group
			c.group = &atollpb.Group{Id: g.Id, Primary: g.Primary, PrimaryIncarnation: g.PrimaryIncarnation, Epoch: g.Epoch,
				HistoryId: g.HistoryId, Epochs: g.Epochs, Promotion: &atollpb.Promotion{Target: "b", Revision: c.revision}}
		}, a, b)
		eventually(t, "the primary to quiesce", func() bool { return a.member.Status().Quiesced == c.revision })
		end := a.member.Store().Log().State().Last
		eventually(t, "the target to catch up", func() bool { return b.member.Store().Applied().Index == end })
		c.change(func() {
			c.group.Primary = "b"
			c.setEpoch(end + 1)
		}, a, b)
		eventually(t, "the new primary", b.writable)
		b.put(100, 200)
		eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
		if a.member.number != 1 {
			t.Error("the old primary took a snapshot")
		}
	})
}

// A restarted primary continues its epoch, unless the metadata service was restored from a backup in the meantime. The
// restored service may not know of later primaries, so the node must request a new epoch.
func TestRestartAfterARestore(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, _ := newLegacyPair(t)
		again := func() uint64 {
			t.Helper()
			a.stop()
			var err error
			if a.views, err = tenant.OpenViews(a.mem, a.dir); err != nil {
				t.Fatal(err)
			}
			a.installView() // A real node gets the view when it joins, before it takes a role.
			if err := a.views.Close(); err != nil {
				t.Fatal(err)
			}
			a.start()
			eventually(t, "the primary", a.writable)
			return a.member.Store().Applied().Epoch
		}
		before := a.member.Store().Applied().Epoch
		if epoch := again(); epoch != before {
			t.Errorf("epoch %d after a restart in %d", epoch, before)
		}
		c.change(func() { c.metadata = "restored" })
		if epoch := again(); epoch == before {
			t.Errorf("it goes on in epoch %d after a restore", epoch)
		}
	})
}

// The metadata service is restored from a backup that predates the group's last epoch. That epoch's primary has all data and
// may lead again. Any other node refuses to lead.
func TestPrimaryAfterARestore(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		backup := c.group
		a.stop()
		a.boot = "another"
		a.start()
		eventually(t, "the primary on another boot", a.writable)
		b.installView()
		a.put(100, 200)
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
		epoch := a.member.Store().Applied().Epoch

		restore := func(primary string) {
			c.change(func() {
				c.revision += 1000
				c.group = proto.CloneOf(backup)
				c.group.Primary, c.group.PrimaryIncarnation = primary, primary
			}, a, b)
		}
		restore("b")
		eventually(t, "the other node's refusal", func() bool { return b.member.Status().Note == reasonNewerData(testGroup) })
		if b.writable() {
			t.Error("a node takes writes that may not have all")
		}
		eventually(t, "the primary to step down", func() bool { return a.member.Store().Role() == store.Replica })
		restore("a")
		eventually(t, "the primary after the restore", a.writable)
		if got := a.member.Store().Applied().Epoch; got <= epoch {
			t.Errorf("epoch %d after the restore, want one above %d", got, epoch)
		}
		b.installView()
		a.put(200, 300)
		eventually(t, "the replica after the restore", func() bool { return b.ready() && b.equal(a) })
	})
}

// A restarted primary continues its epoch if the machine hasn't rebooted. After a reboot or with a torn log it requests a
// new epoch, and its replica follows it there. The primary loses no entries here, so the replica is never ahead of it.
// TestPrimaryLostEntries and TestForkInOneEpoch cover a replica that is ahead.
func TestRestartedPrimary(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		a.start()
		b.start()
		c.first(a, b)
		eventually(t, "the primary", a.writable)
		a.put(0, 100)
		epoch := a.member.Store().Applied().Epoch
		a.stop()
		a.start()
		eventually(t, "the primary again", a.writable)
		if got := a.member.Store().Applied().Epoch; got != epoch {
			t.Errorf("epoch %d after a restart on the same boot, want %d", got, epoch)
		}
		a.put(100, 150)
		a.stop()
		a.tear()
		a.start()
		eventually(t, "the primary with a torn log", a.writable)
		if got := a.member.Store().Applied().Epoch; got <= epoch {
			t.Errorf("epoch %d after the log had lost its end, want one above %d", got, epoch)
		}
		epoch = a.member.Store().Applied().Epoch
		a.put(150, 200)
		a.stop()
		a.boot = "another"
		a.start()
		eventually(t, "the primary on another boot", a.writable)
		if got := a.member.Store().Applied().Epoch; got <= epoch {
			t.Errorf("epoch %d after a reboot, want one above %d", got, epoch)
		}
		b.installView()
		a.put(200, 300)
		eventually(t, "the replica", func() bool { return b.ready() && b.equal(a) })
	})
}

// A broken stream may leave unapplied entries in a replica's log. A forced failover applies them.
func TestForcedFailoverAppliesRemainingEntries(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		s := b.member.Store()
		end := s.Applied()
		e := &replog.Entry{Kind: replog.KindData, Epoch: end.Epoch, Index: end.Index + 1, CommitIndex: end.Index, MinRevision: end.MinRevision, Payload: make([]byte, 12)}
		rec := append(replog.AppendHeader(nil, e), e.Payload...)
		if err := s.AppendFromPrimary(rec); err != nil {
			t.Fatal(err)
		}
		a.stop()
		c.force(b, "h2", b)
		eventually(t, "the new primary", b.writable)
		if got := s.Applied(); got.History != "h2" || got.Index != end.Index+2 {
			t.Errorf("applied %+v, want entry %d of h2", got, end.Index+2)
		}
		b.put(0, 10)
		a.start() // a has the old history, so it serves nothing until it has taken a full sync.
		a.installView()
		eventually(t, "the old primary", func() bool { return a.ready() && a.equal(b) })
	})
}

// The metadata service is restored to its state before a forced failover. The last primary resumes as soon as the metadata
// names it again. Its replica refuses to lead, and waits for the operator.
func TestOlderGroup(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		older := c.group
		c.force(b, "h2", a, b)
		eventually(t, "the new primary", b.writable)
		b.put(0, 10)
		eventually(t, "the old primary", func() bool { return a.ready() && a.equal(b) })
		restored := func(primary string) func() {
			return func() {
				c.group = proto.CloneOf(older)
				c.group.Primary, c.group.PrimaryIncarnation = primary, primary
			}
		}
		c.change(restored("a"), a, b)
		for _, n := range []*node{a, b} {
			eventually(t, "node "+n.id+" to wait", func() bool { return n.member.Status().Note == reasonNewerData(testGroup) })
		}
		c.change(restored("b"), b)
		eventually(t, "the last primary", b.writable)
		b.put(10, 20)
		a.installView()
		eventually(t, "the replica", func() bool { return a.ready() && a.equal(b) })
	})
}

// A primary that has quiesced for a switchover has reported the end of its log as final. After a restart it must therefore
// accept no write, not even briefly.
func TestQuiescedRestart(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		c, a, _ := newLegacyPair(t)
		setSwitchover := func(p *atollpb.Promotion) {
			c.change(func() { c.group.Promotion = p }, a)
		}
		setSwitchover(&atollpb.Promotion{Target: "b", Revision: 7})
		eventually(t, "the primary to quiesce", func() bool { return a.member.Status().Quiesced == 7 })
		end := a.member.Store().Log().State().Last
		for range 3 {
			a.stop()
			a.start()
			s := a.member.Store()
			tryPut := func() bool {
				var tx store.Tx
				s.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte("x"))}})
				defer tx.End()
				tx.Put(tx.DB(0), []byte("x"), store.Row{Type: store.TypeString, Data: []byte("x")})
				return tx.Commit(store.Async) == nil
			}
			for i := 0; a.member.Status().Quiesced != 7; i++ {
				if tryPut() {
					t.Fatal("a write was taken before the node quiesced again")
				}
				breathe(i)
			}
			if got := s.Log().State().Last; got != end {
				t.Fatalf("the log ends at %d, it was final at %d", got, end)
			}
		}
		setSwitchover(nil)
		eventually(t, "the primary to go on", a.writable)
		a.put(100, 110)
	})
}

// A primary steps down when the view gives its node id another incarnation, that is, another data directory (P5).
func TestPromiseP5OtherIncarnation(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, _ := newLegacyPair(t)
		c.change(func() { c.group.PrimaryIncarnation = "another" }, a)
		eventually(t, "the node to step down", func() bool { return a.member.Store().Role() == store.Replica })
		eventually(t, "the node to refuse followers", func() bool { _, _, err := a.member.source.servingStore("c", "a", rpc.WireVersion); return err != nil })
	})
}

// A power cut loses entries on the primary that a replica has applied. The replica takes a full sync to that older state,
// and then follows again.
func TestPrimaryLostEntries(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		a.stop()
		rollBack := a.backUpDisk()
		a.start()
		a.installView()
		eventually(t, "the primary", a.writable)
		a.put(100, 150)
		eventually(t, "the replica", func() bool { return b.equal(a) })
		a.stop()
		rollBack()
		a.boot = "another boot"
		a.start()
		a.installView()
		eventually(t, "the primary's new epoch", a.writable)
		b.installView()
		eventually(t, "the replica to have what the primary has", func() bool { return b.ready() && b.equal(a) })
		a.put(200, 210)
		eventually(t, "the log", func() bool { return b.equal(a) })
	})
}
