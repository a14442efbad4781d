package resp

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/tidwall/redcon"
)

// ackRig has two event loops without connections, and is the group whose replicas they wait for.
type ackRig struct {
	*commandtest.Bench
	t       *testing.T
	server  *Server
	loops   []*loop
	written atomic.Uint64 // The replicas have written the log up to this index.
	waits   atomic.Int64  // The calls of Keep, which only the commitWaiter makes.
}

func (r *ackRig) Kept(index uint64, _ store.Durability) bool { return index <= r.written.Load() }
func (*ackRig) Takes() (now, soon bool)                      { return true, true }
func (*ackRig) Appending(uint64)                             {}
func (r *ackRig) Keep(uint64, store.Durability) error {
	r.waits.Add(1)
	return nil
}

func newAckRig(t *testing.T, durability atollpb.Durability) *ackRig {
	r := &ackRig{Bench: commandtest.New(t), t: t, server: new(Server)}
	r.loops = []*loop{{server: r.server}, {server: r.server}}
	r.server.loops.Store(&r.loops)
	view := commandtest.FullView(101)
	for _, ns := range view.Namespaces {
		ns.Durability = durability
	}
	r.InstallView(t, view)
	r.Node.Data.SetCommitWaiter(r)
	t.Cleanup(func() {
		for _, l := range r.loops {
			l.workers.Wait()
		}
		r.Node.Data.StopWrites(store.Replica) // It waits for all store handles.
	})
	return r
}

// write executes a SET, and returns what its reply waits for.
func (r *ackRig) write() (commit *command.PendingCommit, index uint64) {
	b := r.Executor.NewBatcher()
	set := redcon.Command{Raw: []byte("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n"), Args: [][]byte{[]byte("SET"), []byte("k"), []byte("v")}}
	if !b.Begin() || b.Offer(r.Session(r.t, commandtest.AWriteSecret), []redcon.Command{set}) != command.Added {
		r.t.Fatal("SET doesn't join a batch")
	}
	b.Execute(new(command.BatchScratch), nil, func(result command.BatchResult) { commit = result.Unsettled })
	b.End()
	return commit, r.Node.Data.Applied().Index
}

func (r *ackRig) queueWrite(l *loop) (index uint64) {
	commit, index := r.write()
	l.sendAfterCommit(nil, commit)
	return index
}

func (r *ackRig) acknowledge(index uint64) {
	r.written.Store(index)
	r.server.SendReplicated()
}

func (r *ackRig) expect(when string, queued int, waits int64) {
	r.t.Helper()
	bubbletest.Wait()
	got := 0
	for _, l := range r.loops {
		l.acks.mu.Lock()
		got += len(l.acks.batches)
		l.acks.mu.Unlock()
	}
	if got != queued || r.waits.Load() != waits {
		r.t.Errorf("%s: %d batches are queued, and %d were waited for; want %d and %d", when, got, r.waits.Load(), queued, waits)
	}
}

func TestAcknowledgementsSendTheReplies(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newAckRig(t, atollpb.Durability_DURABILITY_REPLICATED)
		first := r.queueWrite(r.loops[0])
		r.queueWrite(r.loops[0])
		last := r.queueWrite(r.loops[1])
		r.acknowledge(first - 1)
		r.expect("before the acknowledgement", 3, 0)
		r.acknowledge(first)
		r.expect("after the first entry", 2, 0)
		r.acknowledge(last)
		r.expect("after all entries", 0, 0)

		commit, index := r.write()
		r.acknowledge(index)
		r.loops[0].sendAfterCommit(nil, commit)
		r.expect("after an early acknowledgement", 0, 0)

		for range 10 {
			index := r.queueWrite(r.loops[0])
			time.Sleep(ackCheckEvery / 2)
			r.acknowledge(index)
		}
		r.expect("under steady load", 0, 0)

		r.queueWrite(r.loops[0])
		time.Sleep(2 * ackCheckEvery)
		r.expect("without acknowledgements", 0, 1)
	})
}

func TestDurableRepliesGoToTheCommitWaiter(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r := newAckRig(t, atollpb.Durability_DURABILITY_DURABLE)
		r.queueWrite(r.loops[0])
		r.expect("at once", 0, 1)
	})
}
