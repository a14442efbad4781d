package store_test

import (
	"errors"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A script's locks delay the deletion of expired keys only until the script ends.
func TestExpiryResumesAfterScript(t *testing.T) {
	o, now := storetest.Options(t, vfs.NewMem(), "data"), time.Now()
	o.Now = func() time.Time { return now }
	s := storetest.OpenWith(t, o)
	s.EndWorkers()
	ns, key := s.Namespace(tenant), []byte("k")
	write(t, s, tenant, func(tx *store.Tx) {
		tx.Put(tx.DB(0), key, store.Row{Type: store.TypeString, ExpireMS: now.UnixMilli()})
	})
	var script, sweeper store.Tx
	ns.Begin(&script, store.TxOptions{Write: true, Script: true, Hashes: []uint64{store.HashKey(0, key)}})
	if n := s.Sweep(t.Context(), &sweeper); n != 0 {
		t.Errorf("the sweeper deletes %d locked keys", n)
	}
	in := s.Enter()
	if _, _, err := ns.DeleteExpired(nil); !errors.Is(err, store.ErrLocked) {
		t.Errorf("a writer gets %v", err)
	}
	in.Leave()
	script.End()
	<-sweeper.LockReleased()
	now = now.Add(time.Millisecond)
	if s.Sweep(t.Context(), &sweeper); s.Usage(tenant).Keys != 0 {
		t.Error("the key is left after the script")
	}
}
