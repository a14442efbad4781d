package replication

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// TestRejoinCountsNoDivergedSave: the save from which a former primary lists its lost writes is temporary. The gauge of saves that need an operator
// never counts it.
func TestRejoinCountsNoDivergedSave(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, a, b := failedOver(t)
		var during, reads atomic.Int64
		started := make(chan struct{})
		read := a.lost.Read
		a.lost.Read = func(s *store.Store, e store.Edit, most int) (store.Type, []byte, int64, error) {
			<-started
			if reads.Load() == 0 {
				time.Sleep(11 * time.Second) // so that the janitor counts the saves meanwhile
			}
			during.Add(a.member.DivergedSaves())
			reads.Add(1)
			return read(s, e, most)
		}
		a.start()
		close(started)
		a.installView()
		eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
		if reads.Load() == 0 {
			t.Fatal("no lost write was listed")
		}
		if after := a.member.DivergedSaves(); during.Load() != 0 || after != 0 {
			t.Errorf("diverged saves: counted %d times while the list was made, %d afterwards", during.Load(), after)
		}
	})
}
