package consensus

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/raftfsm"
)

// A new leader may be unable to finish its barrier for any length of time. Reads must still end at their deadlines, and share that barrier.
func TestReadsEndWhileTheBarrierIsPending(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		data, err := r.fsm.Encode(raftfsm.Proposal{Command: &raftfsm.CreateNamespace{Name: "a"}})
		if err != nil {
			t.Fatal(err)
		}
		r.adaptor.mu.Lock() // The command blocks the state machine, and with it every later barrier.
		release := sync.OnceFunc(r.adaptor.mu.Unlock)
		defer time.AfterFunc(time.Minute, release).Stop()
		defer release()
		before := r.raft.LastIndex()
		r.raft.Apply(data, time.Minute)
		r.readyTerm.Store(0)
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := r.Read(ctx)
			cancel()
			if !errors.Is(err, ErrNoLeader) {
				t.Fatalf("a read returns %v", err)
			}
		}
		if appended := r.raft.LastIndex() - before; appended != 2 {
			t.Errorf("%d entries were appended, want the command and one barrier", appended)
		}
		release()
		if _, err := r.Read(t.Context()); err != nil {
			t.Errorf("after the barrier: %v", err)
		}
	})
}

// A change of the voters, too, may stay uncommitted for any length of time.
func TestRaftCallEndsAtItsDeadline(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		r := run(t, testConfig(t, t.TempDir()))
		r.ready()
		pending, answer := context.WithTimeout(t.Context(), time.Minute)
		defer answer()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := r.awaitRaft(ctx, func() raft.Future { return unansweredFuture{pending.Done()} })
		if !errors.Is(err, ErrIndeterminate) || pending.Err() != nil {
			t.Errorf("the call returns %v, and has waited for Raft: %t", err, pending.Err() != nil)
		}
	})
}
