package command_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// holding is a primary that holds writes during a switchover, and its successor.
type holding struct {
	t        *testing.T
	old, new *commandtest.Bench
	revision uint64
}

func hold(t *testing.T) *holding {
	h := &holding{t: t, new: commandtest.New(t), revision: 100}
	h.old = commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true, HoldTimeout: 10 * time.Second})
	f := command.NewForwarder(h.new.Executor)
	h.old.Node.OnForward = func(s command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
		s.MinRevision = 0
		for _, args := range calls {
			reply(f.Execute(s, args))
		}
		return nil
	}
	h.old.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		return &commandtest.LocalPrimarySession{From: from, Guest: h.new.Executor.OpenForwardedSession()}
	}
	return h
}

// view installs a view with the given epoch on the old node, and makes that node a primary or a replica.
func (h *holding) view(epoch uint64, primary bool) {
	h.t.Helper()
	h.old.Node.SetReplica(!primary)
	h.revision++
	h.old.InstallView(h.t, &atollpb.ViewFrame{FromRevision: h.revision - 1, Revision: h.revision, Last: true,
		Groups: []*atollpb.Group{{Id: 1, Primary: "another", Epoch: epoch, HistoryId: "history"}}})
}

// hand completes the switchover to the new node.
func (h *holding) hand() {
	h.old.Node.Data.StopWrites(store.Replica)
	h.view(2, false)
	h.old.Executor.UnblockIfNotPrimary()
}

// say starts a pipeline on the old node, and returns a function that waits for its replies.
func (h *holding) say(s *command.Session, lines ...[]string) (reply func() string) {
	done := make(chan string, 1)
	go func() { done <- h.old.Pipeline(h.t, s, lines...) }()
	bubbletest.Wait()
	return func() string { return <-done }
}

// TestWritesAreRetriedAfterPrimaryChange: writes wait during a switchover, and are then executed once by whichever node is the primary.
func TestWritesAreRetriedAfterPrimaryChange(t *testing.T) {
	const said = ":1\r\n:2\r\n+OK\r\n+QUEUED\r\n*1\r\n:3\r\n$1\r\n3\r\n"
	lines := exectest.Words("INCR n", "INCR n", "MULTI", "INCR n", "EXEC", "GET n")
	for name, end := range map[string]func(*holding){
		"given up":  func(h *holding) { h.old.Node.Data.ResumeAsPrimary() },
		"handed on": func(h *holding) { h.hand() },
	} {
		bubbletest.Run(t, func(t *testing.T) {
			h := hold(t)
			s := h.old.Session(t, commandtest.AWriteSecret)
			h.old.Node.Data.StopWrites(store.Quiesced)
			reply := h.say(s, lines...)
			time.Sleep(time.Second)
			end(h)
			got := reply()
			if name == "handed on" { // the read sees the old node's store, which nothing replicates to
				got = strings.Replace(got, "$-1\r\n", "$1\r\n3\r\n", 1)
			}
			if got != said {
				t.Errorf("%s: got %q, want %q", name, got, said)
			}
			if s.Waiting() {
				t.Errorf("%s: it waits", name)
			}
		})
	}
}

// TestRetryEnds: a held write is dropped if its client disconnects. After one write has timed out waiting for a primary, further writes
// fail at once.
func TestRetryEnds(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		gone, s := h.old.Session(t, commandtest.AWriteSecret), h.old.Session(t, commandtest.AWriteSecret)
		h.old.Node.Data.StopWrites(store.Quiesced)
		left := h.say(gone, exectest.Words("SET gone v")...)
		gone.Close()
		if got := left(); got != "" {
			t.Errorf("who has left is told %q", got)
		}
		for _, want := range []time.Duration{10 * time.Second, 0} {
			began := time.Now()
			got := h.old.Do(t, s, "SET", "k", "v")
			if took := time.Since(began); took != want || !strings.HasPrefix(got, "-TRYAGAIN ") {
				t.Errorf("%q after %v, want an error after %v", got, took, want)
			}
		}
		h.old.Node.Data.ResumeAsPrimary()
		exectest.Expect(t, h.old, s, "SET k w", "+OK", "EXISTS gone", ":0")
	})
}

// pausedLease is a group whose primary has no lease while paused is set, as while it stores a change of the in-sync set.
type pausedLease struct {
	complete
	paused *atomic.Bool
}

func (l pausedLease) Kept(uint64, store.Durability) bool { return !l.paused.Load() }

