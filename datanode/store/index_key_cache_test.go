package store_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

func openWithKeyLog(t *testing.T) *store.Store {
	s := storetest.Open(t)
	write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	read(s, tenant, func(tx *store.Tx) {
		store.IndexKeyCache[int]{Rows: store.Indexes(tx, tx.DB(0)).Snapshot()}.Watch()
	})
	return s
}

// Each FLUSHDB would otherwise leave a keyspace with which every later write is compared.
func TestKeyLogEndsAfterFlush(t *testing.T) {
	s := openWithKeyLog(t)
	write(t, s, tenant, func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) })
	eventually(t, "the end of the key log", func() bool { return s.Namespace(tenant).LoggedKeyspaces() == 0 })
}

// The old keyspace has the prefix of the new one, and its outdated coverage would decide which keys are logged.
func TestKeyLogEndsAfterMove(t *testing.T) {
	for _, drop := range []bool{false, true} {
		s := openWithKeyLog(t)
		awayAndBack(t, s, drop, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("w")) })
		if count := s.Namespace(tenant).LoggedKeyspaces(); count != 0 {
			t.Errorf("drop %t: %d keyspaces are still logged", drop, count)
		}
	}
}
