package resp

import (
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// silent is a fake group whose replicas never acknowledge an entry.
type silent struct{ asked *atomic.Int64 }

func (silent) Kept(uint64, store.Durability) bool { return false }
func (silent) Takes() (now, soon bool)            { return true, true }
func (silent) Appending(uint64)                   {}
func (s silent) Keep(uint64, store.Durability) error {
	s.asked.Add(1)
	return store.ErrMaybe
}

// If the replicas don't answer, replies that were queued together time out together, not one after another.
func TestCommitWaiterTimesOutOnce(t *testing.T) {
	b := commandtest.New(t)
	asked := new(atomic.Int64)
	b.Node.Data.SetCommitWaiter(silent{asked})
	j := b.Executor.NewBatcher()
	if !j.Begin() {
		t.Fatal("no handle")
	}
	s, l := new(commitWaiter), new(loop)
	for _, secret := range []string{commandtest.AWriteSecret, commandtest.BWriteSecret} {
		get := redcon.Command{Raw: []byte("*2\r\n$3\r\nGET\r\n$1\r\nk\r\n"), Args: [][]byte{[]byte("GET"), []byte("k")}}
		if j.Offer(b.Session(t, secret), []redcon.Command{get}) != command.Added {
			t.Fatal("GET doesn't join")
		}
	}
	j.Execute(new(command.BatchScratch), nil, func(r command.BatchResult) { s.entries = append(s.entries, r.Unsettled) })
	j.End()
	if len(s.entries) != 2 || s.entries[0] == nil {
		t.Fatalf("%d runs wait", len(s.entries))
	}
	l.workers.Add(1)
	s.run(l)
	if n := asked.Load(); n != 1 {
		t.Errorf("the group was waited for %d times", n)
	}
	b.Node.Data.StopWrites(store.Replica) // Stop waits for all store handles.
}
