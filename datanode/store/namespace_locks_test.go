package store_test

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// A long transaction doesn't block transactions on other keys, even when the namespace becomes busy enough to need more stripes.
func TestStripesGrowDuringLongTx(t *testing.T) {
	s := storetest.Open(t)
	ns := s.Namespace(1)
	in := s.Enter()
	defer in.Leave()
	begin := func(key string) *store.Tx {
		tx := new(store.Tx)
		ns.Begin(tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}})
		return tx
	}
	long, others, ended := begin("long"), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		defer long.End()
		select {
		case <-others:
		case <-time.After(time.Minute):
			t.Error("other runs wait for the long one")
		}
	}()
	for range 10_000 {
		begin("short").End()
	}
	close(others)
	<-ended
	begin("short").End()
}
