package command_test

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// popBeside sends BLPOP for the list l on a new session, and returns once it blocks.
func popBeside(t *testing.T, b *commandtest.Bench) (reply <-chan string) {
	s, done := b.Session(t, commandtest.AWriteSecret), make(chan string, 1)
	go func() { done <- b.Do(t, s, "BLPOP", "l", "30") }()
	bubbletest.Wait()
	return done
}

// TestRetriedPopTakesOneElement: a pop finds nothing on a primary that doesn't accept writes yet. It is answered once, with the first
// element.
func TestRetriedPopTakesOneElement(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Minute})
		b.Node.Data.StopWrites(store.Quiesced)
		reply := popBeside(t, b)
		b.Node.Data.ResumeAsPrimary()
		bubbletest.Wait()
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "RPUSH l a b", ":2")
		if got := <-reply; got != keyed("l", "a") {
			t.Errorf("the pop has answered %q", got)
		}
		exectest.Expect(t, b, s, "LLEN l", ":1")
	})
}

// doubting is a group that confirms every batch except the first one for which due returns true. That batch waits until over is closed, and
// then fails with store.ErrMaybe.
type doubting struct {
	behind
	due   func() bool
	asked atomic.Bool
	over  chan struct{}
}

func (d *doubting) Kept(uint64, store.Durability) bool { return !d.due() || d.asked.Load() }

func (d *doubting) Keep(uint64, store.Durability) error {
	if !d.due() || d.asked.Swap(true) {
		return nil
	}
	<-d.over
	return store.ErrMaybe
}

// TestPopServedWhileItsBatchFails: a pop finds nothing, and is served while its own batch waits for a confirmation that never comes. The
// pop must return the element, because an error would lose it.
func TestPopServedWhileItsBatchFails(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, group := commandtest.New(t), &doubting{due: func() bool { return true }, over: make(chan struct{})}
		b.Node.Data.SetCommitWaiter(group)
		reply := popBeside(t, b)
		exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "RPUSH l a", ":1", "LLEN l", ":0")
		close(group.over)
		if got := <-reply; got != keyed("l", "a") {
			t.Errorf("the pop has answered %q", got)
		}
	})
}

// TestPopServedByUnconfirmedBatch: the entry with the push and the pop is unconfirmed but may survive, so the waiter must not pop again.
func TestPopServedByUnconfirmedBatch(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b, group := commandtest.New(t), &doubting{over: make(chan struct{})}
		reply := popBeside(t, b)
		group.due = func() bool { return b.Node.Data.TotalCounters().Keys > 0 }
		close(group.over)
		b.Node.Data.SetCommitWaiter(group)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, b, s, "RPUSH l a b", "-MAYBE")
		if got := <-reply; got != "" {
			t.Errorf("the pop has answered %q", got)
		}
		exectest.Expect(t, b, s, "LLEN l", ":1")
	})
}

// TestPopServedByRestartedBatch: when a script touches an undeclared key, its batch is rolled back and the commands before it are executed
// again. The second attempt serves the waiter, so no client sees the element.
func TestPopServedByRestartedBatch(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		b.Env.Elapsed = func() time.Duration { // lets a woken waiter run between the two attempts
			runtime.Gosched()
			return 0
		}
		s := b.Session(t, commandtest.AWriteSecret)
		for i := range 50 {
			reply := popBeside(t, b)
			script := fmt.Sprintf("return redis.call('incr', 'undeclared%d')", i)
			got := b.Pipeline(t, s, []string{"RPUSH", "l", "a"}, []string{"LLEN", "l"}, []string{"EVAL", script, "0"})
			if popped := <-reply; got != ":1\r\n:0\r\n:1\r\n" || popped != keyed("l", "a") {
				t.Fatalf("round %d: the pipeline has answered %q, and the pop %q", i, got, popped)
			}
		}
	})
}

func TestSeriesReadWaitsForAMissingKey(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w, s := exectest.NewWaiters(t)
		w.Wait(commandtest.AWriteSecret, "TS.READ k $ BLOCK 0 1")
		w.Wait(commandtest.AWriteSecret, "TS.READ brief $ BLOCK 0 2")
		exectest.Expect(t, w.Bench, s, "DEL k", ":0", "FLUSHALL", "+OK")
		s.Retry()
		bubbletest.Wait()
		exectest.Expect(t, w.Bench, s, "TS.ADD k 1 1", ":1", "TS.ADD brief 1 1", ":1", "DEL brief", ":1")
		w.Answered(0, exectest.SampleRows(1, 1))
		w.Answered(1, "*0\r\n")
	})
}
