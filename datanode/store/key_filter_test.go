package store_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func filterOptions(t *testing.T) store.Options {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RowCacheBytes = 64 << 20 // Allows a key filter for a million keys.
	return o
}

// TestFilterKnowsEveryKey rebuilds the key filter while keys are written and deleted. It must never have a false negative.
func TestFilterKnowsEveryKey(t *testing.T) {
	s := storetest.OpenWith(t, filterOptions(t))
	stop := make(chan struct{})
	var wg sync.WaitGroup
	end := sync.OnceFunc(func() {
		close(stop)
		wg.Wait()
	})
	defer end()
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			if err := s.BuildFilter(t.Context()); err != nil {
				t.Error(err)
			}
		}
	})
	keys := sizetest.Pick(t, 800, 4000)
	for i := range keys {
		ns, db := uint64(7+i%3), i%2
		write(t, s, ns, func(tx *store.Tx) {
			tx.Put(tx.DB(db), fmt.Appendf(nil, "k%d", i), str("v"))
			if i >= 600 && i%5 == 0 {
				tx.Delete(tx.DB(db), fmt.Appendf(nil, "k%d", i-600))
			}
		})
		for j := max(0, i-6); j <= i; j++ {
			if s.FilterDenies(uint64(7+j%3), j%2, fmt.Appendf(nil, "k%d", j)) {
				t.Fatalf("key %d was written, and the filter denies it after %d", j, i)
			}
		}
	}
	end()
	for i := range keys {
		ns, db, key := uint64(7+i%3), i%2, fmt.Appendf(nil, "k%d", i)
		gone := i < keys-600 && i%5 == 0
		read(s, ns, func(tx *store.Tx) {
			if _, ok := tx.Get(tx.DB(db), key); ok == gone {
				t.Errorf("key %d: there is %v", i, ok)
			}
		})
		if !gone && s.FilterDenies(ns, db, key) {
			t.Errorf("the filter denies key %d", i)
		}
	}
}

// fillSpread writes the given number of keys, and one hash with the given number of members, into each of three namespaces.
// It returns each namespace's hash version.
func fillSpread(t *testing.T, s *store.Store, keys, members int) (versions map[uint64]uint64) {
	versions = map[uint64]uint64{}
	for ns := uint64(7); ns < 10; ns++ {
		write(t, s, ns, func(tx *store.Tx) {
			for i := range keys {
				tx.Put(tx.DB(i%3), fmt.Appendf(nil, "k%d", i), str("v"))
			}
			versions[ns] = tx.NewCollectionVersion()
			tx.Put(tx.DB(0), []byte("hash"), store.Row{Type: store.TypeHash, Spread: true, Version: versions[ns], Count: uint64(members)})
		})
		for from := 0; from < members; from += 50_000 {
			write(t, s, ns, func(tx *store.Tx) {
				for i := from; i < min(from+50_000, members); i++ {
					tx.PutSubRow(tx.DB(0), []byte("hash"), versions[ns], store.SubMember, fmt.Append(nil, i), nil)
				}
			})
		}
	}
	return versions
}

// The key filter that is built at Open covers the stored keys and the members of large collections, and has few false positives.
func TestFilterOfStoredRows(t *testing.T) {
	t.Parallel()
	o := filterOptions(t)
	s := storetest.OpenWith(t, o)
	versions := fillSpread(t, s, 3000, 500)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	eventually(t, "the filter", s.Filtering)
	taken := 0
	for ns := uint64(7); ns < 10; ns++ {
		if s.FilterDenies(ns, 0, []byte("hash")) {
			t.Error("the filter denies a spread hash")
		}
		for i := range 3000 {
			if s.FilterDenies(ns, i%3, fmt.Appendf(nil, "k%d", i)) {
				t.Fatalf("the filter denies key %d of namespace %d", i, ns)
			}
			if !s.FilterDenies(ns, i%3, fmt.Appendf(nil, "absent%d", i)) {
				taken++
			}
			if denied := s.FilterDeniesMember(ns, 0, []byte("hash"), versions[ns], fmt.Append(nil, i)); denied && i < 500 {
				t.Fatalf("the filter denies member %d of namespace %d", i, ns)
			} else if !denied && i >= 500 {
				taken++
			}
		}
	}
	if taken > 180 {
		t.Errorf("%d of 16500 absent rows are taken for present", taken)
	}
	s.ResumeAsPrimary()
	write(t, s, 7, func(tx *store.Tx) {
		tx.PutSubRow(tx.DB(0), []byte("hash"), versions[7], store.SubMember, []byte("late"), nil)
	})
	if s.FilterDeniesMember(7, 0, []byte("hash"), versions[7], []byte("late")) {
		t.Error("the filter denies a member that was written after it was built")
	}
}

// If the members don't fit in the key filter, the filter covers only the keys.
func TestFilterWithoutMembers(t *testing.T) {
	s := storetest.OpenWith(t, filterOptions(t))
	s.BoundFilter(10_000)
	versions := fillSpread(t, s, 100, 4000) // Per namespace, so 12,000 members in all.
	if err := s.BuildFilter(t.Context()); err != nil {
		t.Fatal(err)
	}
	if !s.Filtering() || !s.FilterDenies(7, 0, []byte("absent")) || s.FilterDenies(7, 0, []byte("k0")) {
		t.Error("there is no filter of keys")
	}
	if s.FilterDeniesMember(7, 0, []byte("hash"), versions[7], []byte("absent")) {
		t.Error("the filter tells of members, and can't know them")
	}
}

// If there is no longer any memory for a key filter, the unfinished filter of an earlier build is freed.
func TestFilterGivenUp(t *testing.T) {
	s := storetest.OpenWith(t, filterOptions(t))
	if left, err := s.GiveUpFilter(t.Context()); err != nil || left {
		t.Errorf("a filter is left: %v, %v", left, err)
	}
}

// The key filter doesn't cover rows that are named like list elements, and the row cache may lack them. Reads must still
// find their latest values. The test uses names on both sides of each bound of the elements' index range.
func TestElementsAreFound(t *testing.T) {
	s := storetest.OpenWith(t, filterOptions(t))
	long := strings.Repeat("v", 2<<10) // Too long for the row cache to store on a write.
	indexes := []uint64{0, store.ListHead - 1<<32 - 1, store.ListHead - 1<<32, store.ListHead - 1, store.ListHead, store.ListHead + 1<<32 - 1, store.ListHead + 1<<32}
	name := func(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }
	for round, value := range []string{long, "second", "third"} {
		write(t, s, tenant, func(tx *store.Tx) {
			for _, index := range indexes {
				tx.PutSubRow(tx.DB(0), []byte("list"), 1, store.SubMember, name(index), []byte(value))
			}
		})
		if round != 1 {
			if err := s.BuildFilter(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		read(s, tenant, func(tx *store.Tx) {
			for _, index := range indexes {
				if got, ok := tx.GetSubRow(tx.DB(0), []byte("list"), 1, store.SubMember, name(index)); !ok || string(got) != value {
					t.Errorf("%#x is %q, %v; want %q", index, got, ok, value)
				}
			}
		})
	}
	for i, index := range indexes {
		if element := i >= 2 && i <= 5; s.FilterDeniesMember(tenant, 0, []byte("list"), 1, name(index)) != element {
			t.Errorf("%#x: an element is %v, and the filter treats it otherwise", index, element)
		}
	}
}