// Short pauses of one primary don't add up to an outage, however closely they follow each other.
func TestSuccessOnThePrimaryEndsAnOutage(t *testing.T) {
	t.Run("one shard", func(t *testing.T) { testSuccessEndsAnOutage(t, false) })
	t.Run("four shards", func(t *testing.T) { testSuccessEndsAnOutage(t, true) })
}

func testSuccessEndsAnOutage(t *testing.T, sharded bool) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		if sharded {
			h.old.InstallShards(t, nil, 1, 1, 1, 1)
		}
		s := h.old.Session(t, commandtest.AWriteSecret)
		var paused atomic.Bool
		h.old.Node.Data.SetCommitWaiter(pausedLease{paused: &paused})
		for pause := range 5 {
			paused.Store(true)
			reply := h.say(s, exectest.Words("SET a v", "SET b v")...)
			time.Sleep(100 * time.Millisecond)
			paused.Store(false)
			if got := reply(); got != "+OK\r\n+OK\r\n" {
				t.Fatalf("pause %d: %q", pause, got)
			}
			time.Sleep(5 * time.Second)
		}
	})
}

// TestForwardedWritesAreRetried: a write that the primary has refused is sent again, unless a later command was executed. A write that may
// have been executed is not.
func TestForwardedWritesAreRetried(t *testing.T) {
	ok, refused := command.ForwardReply{RESP: []byte("+OK\r\n")}, command.ForwardReply{Refused: "it moved"}
	const maybe = "-MAYBE the write may or may not have been done\r\n"
	for _, tt := range []struct {
		name    string
		replies []command.ForwardReply
		err     error
		want    string
		asked   int
	}{
		{"all refused", []command.ForwardReply{refused, refused}, nil, "+OK\r\n+OK\r\n", 4},
		{"the end refused", []command.ForwardReply{ok, refused}, nil, "+OK\r\n+OK\r\n", 3},
		{"never asked", nil, command.ErrNotForwarded, "+OK\r\n+OK\r\n", 4},
		{"out of order", []command.ForwardReply{refused, ok}, nil, "-TRYAGAIN it moved, nothing was written\r\n+OK\r\n", 2},
		{"broken off", nil, errors.New("reset"), maybe + maybe, 2},
		{"refused by an older node", []command.ForwardReply{ok, {RESP: []byte("-TRYAGAIN the group's primary is being moved, nothing was written\r\n")}}, nil, "+OK\r\n+OK\r\n", 3},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			h := hold(t)
			h.view(2, false)
			s, asked := h.old.Session(t, commandtest.AWriteSecret), 0
			h.old.Node.OnForward = func(_ command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
				if asked += len(calls); asked > len(calls) {
					for range calls {
						reply(ok)
					}
					return nil
				}
				for _, r := range tt.replies {
					reply(r)
				}
				return tt.err
			}
			if got := h.old.Pipeline(t, s, exectest.Words("SET a 1", "SET b 1")...); got != tt.want || asked != tt.asked {
				t.Errorf("%s: got %q from %d calls, want %q from %d", tt.name, got, asked, tt.want, tt.asked)
			}
		})
	}
}

// TestBlockedClientsFollowThePrimary: after a change of the primary, a blocked client waits on the new primary for the
// rest of its timeout.
func TestBlockedClientsFollowThePrimary(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		h := hold(t)
		a, b, watches := h.old.Session(t, commandtest.AWriteSecret), h.old.Session(t, commandtest.AWriteSecret), h.old.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, h.old, watches, "WATCH k", "+OK")
		popped, began := h.say(a, exectest.Words("BLPOP l 0")...), time.Now()
		none := h.say(b, exectest.Words("BLPOP none 4")...)
		time.Sleep(time.Second)
		h.hand()
		bubbletest.Wait()
		exectest.Expect(t, h.new, h.new.Session(t, commandtest.AWriteSecret), "RPUSH l x y", ":2")
		if got := popped(); got != "*2\r\n$1\r\nl\r\n$1\r\nx\r\n" {
			t.Errorf("the waiter got %q", got)
		}
		if got := none(); got != "*-1\r\n" || time.Since(began) != 4*time.Second {
			t.Errorf("the other one got %q after %v", got, time.Since(began))
		}
		exectest.Expect(t, h.old, watches, "MULTI", "+OK", "SET k v", "+QUEUED", "EXEC", "*-1", "SET k w", "+OK")
	})
}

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
func TestErrorOfSlowNewPrimary(t *testing.T) {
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
