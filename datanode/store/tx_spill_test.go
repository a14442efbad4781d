package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	largeValueRows     = 1000
	largeValueRowBytes = 4 << 10
)

// spillStore returns a store whose transactions spill in steps of 120 KiB.
func spillStore(t *testing.T, fs vfs.FS) *store.Store {
	o := storetest.Options(t, fs, "data")
	o.WriteBufferBytes = 64 << 20
	return storetest.OpenWith(t, o)
}

// putLarge writes a hash with the given number of rows to namespace 7, and calls waits before each spill.
func putLarge(s *store.Store, key string, rows int, waits func()) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = r.(store.Refusal).Err
		}
	}()
	in := s.Enter()
	if in == nil {
		return store.ErrClosed
	}
	defer in.Leave()
	var tx store.Tx
	s.Namespace(7).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}, Waits: waits})
	defer tx.End()
	db, value := tx.DB(0), bytes.Repeat([]byte("v"), largeValueRowBytes)
	r := store.Row{Type: store.TypeHash, Spread: true, Version: tx.NewCollectionVersion(), Count: uint64(rows)}
	for i := range rows {
		name := fmt.Appendf(nil, "f%04d", i)
		tx.PutSubRow(db, []byte(key), r.Version, store.SubMember, name, value)
		r.Bytes += store.SubSize(name, value)
	}
	tx.Put(db, []byte(key), r)
	return tx.Commit(store.Async)
}

func countRows(t *testing.T, s *store.Store, key string) (n int) {
	t.Helper()
	read(s, 7, func(tx *store.Tx) {
		if r, ok := tx.Get(tx.DB(0), []byte(key)); ok {
			for range tx.SubRows(tx.DB(0), []byte(key), r.Version, store.SubMember, store.Bounds{}) {
				n++
			}
		}
	})
	return n
}

// A large new value is spilled in small entries that block no other writer, and becomes visible atomically. The sweeper runs
// between the spills, and must not delete the rows.
func TestLargeValuesSpill(t *testing.T) {
	s := spillStore(t, vfs.NewMem())
	steps := 0
	before := s.Log().State()
	err := putLarge(s, "large", largeValueRows, func() {
		if steps++; s.Namespace(7).DBCounters(0).Keys != 0 { // Reads the counter, because the transaction holds the key's lock.
			t.Error("a part is to be seen")
		}
		s.Sweep(t.Context(), new(store.Tx))
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := countRows(t, s, "large"); n != largeValueRows {
		t.Errorf("%d of %d rows are there", n, largeValueRows)
	}
	after := s.Log().State()
	if entries := after.Last - before.Last; steps < 10 || entries < 15 {
		t.Errorf("%d bytes went in %d entries, and others had %d chances", after.EndOffset-before.EndOffset, entries, steps)
	}
	if err := s.WithoutSweeper(s.Verify); err != nil {
		t.Error(err)
	}
}

// If a transaction fails between two spills, the value never appears, and the sweeper deletes the spilled rows.
func TestHalfOfALargeValueIsSwept(t *testing.T) {
	disk := newFullDiskFS(false)
	s := spillStore(t, disk)
	steps := 0
	err := putLarge(s, "large", largeValueRows, func() {
		steps++
		disk.on.Store(steps >= 8)
	})
	if !errors.Is(err, store.ErrDiskFull) {
		t.Fatalf("got %v", err)
	}
	disk.on.Store(false)
	var rows []string
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(10 * time.Millisecond) {
		if rows, err = s.Rows(); err != nil {
			t.Fatal(err)
		}
		if len(rows) == 0 {
			break
		}
	}
	if len(rows) > 0 {
		t.Errorf("%d rows are left, the first is %s", len(rows), strings.SplitN(rows[0], "=", 2)[0])
	}
	if err := s.WithoutSweeper(s.Verify); err != nil {
		t.Error(err)
	}
}

// Rows under a version that the transaction drops leave nothing behind, whether or not they were spilled.
func TestDroppedVersionIsSwept(t *testing.T) {
	for _, rows := range []int{1, 100, largeValueRows} {
		s := spillStore(t, vfs.NewMem())
		write(t, s, 7, func(tx *store.Tx) {
			version := tx.NewCollectionVersion()
			for i := range rows {
				tx.PutSubRow(tx.DB(0), []byte("k"), version, store.SubMember, fmt.Append(nil, i), make([]byte, largeValueRowBytes))
			}
			tx.AbandonCollectionVersion(version)
			tx.Put(tx.DB(0), []byte("other"), store.Row{Type: store.TypeString, Data: []byte("v")})
		})
		eventually(t, "the rows to go", func() bool {
			list, err := s.Rows()
			if err != nil {
				t.Fatal(err)
			}
			return len(list) == 1
		})
		if err := s.WithoutSweeper(s.Verify); err != nil {
			t.Error(err)
		}
	}
}

// A transaction sees its own spilled rows in lookups, in rank queries, and in scans during which it spills. Its memory
// doesn't grow with the spilled rows.
func TestTxSeesSpilledRows(t *testing.T) {
	sizetest.MediumOrLong(t)
	s := spillStore(t, vfs.NewMem())
	rows := sizetest.Pick(t, 20_000, 50_000) // with their scores, more than a transaction holds before it spills
	name := func(i int) []byte { return fmt.Appendf(nil, "%06d%0100d", i, 0) }
	write(t, s, 7, func(tx *store.Tx) {
		db, key := tx.DB(0), []byte("from")
		r := store.Row{Type: store.TypeZSet, Spread: true, Version: tx.NewCollectionVersion(), Count: uint64(rows)}
		for i := range rows {
			tx.PutSubRow(db, key, r.Version, store.SubMember, name(i), []byte("12345678"))
			tx.PutSubRow(db, key, r.Version, store.SubScore, name(i), nil)
			r.Bytes += store.SubSize(name(i), []byte("12345678")) + store.SubSize(name(i), nil)
		}
		tx.Put(db, key, r)
		for _, reverse := range []bool{false, true} { // Copy the rows to another key during the scan.
			to, n := fmt.Append(nil, "to", reverse), 0
			copied := r
			copied.Version = tx.NewCollectionVersion()
			for _, kind := range []store.Sub{store.SubMember, store.SubScore} {
				for at, value := range tx.SubRows(db, key, r.Version, kind, store.Bounds{Reverse: reverse}) {
					tx.PutSubRow(db, to, copied.Version, kind, at, value)
					n++
				}
			}
			tx.Put(db, to, copied)
			if n != 2*rows {
				t.Errorf("a walk met %d rows of %d", n, 2*rows)
			}
		}
		if _, exists := tx.GetSubRow(db, key, r.Version, store.SubMember, name(rows/2)); !exists {
			t.Error("a member is missing")
		}
		tx.DeleteSubRow(db, key, r.Version, store.SubScore, name(7))
		if n := tx.Ranks(db, key, r.Version, store.SubScore, nil, int64(rows-1)).CountBelow(name(rows / 2)); n != int64(rows/2-1) {
			t.Errorf("%d rows lie before the middle", n)
		}
		tx.PutSubRow(db, key, r.Version, store.SubScore, name(7), nil)
		if size := tx.Size(); size > 10<<20 {
			t.Errorf("the run holds %d bytes", size)
		}
	})
	if err := s.WithoutSweeper(s.Verify); err != nil {
		t.Error(err)
	}
}

// While a role change waits for a large transaction, all clients are blocked. The transaction must then not wait for
// admission.
func TestLargeTxSkipsAdmissionOnStop(t *testing.T) {
	// Stop runs outside the bubble. It blocks on a mutex, which inside the bubble would keep the fake clock from advancing.
	stop, stopped := make(chan *store.Store), make(chan struct{})
	defer close(stop)
	go func() {
		defer close(stopped)
		if s := <-stop; s != nil {
			s.StopWrites(store.Quiesced)
		}
	}()
	bubbletest.Run(t, func(t *testing.T) {
		s := spillStore(t, vfs.NewMem())
		defer s.BlockAdmission()()
		beginStop := sync.OnceFunc(func() {
			stop <- s
			for !s.RoleChangeOrClosePending() {
				runtime.Gosched()
			}
		})
		began := time.Now()
		if err := putLarge(s, "large", 200, beginStop); err != nil {
			t.Fatal(err)
		}
		if waited := time.Since(began); waited >= store.AdmissionWaitMax {
			t.Errorf("the transaction has waited for %v of the fake clock", waited)
		}
		<-stopped
	})
}

// largeRows is the number of members of the collection in namespace 7, and neighbourRows that in namespaces 6 and 8.
const largeRows = 20_000

func neighbourRows(t *testing.T) int { return sizetest.Pick(t, 1000, largeRows) }

// removals are the ways to delete what fillLarge has written to namespace 7.
var removals = map[string]func(s *store.Store) error{
	"flush": func(s *store.Store) error { return changeLarge(s, func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) }) },
	"collection": func(s *store.Store) error {
		return changeLarge(s, func(tx *store.Tx) { tx.Delete(tx.DB(0), []byte("large")) })
	},
}

