package command_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// behind is a group whose members have the entries up to index has. Once lost is set, waits for later entries fail.
type behind struct {
	has  atomic.Uint64
	lost atomic.Bool
}

func (b *behind) Kept(index uint64, d store.Durability) bool {
	return d&^store.Seen < store.Replicated || index <= b.has.Load()
}
func (*behind) Takes() (now, soon bool) { return true, true }
func (*behind) Appending(uint64)        {}
func (b *behind) Keep(index uint64, d store.Durability) error {
	for ; !b.Kept(index, d); time.Sleep(time.Millisecond) {
		if b.lost.Load() {
			return store.ErrMaybe
		}
	}
	return nil
}

// TestEventsWaitForCommit: the events of a replicated write are published only after the group has committed it, and never if the commit
// fails. No connection waits for that, and the events stay in order.
func TestEventsWaitForCommit(t *testing.T) {
	b := commandtest.New(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {
		a.Durability, a.NotifyEvents = atollpb.Durability_DURABILITY_REPLICATED, "EA"
	})
	group := new(behind)
	b.Node.Data.SetCommitWaiter(group)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		b.Executor.RunPublishQueue(ctx)
	}()
	defer func() {
		cancel()
		<-ended
	}()
	l, s := exectest.ListenToEvents(t, b, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	write := func(line string) (index uint64) {
		t.Helper()
		j := b.Executor.NewBatcher()
		if !j.Begin() || !added(j, s, pipelineOf(line)) {
			t.Fatalf("%s doesn't join", line)
		}
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { r.Unsettled.Abandon() })
		j.End()
		s.Out.Reset(0)
		return b.Node.Data.Applied().Index
	}
	first := write("SET a 1")
	write("DEL a")
	last := write("SET b 1")
	events := func(want ...string) {
		t.Helper()
		var got []string
		for began := time.Now(); len(got) < len(want) && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
			got = append(got, exectest.EventsOf(l)...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("told %q, want %q", got, want)
		}
	}
	if got := exectest.EventsOf(l); got != nil {
		t.Fatalf("told %q before the group has it", got)
	}
	group.has.Store(first)
	events("set a")
	group.has.Store(last)
	events("del a", "set b")
	write("SET c 1")
	group.lost.Store(true)
	for began := time.Now(); b.Executor.DroppedMessages() == 0 && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
	}
	group.lost.Store(false)
	group.has.Store(write("SET d 1"))
	events("set d")
}
