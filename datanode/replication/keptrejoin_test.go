package replication

import (
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
)

// TestRejoinCountsNoDivergedSave: the save from which a former primary lists its lost writes is temporary. The gauge of saves that need an operator
// never counts it.
func TestRejoinCountsNoDivergedSave(t *testing.T) {
	_, a, b := failedOver(t)
	var during atomic.Int64
	var member atomic.Pointer[Member]
	read := a.lost.Read
	a.lost.Read = func(s *store.Store, e store.Edit, most int) (store.Type, []byte, int64, error) {
		if m := member.Load(); m != nil {
			m.countKept() // as the janitor does at any time
			during.Add(m.kept.diverged.Load())
		}
		return read(s, e, most)
	}
	a.start()
	member.Store(a.member)
	a.see()
	eventually(t, "the old primary to follow", func() bool { return a.ready() && a.equal(b) })
	if after := a.member.kept.diverged.Load(); during.Load() != 0 || after != 0 {
		t.Errorf("diverged saves: counted %d times while the list was made, %d afterwards", during.Load(), after)
	}
}
