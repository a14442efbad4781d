package command_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// unreachable is a session on a primary that no call reaches.
type unreachable struct{}

func (unreachable) Call(context.Context, [][][]byte, command.PrimaryCallOptions) (command.ForwardReply, error) {
	return command.ForwardReply{}, command.ErrNotForwarded
}
func (unreachable) Unblock(bool) {}
func (unreachable) Close()       {}

// losePrimary makes the primary unreachable for the old node, until the returned function is called.
func (h *holding) losePrimary() (found func()) {
	n := h.old.Node
	forward, visit, lost := n.OnForward, n.OnVisit, make(chan struct{})
	isFound := func() bool {
		select {
		case <-lost:
			return true
		default:
			return false
		}
	}
	n.OnForward = func(from command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
		if !isFound() {
			return command.ErrNotForwarded
		}
		return forward(from, calls, reply)
	}
	n.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		if !isFound() {
			return unreachable{}
		}
		return visit(from)
	}
	return func() { close(lost) }
}

// A command that has been blocked for long gets the whole wait at each change of the primary.
func TestBlockedClientWaitsAtEveryFailover(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		h.old.Node.Data.StopWrites(store.Quiesced)
		popped := h.say(h.old.Session(t, commandtest.AWriteSecret), exectest.Words("BLPOP l 0")...)
		h.old.Node.Data.ResumeAsPrimary()
		time.Sleep(time.Minute)
		found := h.losePrimary()
		h.hand()
		time.Sleep(5 * time.Second)
		found()
		exectest.Expect(t, h.new, h.new.Session(t, commandtest.AWriteSecret), "RPUSH l x", ":1")
		if got := popped(); got != "*2\r\n$1\r\nl\r\n$1\r\nx\r\n" {
			t.Errorf("the waiter got %q", got)
		}
	})
}

// READONLY tells a client to leave this node. While a failover is to be expected, another node would be no better.
func TestErrorAfterWaitingForPrimary(t *testing.T) {
	for name, test := range map[string]struct {
		record  *atollpb.GroupRecord
		viewAge time.Duration
		want    string
	}{
		"a slow failover":       {&atollpb.GroupRecord{Failover: atollpb.Failover_FAILOVER_ON}, 0, "TRYAGAIN "},
		"no automatic failover": {&atollpb.GroupRecord{Failover: atollpb.Failover_FAILOVER_OFF}, 0, "READONLY the primary can't be reached"},
		"this node is cut off":  {&atollpb.GroupRecord{Failover: atollpb.Failover_FAILOVER_ON}, time.Minute, "READONLY the primary can't be reached"},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			h := hold(t)
			h.old.Node.SetReplica(true)
			h.old.Node.ViewAge = test.viewAge
			h.old.InstallView(t, &atollpb.ViewFrame{FromRevision: 100, Revision: 101, Last: true,
				Groups: []*atollpb.Group{{Id: 1, Primary: "another", Epoch: 2, HistoryId: "history", Record: test.record}}})
			h.losePrimary()
			s := h.old.Session(t, commandtest.AWriteSecret)
			for _, lines := range [][]string{{"SET k v"}, {"EVAL return 0"}, {"BLPOP l 0"}, {"WATCH k"}, {"MULTI", "SET k v", "EXEC"}} {
				if got := h.old.Pipeline(t, s, exectest.Words(lines...)...); !strings.Contains(got, test.want) {
					t.Errorf("%s: %q got %q, want %q", name, lines, got, test.want)
				}
			}
		})
	}
}

// A node that is slow to take over is not a read-only replica.
func TestErrorOfSlowPromotion(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		h.old.Node.Data.StopWrites(store.Replica)
		exectest.Expect(t, h.old, h.old.Session(t, commandtest.AWriteSecret), "SET k v", "-TRYAGAIN ")
	})
}

// The time for which a primary's process was frozen doesn't show that it is cut off.
func TestFrozenPrimaryIsNotCutOff(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		b.Node.Data.SetCommitWaiter(forgotten{})
		for _, gap := range []time.Duration{0, time.Minute, time.Second, time.Second} {
			time.Sleep(gap)
			b.Executor.HandleTopologyChanges(b.Node.Views.Current())
			exectest.Expect(t, b, s, "GET k", "-TRYAGAIN ")
		}
		time.Sleep(time.Second)
		b.Executor.HandleTopologyChanges(b.Node.Views.Current())
		exectest.Expect(t, b, s, "GET k", "-READONLY this node can't reach its group")
	})
}
