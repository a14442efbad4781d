package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// follower is a replica that applies a primary's log. The test chooses how many of the primary's entries go into each of its own.
type follower struct {
	*store.Store
	t       *testing.T
	primary *store.Store
	from    *replog.Reader
	to      *replog.Reader
	seen    uint64 // Number of the primary's entries read so far.
	needs   uint64 // View revision that the next entries require.
}

func follow(t *testing.T, primary *store.Store) *follower {
	t.Helper()
	s := storetest.OpenReplica(t, storetest.Options(t, vfs.NewMem(), "data"))
	f := &follower{Store: s, t: t, primary: primary}
	var err error
	if f.from, err = primary.Log().NewReader(1); err == nil {
		f.to, err = s.Log().NewReader(1)
	}
	if err != nil {
		t.Fatal(err)
	}
	f.applyNext(1) // The entry that begins the epoch, which the applier applies with the whole store locked.
	return f
}

// applyNext merges the given number of the primary's next entries into one entry, which it appends and applies.
func (f *follower) applyNext(entries int) {
	var all replog.Entry
	var records []byte
	count := uint32(0)
	for range entries {
		f.seen++
		body, err := f.from.Next()
		var e replog.Entry
		if err == nil {
			err = e.Decode(slices.Clone(body))
		}
		if err != nil {
			f.t.Error(err)
			return
		}
		if len(e.Payload) > 0 {
			count += binary.LittleEndian.Uint32(e.Payload[8:])
			records = append(records, e.Payload[12:]...)
		}
		e.Deltas = append(all.Deltas, e.Deltas...)
		all = e
	}
	all.Index, all.MinRevision = f.Applied().Index+1, max(all.MinRevision, f.needs)
	rec := replog.AppendHeader(nil, &all)
	if count > 0 {
		rec = append(binary.LittleEndian.AppendUint32(append(rec, make([]byte, 8)...), count), records...)
	}
	err := f.AppendFromPrimary(rec)
	if err == nil {
		err = f.ApplyTo(f.t.Context(), f.to, all.Index)
	}
	if err != nil {
		f.t.Error(err)
	}
}

func set(t *testing.T, s *store.Store, ns uint64, keys ...string) {
	t.Helper()
	write(t, s, ns, func(tx *store.Tx) {
		for _, k := range keys {
			tx.Put(tx.DB(0), []byte(k), str(fmt.Sprint(time.Now().UnixNano())))
		}
	})
}

// readHolding calls f in a read transaction that holds the locks of the given keys.
func readHolding(s *store.Store, ns uint64, f func(tx *store.Tx), keys ...string) {
	in := s.Enter()
	if in == nil {
		return
	}
	defer in.Leave()
	var tx store.Tx
	r := store.TxOptions{}
	for _, k := range keys {
		r.Hashes = append(r.Hashes, store.HashKey(0, []byte(k)))
	}
	s.Namespace(ns).Begin(&tx, r)
	defer tx.End()
	f(&tx)
}