func changeLarge(s *store.Store, f func(tx *store.Tx)) error {
	var tx store.Tx
	s.Namespace(7).Begin(&tx, store.TxOptions{Exclusive: true})
	defer tx.End()
	f(&tx)
	return tx.Commit(store.Async)
}

func fillLarge(t *testing.T, s *store.Store) {
	t.Helper()
	for i, rows := range []int{neighbourRows(t), largeRows, neighbourRows(t)} {
		ns := uint64(6 + i)
		write(t, s, ns, func(tx *store.Tx) {
			db, r := tx.DB(0), store.Row{Type: store.TypeHash, Spread: true, Version: tx.NewCollectionVersion(), Count: uint64(rows)}
			for i := range rows {
				name := fmt.Appendf(nil, "%d", i)
				tx.PutSubRow(db, []byte("large"), r.Version, store.SubMember, name, nil)
				r.Bytes += store.SubSize(name, nil)
			}
			tx.Put(db, []byte("large"), r)
		})
	}
}

// awaitRemoval waits until the rows of namespace 7 are deleted, and checks that its two neighbours still have theirs.
func awaitRemoval(t *testing.T, s *store.Store) {
	t.Helper()
	left, want := 0, 2*neighbourRows(t)
	eventually(t, "the rows to go", func() bool {
		list, err := s.Rows()
		if err != nil {
			t.Fatal(err)
		}
		left = len(list)
		return left < want+10
	})
	if left < want {
		t.Errorf("of the neighbours' %d rows %d are left", want, left)
	}
	if err := s.WithoutSweeper(s.Verify); err != nil {
		t.Error(err)
	}
}

// After FLUSHDB or the deletion of a large collection, the rows in the write buffer are deleted in several entries. A single
// entry would block all other writers until it is applied.
func TestLargeRangesAreRemovedInSteps(t *testing.T) {
	for what, remove := range removals {
		t.Run(what, func(t *testing.T) {
			s := spillStore(t, vfs.NewMem())
			fillLarge(t, s)
			before := s.Log().State().Last
			if err := remove(s); err != nil {
				t.Fatal(err)
			}
			awaitRemoval(t, s)
			if steps := s.Log().State().Last - before; steps < 10 || steps > 100 {
				t.Errorf("%d rows went in %d steps", largeRows, steps)
			}
		})
	}
}
