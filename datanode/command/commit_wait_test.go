package command_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// unleased is a group whose members have every entry, but whose primary has lost its lease.
type unleased struct{}

func (unleased) Kept(_ uint64, d store.Durability) bool {
	return d&store.Seen == 0 && d >= store.Replicated
}
func (unleased) Takes() (now, soon bool)                 { return true, true }
func (unleased) Appending(uint64)                        {}
func (unleased) Keep(_ uint64, _ store.Durability) error { return store.ErrMaybe }

// TestNoOpWritesNeedTheLease: the reply to a write that changes nothing reflects this node's data, as a read's does. So the node must still
// hold the lease.
func TestNoOpWritesNeedTheLease(t *testing.T) {
	b := commandtest.New(t)
	settle(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(unleased{})
	for _, line := range []string{"DEL nothing", "GET k"} {
		j, session := b.Executor.NewBatcher(), b.Session(t, commandtest.AWriteSecret)
		if !j.Begin() || !added(j, session, pipelineOf(line)) {
			t.Fatalf("%s doesn't join", line)
		}
		j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) {
			if r.Unsettled == nil || r.Unsettled.Wait() == nil {
				t.Errorf("%s is answered by a node that may not answer", line)
			}
		})
		j.End()
	}
}

// gathering is the group of a new primary that waits for its members. here means that they have connected, late that the wait has timed
// out.
type gathering struct{ here, late atomic.Bool }

func (*gathering) Kept(uint64, store.Durability) bool      { return true }
func (g *gathering) Takes() (now, soon bool)               { return g.here.Load(), !g.late.Load() }
func (*gathering) Appending(uint64)                        {}
func (*gathering) Keep(_ uint64, _ store.Durability) error { return nil }

// TestWritesWaitForMembers: a new primary holds a replicated write, and doesn't refuse it, while its members are still connecting.
func TestWritesWaitForMembers(t *testing.T) {
	bubbletest.Run(t, testWritesWaitForMembers) // the group must not change between two checks of one write
}

func testWritesWaitForMembers(t *testing.T) {
	for _, come := range []bool{true, false} {
		b := commandtest.NewWith(t, command.All(), command.Limits{HoldTimeout: time.Minute})
		settle(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
		group := new(gathering)
		b.Node.Data.SetCommitWaiter(group)
		s := b.Session(t, commandtest.AWriteSecret)
		got := make(chan string, 1)
		go func() { got <- b.Do(t, s, "SET", "k", "v") }()
		select {
		case early := <-got:
			t.Fatalf("answered %q while the members are on their way", early)
		case <-time.After(25 * time.Millisecond): // between two tries of the held write
		}
		want := "+OK\r\n"
		if group.here.Store(come); !come {
			group.late.Store(true)
			want = "-NOREPLICAS Not enough good replicas to write.\r\n"
		}
		if reply := <-got; reply != want {
			t.Errorf("the members come: %v, and the reply is %q", come, reply)
		}
	}
}
