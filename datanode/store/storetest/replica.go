package storetest

import (
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
)

// OpenReplica returns an empty store that hasn't begun an epoch. The store is closed when the test ends.
func OpenReplica(tb testing.TB, o store.Options) *store.Store {
	tb.Helper()
	s, err := store.Create(o, replog.Start{})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := s.Close(); err != nil {
			tb.Error(err)
		}
	})
	return s
}

// CopyLog appends the primary's entries up to the index last to the replica's log, without applying them.
func CopyLog(tb testing.TB, primary, replica *store.Store, last uint64) {
	tb.Helper()
	r, err := primary.Log().NewReader(replica.Log().State().Last + 1)
	if err != nil {
		tb.Fatal(err)
	}
	for replica.Log().State().Last < last {
		body, err := r.Next()
		if err != nil {
			tb.Fatal(err)
		}
		if err := replica.AppendFromPrimary(append(make([]byte, replog.RecordHeader), body...)); err != nil {
			tb.Fatal(err)
		}
	}
}

// Replicate is like CopyLog, but also applies the entries, in one step.
func Replicate(tb testing.TB, primary, replica *store.Store, last uint64) {
	tb.Helper()
	CopyLog(tb, primary, replica, last)
	r, err := replica.Log().NewReader(replica.Applied().Index + 1)
	if err != nil {
		tb.Fatal(err)
	}
	if err := replica.ApplyTo(tb.Context(), r, last); err != nil {
		tb.Fatal(err)
	}
}
