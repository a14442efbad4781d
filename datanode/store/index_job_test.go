package store_test

import (
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// slowIndexer is Behind at its first step, and blocks in its second.
type slowIndexer struct {
	store.Indexer
	steps            atomic.Int32
	blocked, release chan struct{}
	caughtUp         atomic.Bool
}

func (x *slowIndexer) Maintain(*store.IndexJob) (store.Backlog, error) {
	switch x.steps.Add(1) {
	case 1:
		return store.Behind, nil
	case 2:
		close(x.blocked)
		<-x.release
		x.caughtUp.Store(true)
	}
	return store.Idle, nil
}

func TestWritersWaitForIndexesThatAreBehind(t *testing.T) {
	x := &slowIndexer{blocked: make(chan struct{}), release: make(chan struct{}, 1)}
	defer close(x.release)
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Indexer = x
	s := storetest.OpenWith(t, o)
	defer s.Enter().Leave()
	var tx store.Tx
	s.Namespace(1).Begin(&tx, store.TxOptions{Write: true})
	store.Indexes(&tx, tx.DB(0)).Put([]byte("row"), nil, store.NoRow)
	err := tx.Commit(store.Async)
	if tx.End(); err != nil {
		t.Fatal(err)
	}
	<-x.blocked

	begins := func(namespace uint64, o store.TxOptions) (began bool) {
		o.Admission = &placement.Admission{Group: placement.Owner(nil)}
		if began = s.Namespace(namespace).Begin(&tx, o); began {
			tx.End()
		}
		return began
	}
	if !begins(1, store.TxOptions{NoWait: true}) || !begins(2, store.TxOptions{Write: true, NoWait: true}) {
		t.Error("a read, or another namespace's write, has to wait")
	}
	if begins(1, store.TxOptions{Write: true, NoWait: true}) {
		t.Error("a write doesn't have to wait")
	}
	if !begins(1, store.TxOptions{Write: true, Waits: func() { x.release <- struct{}{} }}) || !x.caughtUp.Load() {
		t.Error("a write has begun before the work was done")
	}
}
