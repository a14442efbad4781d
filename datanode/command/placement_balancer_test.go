package command_test

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// A store that has stopped for a successor, or has not begun its epoch, checks no lease. It may be stale although the view
// names this node as the primary.
func TestP12NoReadWithoutThePrimaryRole(t *testing.T) {
	for _, role := range []store.Role{store.Quiesced, store.Replica} {
		bubbletest.Run(t, func(t *testing.T) {
			h := hold(t)
			open := func() *command.Session {
				s := h.old.Session(t, "")
				s.AllowHandoff()
				s.SetFollowsPrimary()
				exectest.Expect(t, h.old, s, "AUTH "+commandtest.AWriteSecret, "+OK", "SET k v", "+OK")
				return s
			}
			resumed, refused, routed := open(), open(), open()

			h.old.Node.Data.StopWrites(role)
			batcher := h.old.Executor.NewBatcher()
			batcher.Begin()
			if batcher.Offer(resumed, []redcon.Command{{Args: [][]byte{[]byte("GET"), []byte("k")}}}) != command.Refused {
				t.Error("a read has joined a shared batch")
			}
			batcher.End()
			reply := h.say(resumed, exectest.Words("GET k")...)
			if !resumed.Waiting() {
				t.Error("the read doesn't wait")
			}
			h.old.Node.Data.ResumeAsPrimary()
			if got := reply(); got != "$1\r\nv\r\n" {
				t.Errorf("after the store has resumed: %q", got)
			}

			time.Sleep(time.Minute)
			h.old.Node.Data.StopWrites(role)
			if got := h.old.Do(t, refused, "GET", "k"); !strings.HasPrefix(got, "-TRYAGAIN ") {
				t.Errorf("after the timeout: %q", got)
			}

			time.Sleep(time.Minute)
			reply = h.say(routed, exectest.Words("GET k")...)
			h.hand()
			if got, handoff := reply(), routed.TakeHandoff(); got != "" || handoff == nil || len(handoff.Commands) != 1 {
				t.Errorf("with another primary: %q, %+v", got, handoff)
			}
		})
	}
}

// balancedSession opens a session as a listener for balancers does.
func balancedSession(t *testing.T, b *commandtest.Bench) *command.Session {
	s := b.Session(t, "")
	s.AllowHandoff()
	s.SetFollowsPrimary()
	exectest.Expect(t, b, s, "AUTH "+commandtest.AWriteSecret, "+OK")
	return s
}

// A session that follows the primary still learns from WAIT that a failover has lost its write.
func TestWaitAfterFollowingThePrimary(t *testing.T) {
	for survives, want := range map[uint64]string{0: "-MAYBE a failover", 1: ":0"} {
		b := commandtest.New(t)
		s := balancedSession(t, b)
		exectest.Expect(t, b, s, "SET order paid", "+OK")
		written := b.Node.Data.Applied()
		lead := func(b *commandtest.Bench, primary string) {
			f := commandtest.FullView(b.Node.Views.Revision() + 1)
			g := f.Groups[0]
			g.Primary, g.Epoch = primary, written.Epoch+1
			g.Epochs = []*atollpb.EpochStart{{Epoch: written.Epoch, StartIndex: 1}, {Epoch: g.Epoch, StartIndex: written.Index + survives}}
			b.InstallView(t, f)
			b.Node.SetReplica(primary != commandtest.NodeID)
		}
		lead(b, "next")
		b.Do(t, s, "WAIT", "0", "0")
		handoff := s.TakeHandoff()
		defer handoff.Release()

		b = commandtest.New(t)
		lead(b, commandtest.NodeID)
		resumed := b.Session(t, "")
		if err := b.Executor.ResumeAfterHandoff(resumed, b.Node.Views.Current(), handoff.Session); err != nil {
			t.Fatal(err)
		}
		exectest.Expect(t, b, resumed, "WAIT 0 0", want)
	}
}

// A primary without a lease may have a successor, whose balanced subscribers wouldn't get its messages.
func TestP12NoPublishWithoutTheLease(t *testing.T) {
	b := commandtest.New(t)
	s, l := balancedSession(t, b), b.Session(t, commandtest.AReadSecret)
	b.Do(t, l, "SUBSCRIBE", "news")
	b.Node.Data.SetCommitWaiter(unleased{})
	exectest.Expect(t, b, s, "PUBLISH news one", "-TRYAGAIN ", "MULTI", "+OK", "PUBLISH news two", exectest.Queued,
		"EXEC", "-EXECABORT Transaction discarded because of: TRYAGAIN ", "PING", "+PONG")
	if got := exectest.Pushed(l); got != "" {
		t.Errorf("a subscriber received %q", got)
	}
}

// A PUBLISH that an event loop finds to have waited too long for the lease is refused, and the session's later commands aren't.
func TestRefusedPublishInALoop(t *testing.T) {
	b := commandtest.New(t)
	s := balancedSession(t, b)
	b.Node.Data.SetCommitWaiter(unleased{})
	exectest.Expect(t, b, s, "PUBLISH news one", "-TRYAGAIN ") // After this timeout, later commands don't wait.
	cmds, batcher := pipelineOf("PUBLISH news one"), b.Executor.NewBatcher()
	batcher.Begin()
	n, _ := batcher.Publish(s, cmds, func() {})
	batcher.End()
	if n == 0 {
		exectest.Expect(t, b, s, "PUBLISH news one", "-TRYAGAIN ")
	}
	b.Node.Data.SetCommitWaiter(complete{})
	exectest.Expect(t, b, s, "SET k v", "+OK")
}
