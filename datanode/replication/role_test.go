package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// A restarted replica applies all entries that it had applied before, but none that aren't known to be committed. Once it is
// the primary, it applies its whole log.
func TestRestartShowsWhatWasShown(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		a.stop()
		s := b.member.Store()
		end := s.Applied()
		for i := range uint64(3) {
			e := &replog.Entry{Kind: replog.KindData, Epoch: end.Epoch, Index: end.Index + 1 + i, CommitIndex: end.Index, MinRevision: end.MinRevision, Payload: make([]byte, 12)}
			if err := s.AppendFromPrimary(append(replog.AppendHeader(nil, e), e.Payload...)); err != nil {
				t.Fatal(err)
			}
		}
		b.stop()
		b.start()
		s = b.member.Store()
		if got := s.Applied().Index; got != end.Index || s.Log().State().Last != end.Index+3 {
			t.Errorf("it shows entry %d of %d, and has shown %d", got, s.Log().State().Last, end.Index)
		}
		c.force(b, "h2", b)
		eventually(t, "the new primary", b.writable)
		if got := s.Applied().Index; got != end.Index+4 {
			t.Errorf("the new primary shows entry %d, want %d", got, end.Index+4)
		}
		b.stop()
		b.start()
		if got := b.member.Store().Applied().Index; got < end.Index+4 {
			t.Errorf("its next process shows entry %d, want %d", got, end.Index+4)
		}
	})
}

// A replica that restarts without its primary serves its data and reports that, so that it can be made primary. It doesn't serve
// data that it knows to be from another history.
func TestReplicaAlone(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		a.stop()
		b.stop()
		b.start()
		eventually(t, "the replica to serve", b.ready)
		c.force(a, "h2", b)
		eventually(t, "the replica to see the other history", func() bool { return b.member.BlockedReason() != nil })
		if why := *b.member.BlockedReason(); !strings.Contains(why, "which is normal after") {
			t.Errorf("the reason reads like damage: %s", why)
		}
		if st := b.member.Status(); st.State == atollpb.NodeState_NODE_STATE_SERVING {
			t.Errorf("status %+v of a node that answers LOADING", st)
		}
		b.stop()
		b.start()
		for range 3 { // It must stay blocked over several failed connection attempts.
			b.member.updateStatus(func(s *Status) { s.Note = "" })
			eventually(t, "the next stream", func() bool { return b.member.Status().Note != "" })
			if why := b.member.BlockedReason(); why == nil {
				t.Fatal("serves another history after a restart")
			}
		}
	})
}

// A replica also stops serving if it has applied entries beyond the end of their epoch, even without a primary to tell it so.
func TestReplicaBeyondItsEpochAlone(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		a.stop()
		end := b.member.Store().Applied().Index
		c.change(func() { c.setEpoch(end - 10) }, b) // As if a power cut had lost the primary's last entries.
		eventually(t, "the replica to see it", func() bool {
			why := b.member.BlockedReason()
			return why != nil && *why != b.member.starting
		})
	})
}

// A node stops serving reads and writes once its view says that it was removed, or replaced by another incarnation. It
// serves again when a later view includes it.
func TestExpelled(t *testing.T) {
	for _, disk := range []string{"", "another"} {
		t.Run("disk "+disk, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				c, a, b := newLegacyPair(t)
				expel := func(n *node) {
					t.Helper()
					c.change(func() { c.disks = map[string]string{n.id: disk} }, n)
					eventually(t, "the end of serving", func() bool { return n.member.BlockedReason() != nil })
				}
				count := func(n *node) {
					t.Helper()
					c.change(func() { c.disks = nil }, n)
					eventually(t, "serving again", func() bool { return n.ready() && n.member.BlockedReason() == nil })
				}
				for _, n := range []*node{b, a} {
					expel(n)
					eventually(t, "the store to take no writes", func() bool { return n.member.Store().Role() == store.Replica })
					count(n)
				}
				eventually(t, "the primary", a.writable)
				a.put(100, 200)
				eventually(t, "the replica", func() bool { return b.equal(a) })
				expel(b)
				a.stop()
				count(b) // b must serve again even without a primary to follow.
			})
		})
	}
}

// A call that reaches a node after its choice as the primary waits until the node has taken that role. Other nodes refuse
// the call at once.
func TestCallWaitsForPrimaryRole(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, b := newLegacyPair(t)
		call := func() (time.Duration, error) {
			start := time.Now()
			_, err := b.member.PrimaryStore(t.Context(), "c", b.id, rpc.WireVersion)
			return time.Since(start), err
		}
		if took, err := call(); took != 0 || !errors.Is(err, errNotPrimary) {
			t.Errorf("a replica answered %v after %v", err, took)
		}

		a.stop()
		c.noEpochs.Store(true)
		c.change(func() { c.group.Primary, c.group.PrimaryIncarnation = b.id, b.id }, b)
		if took, err := call(); took != primaryRoleWaitMax || !errors.Is(err, errNotPrimary) {
			t.Errorf("a node that can't begin its epoch answered %v after %v", err, took)
		}

		time.AfterFunc(primaryRoleWaitMax/4, func() { c.force(b, "h2", b) })
		if _, err := call(); err != nil {
			t.Errorf("a node that is becoming the primary answered %v", err)
		}
	})
}