// A long read on a replica blocks only the entries that change what it reads. Readers of other namespaces never wait for it.
func TestLongReadsOfAReplica(t *testing.T) {
	primary := storetest.Open(t)
	f := follow(t, primary)
	readHolding(f.Store, 7, func(*store.Tx) { // Declares no keys, like KEYS.
		set(t, primary, 7, "k")
		set(t, primary, 8, "k")
		f.applyNext(1)
		f.applyNext(1)
	})
	readHolding(f.Store, 7, func(*store.Tx) {
		set(t, primary, 7, "other")
		f.applyNext(1)
	}, "k")

	for what, c := range map[string]struct {
		write func()
		holds []string
	}{
		"the keys that are written":  {func() { set(t, primary, 7, "k", "other") }, []string{"k"}},
		"a database that is emptied": {func() { write(t, primary, 7, func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) }) }, nil},
		"functions":                  {func() { write(t, primary, 7, func(tx *store.Tx) { tx.Put(tx.FunctionsDB(), []byte("f"), str("1")) }) }, nil},
	} {
		var shown atomic.Bool
		done := make(chan struct{})
		readHolding(f.Store, 7, func(*store.Tx) {
			set(t, primary, 6, "k")
			c.write()
			set(t, primary, 8, "k")
			last := primary.Log().State().Last
			go func() {
				defer close(done)
				f.applyNext(int(last - f.seen))
				shown.Store(true)
			}()
			for range 50 { // The applier is blocked throughout this loop.
				time.Sleep(time.Millisecond)
				for _, ns := range []uint64{6, 8} {
					readHolding(f.Store, ns, func(*store.Tx) {}, "k")
				}
			}
			if shown.Load() {
				t.Errorf("a run's writes came while another read %s", what)
			}
		}, c.holds...)
		<-done
	}
	err := primary.WithoutSweeper(func() error {
		for f.seen < primary.Log().State().Last { // Entries that the sweeper has written in the meantime.
			f.applyNext(1)
		}
		sameRows(t, primary, f.Store)
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// Readers on a replica see either all or none of a transaction's writes, including deletions and FLUSHDB.
func TestReplicaReadsAreAtomic(t *testing.T) {
	primary := storetest.Open(t)
	f := follow(t, primary)
	var end atomic.Bool
	var reading sync.WaitGroup
	reading.Add(3)
	done := make(chan int)
	for range 3 {
		go func() {
			n := 0
			for ; !end.Load(); n++ {
				readHolding(f.Store, 7, func(tx *store.Tx) {
					a, hereA := tx.Get(tx.DB(0), []byte("a"))
					first := string(a.Data)
					b, hereB := tx.Get(tx.DB(0), []byte("b"))
					if hereA != hereB || first != string(b.Data) {
						t.Errorf("a is %q, %v, and b %q, %v", first, hereA, b.Data, hereB)
						end.Store(true)
					}
				}, "a", "b")
				if n == 0 {
					reading.Done()
				}
			}
			done <- n
		}()
	}
	reading.Wait()
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for range sizetest.Pick(t, 100, 2000) {
		write(t, primary, 7, func(tx *store.Tx) {
			db, v := tx.DB(0), fmt.Sprint(rng.Uint64())
			switch rng.IntN(20) {
			case 0:
				tx.FlushDB(db)
				return
			case 1:
				tx.Delete(db, []byte("a"))
				tx.Delete(db, []byte("b"))
				return
			}
			tx.Put(db, []byte("b"), str(v))
			tx.Put(db, []byte("a"), str(v))
		})
		for f.primary.Log().State().Last > f.seen {
			f.applyNext(1)
		}
	}
	end.Store(true)
	for range 3 {
		if n := <-done; n == 0 {
			t.Error("a reader read nothing")
		}
	}
}

// A transaction that began under an older view sees no entry that requires a newer view, even if it has locked no keys (P1).
// Other readers don't wait for that transaction.
func TestPromiseP1RunsOfOlderViews(t *testing.T) {
	primary := storetest.Open(t)
	f := follow(t, primary)
	set(t, primary, 7, "k")
	f.needs = 5
	done := make(chan struct{})
	readHolding(f.Store, 8, func(*store.Tx) {
		go func() {
			defer close(done)
			f.applyNext(1)
		}()
		for range 50 {
			time.Sleep(time.Millisecond)
			if at := f.Applied(); at.MinRevision != 0 {
				t.Fatalf("the run is beside data of revision %d", at.MinRevision)
			}
			readHolding(f.Store, 9, func(*store.Tx) {}) // Hangs if the waiting applier blocks new readers.
		}
	})
	<-done
	if at := f.Applied(); at.MinRevision != 5 {
		t.Errorf("the store needs revision %d", at.MinRevision)
	}
}

// A node that is about to lead applies uncommitted entries. A reader that waits for their commit must learn that it
// delays the role change.
func TestUncommittedEntryAnnouncesRoleChange(t *testing.T) {
	primary := storetest.Open(t)
	f := follow(t, primary)
	if err := f.Log().LeadWithReplicas(); err != nil {
		t.Fatal(err)
	}
	set(t, primary, 7, "k")
	f.needs = 5 // The applier waits for all readers.
	var applier sync.WaitGroup
	readHolding(f.Store, 8, func(*store.Tx) {
		applier.Go(func() { f.applyNext(1) })
		eventually(t, "the announcement", f.RoleChangeOrClosePending)
	})
	applier.Wait()
	if f.RoleChangeOrClosePending() {
		t.Error("the announcement outlasts the entry")
	}
}

// A large deletion takes several entries. If a crash or a failover interrupts it after any of them, the store is consistent,
// and the next primary finishes the deletion.
func TestRemovalEndsBetweenSteps(t *testing.T) {
	sizetest.MediumOrLong(t)
	for what, remove := range removals {
		t.Run(what, func(t *testing.T) {
			primary := spillStore(t, vfs.NewMem())
			fillLarge(t, primary)
			f := follow(t, primary)
			before := primary.Log().State().Last
			if err := remove(primary); err != nil {
				t.Fatal(err)
			}
			eventually(t, "the steps", func() bool { return primary.Log().State().Last >= before+10 })
			for f.seen < before+8 {
				if f.applyNext(1); f.seen < before && !sizetest.Long(t) {
					continue // These entries only fill the store.
				}
				if err := f.Verify(); err != nil {
					t.Fatalf("behind entry %d of the removal: %v", int64(f.seen-before), err)
				}
			}
			if err := f.BeginEpoch(2, "history", 0); err != nil {
				t.Fatal(err)
			}
			awaitRemoval(t, f.Store)
		})
	}
}

// Entries that touch only invisible rows don't wait for readers of the key. Such rows belong to a large value that is not
// yet committed, or to one that has been replaced.
func TestInvisibleRowsApplyWithoutLocks(t *testing.T) {
	primary := spillStore(t, vfs.NewMem())
	if err := putLarge(primary, "k", 3*largeValueRows, nil); err != nil {
		t.Fatal(err)
	}
	f := follow(t, primary)
	show := func(to uint64) {
		for f.seen < to {
			f.applyNext(1)
		}
	}
	show(primary.Log().State().Last)
	beside := func(what string, to uint64) {
		t.Helper()
		if to < f.seen+3 {
			t.Errorf("%s goes in %d entries", what, int64(to-f.seen))
		}
		done := make(chan struct{})
		readHolding(f.Store, 7, func(*store.Tx) {
			go func() {
				defer close(done)
				show(to)
			}()
			select {
			case <-done:
			case <-time.After(time.Minute):
				t.Errorf("%s waits for a reader", what)
			}
		}, "k")
		<-done
	}
	version := func() (v uint64) {
		read(f.Store, 7, func(tx *store.Tx) {
			r, _ := tx.Get(tx.DB(0), []byte("k"))
			v = r.Version
		})
		return v
	}

	ahead, old := uint64(0), version()
	if err := putLarge(primary, "k", largeValueRows, func() { ahead = primary.Log().State().Last }); err != nil {
		t.Fatal(err)
	}
	beside("a value that is not there yet", ahead)
	for version() == old {
		f.applyNext(1)
	}
	eventually(t, "the old value to go", func() bool {
		list, err := primary.Rows()
		if err != nil {
			t.Fatal(err)
		}
		return len(list) <= largeValueRows+1
	})
	beside("a value that has gone", primary.Log().State().Last)

	// Here the entry that makes the value visible requires a newer view, so it is applied with the whole store locked. Later
	// changes to the value's rows must still wait for readers.
	if err := putLarge(primary, "k", largeValueRows, func() { ahead = primary.Log().State().Last }); err != nil {
		t.Fatal(err)
	}
	show(ahead)
	for old = version(); version() == old; f.applyNext(1) {
		f.needs++
	}
	write(t, primary, 7, func(tx *store.Tx) { // Changes a sub row, but not the key row.
		tx.PutSubRow(tx.DB(0), []byte("k"), version(), store.SubMember, []byte("f0001"), bytes.Repeat([]byte("w"), largeValueRowBytes))
	})
	written := primary.Log().State().Last
	var shown atomic.Bool
	done := make(chan struct{})
	readHolding(f.Store, 7, func(*store.Tx) {
		go func() {
			defer close(done)
			show(written)
			shown.Store(true)
		}()
		time.Sleep(50 * time.Millisecond)
		if shown.Load() {
			t.Error("a member has changed beside who reads it")
		}
	}, "k")
	<-done
}
