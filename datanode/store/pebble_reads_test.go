package store_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// The lookup of a missing member doesn't step over the tombstones of the members after it, in a preload or in a transaction.
func TestMissingMemberDoesNotScanTombstones(t *testing.T) {
	const missing, lookupsEach, deleted, version = 64, 10, 2000, 1
	s, rng, key := storetest.Open(t), rand.New(rand.NewPCG(seedtest.Seed(t), 0)), []byte("hash")
	defer s.KeepTombstones()()
	write(t, s, tenant, func(tx *store.Tx) {
		tx.DeleteSubRow(tx.DB(0), key, version, store.SubMember, []byte("0")) // The sstable's range then includes the missing members.
		for range deleted {
			tx.DeleteSubRow(tx.DB(0), key, version, store.SubMember, []byte("z"+noise(rng, 400)))
		}
	})
	flushBuffers(t, s)

	check := func(what string, least, most int64, lookUp func()) {
		before := s.BlockLookups()
		lookUp()
		if n := s.BlockLookups() - before; n < least || n > most {
			t.Errorf("%s: %d block lookups, want %d to %d", what, n, least, most)
		}
	}
	p := preloadOf(s, tenant, 0, 0)
	for i := range missing {
		p.AddMember(0, key, version, fmt.Appendf(nil, "a%02d", i), false)
	}
	check("preload", missing, missing*lookupsEach, p.ReadAndWait)
	read(s, tenant, func(tx *store.Tx) {
		tx.Get(tx.DB(0), key)
		tx.Get(tx.DB(0), []byte("another key")) // A transaction with several keys opens an iterator.
		check("transaction", 1, lookupsEach, func() { tx.GetSubRow(tx.DB(0), key, version, store.SubMember, []byte("b")) })
		check("empty name", 0, lookupsEach, func() { tx.GetSubRow(tx.DB(0), key, version, store.SubMember, nil) })
	})
}
