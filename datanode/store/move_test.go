package store_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// storeMove takes the steps of a move of the namespace tenant between two stores.
type storeMove struct {
	t        *testing.T
	id       uint64
	from, to *store.Store
	export   *store.Export
}

func (m *storeMove) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *storeMove) set(s *store.Store, c placement.Copy) {
	m.t.Helper()
	m.must(s.SetCopyState(tenant, m.id, s.CopyState(tenant), c))
}

// write writes a batch, and reports whether there was one.
func (m *storeMove) write(batch []byte, err error) bool {
	m.t.Helper()
	if m.must(err); batch != nil {
		m.must(m.to.WriteMoveBatch(tenant, m.id, batch))
	}
	return batch != nil
}

func (m *storeMove) begin() {
	m.set(m.to, placement.Copy{Phase: placement.Incoming, Move: m.id})
	x, first, err := m.from.Export(tenant)
	m.write(first, err)
	m.export = x
	m.t.Cleanup(x.Close)
}

func (m *storeMove) rows() {
	for m.write(m.export.NextRowBatch()) {
	}
}

func (m *storeMove) seal() {
	m.set(m.from, placement.Copy{Move: m.from.CopyState(tenant).Move, SealedBy: m.id})
	for last := m.from.Applied().Index; !m.export.Reached(last); {
		m.write(m.export.NextLogBatch())
	}
	m.must(m.to.SyncMoveBatches(tenant, m.id))
}

func (m *storeMove) arrive() { m.set(m.to, placement.Copy{Move: m.id}) }

func (m *storeMove) drop() { m.set(m.from, placement.Copy{Phase: placement.Dropped, Move: m.id}) }

func (m *storeMove) steps() []func() { return []func(){m.begin, m.rows, m.seal, m.arrive, m.drop} }

func stateOf(t *testing.T, s *store.Store) []string {
	t.Helper()
	list, err := s.NamespaceState(tenant)
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func wantState(t *testing.T, s *store.Store, want []string) {
	t.Helper()
	got := stateOf(t, s)
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			t.Fatalf("line %d of %d, want %d: %.200q, want %.200q", i, len(got), len(want), got[i:min(i+1, len(got))], want[i:min(i+1, len(want))])
		}
	}
}

// fillBatches writes enough keys to database 5 for several batches.
func fillBatches(t *testing.T, s *store.Store, rng *rand.Rand) {
	write(t, s, tenant, func(tx *store.Tx) {
		for range 100 {
			key := fmt.Appendf(nil, "fill%d", rng.IntN(200))
			if rng.IntN(4) == 0 {
				tx.Delete(tx.DB(5), key)
			} else {
				tx.Put(tx.DB(5), key, store.Row{Type: store.TypeString, Data: bytes.Repeat([]byte{byte(rng.Uint32())}, 5000)})
			}
		}
	})
}

// A namespace moves back and forth while it is written to between any two batches: hashes, expiries, functions,
// FLUSHDB, its undoing, SWAPDB and the sweeper. Each store has a replica.
func TestMoveUnderWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	w := newWorkload(t, rng)
	w.ns = []uint64{tenant}
	var primaries, replicas [2]*store.Store
	for i := range primaries {
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.Now, o.DropFields, o.FlushGrace = w.clock, dropFirst, flushGrace
		o.RetainBytes = 1 << 30 // The replicas read the log only at the end.
		primaries[i] = storetest.OpenWith(t, o)
		o.Dir = "replica"
		replicas[i] = storetest.OpenReplica(t, o)
	}
	churn := func() {
		for range 12 {
			w.now.Add(int64(rng.IntN(20)))
			if err := w.guard(w.write); err != nil {
				t.Fatal(err)
			}
			for _, f := range w.s.Namespace(tenant).UndoableFlushDBs() { // The model doesn't follow the filled databases.
				w.live.detached[flushed{modelDB{tenant, 5}, f.Flush}] = map[string]value{}
				w.live.detached[flushed{modelDB{tenant, 6}, f.Flush}] = map[string]value{}
			}
		}
		fillBatches(t, w.s, rng)
		write(t, w.s, tenant, func(tx *store.Tx) { tx.SwapDB(tx.DB(5), tx.DB(6)) })
		write(t, w.s, tenant+1, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("neighbour"), str("v")) })
	}
	w.s = primaries[0]
	for i := range sizetest.Pick(t, 2, 4) {
		m := &storeMove{t: t, id: uint64(10 + i), from: primaries[i%2], to: primaries[1-i%2]}
		churn()
		churn()
		m.begin()
		for churn(); m.write(m.export.NextRowBatch()); churn() {
			if rng.IntN(2) == 0 {
				m.write(m.export.NextLogBatch())
			}
		}
		m.seal()
		wantState(t, m.to, stateOf(t, m.from))
		m.arrive()
		m.drop()
		if left := m.from.Usage(tenant); left != (store.Counters{}) {
			t.Errorf("a dropped copy counts %+v", left)
		}
		w.s = m.to
		w.compare()
	}
	for i, s := range primaries {
		s.StopWrites(store.Quiesced)
		storetest.Replicate(t, s, replicas[i], s.Log().State().Last) // An incoming copy wouldn't pass catchUp's verification.
		sameRows(t, s, replicas[i])
		wantState(t, replicas[i], stateOf(t, s))
		if got, want := replicas[i].CopyState(tenant), s.CopyState(tenant); got != want {
			t.Errorf("the replica's copy is %+v, want %+v", got, want)
		}
	}
}

// The rows of a large value are copied while it is half written, and covered only by a garbage marker.
func TestMoveDuringSpill(t *testing.T) {
	m := &storeMove{t: t, id: 10, from: spillStore(t, vfs.NewMem()), to: spillStore(t, vfs.NewMem())}
	m.begin()
	copied := 0
	m.must(putLarge(m.from, "large", 1000, func() {
		m.write(m.export.NextLogBatch())
		m.rows()
		m.to.Sweep(t.Context(), new(store.Tx))
		copied++
	}))
	if copied < 2 {
		t.Fatal("the value was not spilled")
	}
	m.seal()
	m.arrive()
	wantState(t, m.to, stateOf(t, m.from))
	m.must(m.to.Verify())
	write(t, m.to, tenant, func(tx *store.Tx) {
		if r, _ := tx.Get(tx.DB(0), []byte("large")); tx.NewCollectionVersion() <= r.Version {
			t.Error("the target reuses a version")
		}
	})
}

// A key that was cached here, and deleted in another group, stays deleted. Other namespaces keep their cached rows.
func TestMoveBackForgetsCachedRows(t *testing.T) {
	a, b, key := storetest.Open(t), storetest.Open(t), []byte("k")
	write(t, a, tenant+1, func(tx *store.Tx) { tx.Put(tx.DB(0), key, str("v")) })
	write(t, a, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), key, str("v")) })
	for _, step := range (&storeMove{t: t, id: 10, from: a, to: b}).steps() {
		step()
	}
	write(t, b, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), key) })
	for _, step := range (&storeMove{t: t, id: 11, from: b, to: a}).steps() {
		step()
	}
	read(a, tenant, func(tx *store.Tx) {
		if _, ok := tx.Get(tx.DB(0), key); ok {
			t.Error("the deleted key is back")
		}
	})
	before, _ := a.ReadStats()
	read(a, tenant+1, func(tx *store.Tx) { tx.Get(tx.DB(0), key) })
	if after, _ := a.ReadStats(); after.RowHits == before.RowHits {
		t.Error("another namespace's row has left the row cache")
	}
}

func TestIncomingRowsAreNotCached(t *testing.T) {
	a, b, key := storetest.Open(t), storetest.Open(t), []byte("k")
	write(t, a, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), key, str("v")) })
	for _, step := range (&storeMove{t: t, id: 10, from: a, to: b}).steps() {
		step()
	}
	before, _ := b.ReadStats()
	read(b, tenant, func(tx *store.Tx) {
		if _, ok := tx.Get(tx.DB(0), key); !ok {
			t.Error("the key has not arrived")
		}
	})
	if after, _ := b.ReadStats(); after.RowHits != before.RowHits {
		t.Error("the move has put its row into the row cache")
	}
}

func TestCopyRefusesTransactions(t *testing.T) {
	moving := &atollpb.Placement{Move: &atollpb.Move{Id: 10, Target: 2}}
	for _, c := range []struct {
		name            string
		rows            placement.Copy
		placement       *atollpb.Placement
		admitted, other error
	}{
		{"sealed", placement.Copy{SealedBy: 10}, moving, placement.ErrSealed, placement.ErrSealed},
		{"seal of an aborted move", placement.Copy{SealedBy: 10}, nil, placement.ErrSealed, placement.ErrSealed},
		{"incoming", placement.Copy{Phase: placement.Incoming, Move: 10}, nil, placement.ErrNotArrived, placement.ErrNotArrived},
		{"dropped", placement.Copy{Phase: placement.Dropped}, &atollpb.Placement{Owner: 2}, placement.ErrOtherGroup, placement.ErrNotArrived},
	} {
		s := storetest.Open(t)
		(&storeMove{t: t}).set(s, c.rows)
		put := func(a *placement.Admission) error {
			var tx store.Tx
			if !s.Namespace(tenant).Begin(&tx, store.TxOptions{Exclusive: true, Admission: a}) {
				return tx.PlacementError()
			}
			defer tx.End()
			tx.Put(tx.DB(0), []byte("k"), str("v"))
			return tx.Commit(store.Async)
		}
		if err := put(&placement.Admission{Group: 1, Revision: 11, Placement: c.placement}); !errors.Is(err, c.admitted) {
			t.Errorf("%s, with an admission: %v, want %v", c.name, err, c.admitted)
		}
		if err := put(nil); !errors.Is(err, c.other) {
			t.Errorf("%s, without an admission: %v, want %v", c.name, err, c.other)
		}
		if err := s.SetCopyState(tenant, 12, placement.Copy{}, placement.Copy{Move: 12}); !errors.Is(err, store.ErrCopyChanged) {
			t.Errorf("%s, a change of an outdated state: %v", c.name, err)
		}
		if err := s.PurgeNamespace(tenant, 12); err != nil || len(s.MovedNamespaces()) > 0 {
			t.Errorf("%s, purge: %v, copies %v", c.name, err, s.MovedNamespaces())
		}
	}
}

func TestSealStopsExpiryUntilCleared(t *testing.T) {
	s, now := expiring(t)
	m := &storeMove{t: t}
	write(t, s, tenant, func(tx *store.Tx) { expireAt(tx, "k", now.Load()+1000) })
	m.set(s, placement.Copy{SealedBy: 10})
	now.Add(2000)
	if s.Sweep(t.Context(), new(store.Tx)); s.Usage(tenant).Keys != 1 {
		t.Fatal("a sealed copy was swept")
	}
	m.set(s, placement.Copy{})
	if s.Sweep(t.Context(), new(store.Tx)); s.Usage(tenant).Keys != 0 {
		t.Fatal("the sweeper didn't resume")
	}
}

func TestWriteBatchStaysInItsMove(t *testing.T) {
	m := &storeMove{t: t, id: 10, from: storetest.Open(t), to: storetest.Open(t)}
	write(t, m.from, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	m.begin()
	batch, err := m.export.NextRowBatch()
	m.must(err)
	m.must(m.to.SetCopyState(tenant+1, 10, placement.Copy{}, placement.Copy{Phase: placement.Incoming, Move: 10}))
	before := m.to.Applied().Index
	for name, err := range map[string]error{
		"another namespace": m.to.WriteMoveBatch(tenant+1, 10, batch),
		"another move":      m.to.WriteMoveBatch(tenant, 9, batch),
		"cut short":         m.to.WriteMoveBatch(tenant, 10, batch[:len(batch)-1]),
	} {
		if err == nil || m.to.Applied().Index != before {
			t.Errorf("%s: %v", name, err)
		}
	}
	// No client of this group wrote the copied rows, so they aren't lost writes after a failover.
	m.write(batch, nil)
	r, err := m.to.Log().NewReader(before + 1)
	m.must(err)
	body, err := r.Next()
	m.must(err)
	var e replog.Entry
	m.must(e.Decode(body))
	m.must(m.to.EachChange(&e, func(edit store.Edit) bool {
		t.Errorf("edit %+v", edit)
		return true
	}))
}

// After a power cut at any step, each store has the state that its last step returned with, and passes the offline
// check, which is also what opening a save runs.
func TestMovePowerCutAtEachStep(t *testing.T) {
	disks := [2]*vfs.MemFS{vfs.NewCrashableMem(), vfs.NewCrashableMem()}
	m := &storeMove{t: t, id: 10}
	m.from, m.to = storetest.OpenWith(t, storetest.Options(t, disks[0], "data")), storetest.OpenWith(t, storetest.Options(t, disks[1], "data"))
	fillBatches(t, m.from, rand.New(rand.NewPCG(1, 1)))
	m.must(putLarge(m.from, "large", 200, nil))
	m.must(m.from.SyncLog())
	want := stateOf(t, m.from)
	halfway := func() {
		m.write(m.export.NextRowBatch())
		_, err := m.to.Flush(t.Context())
		m.must(err)
	}
	for step, take := range slices.Insert(m.steps(), 1, halfway) {
		take()
		for i, live := range [...]*store.Store{m.from, m.to} {
			o := storetest.Options(t, disks[i].CrashClone(vfs.CrashCloneCfg{}), "data")
			if _, found := verify(t, o); len(found) > 0 {
				t.Fatalf("step %d, store %d: %+v", step, i, found)
			}
			s, err := store.Open(o)
			m.must(err)
			c := s.CopyState(tenant)
			if c != live.CopyState(tenant) {
				t.Errorf("step %d, store %d: the copy is %+v, want %+v", step, i, c, live.CopyState(tenant))
			}
			if c.Phase == placement.Complete {
				wantState(t, s, want)
			} else if c.Phase == placement.Dropped && s.Usage(tenant).Keys+int64(len(dump(s, tenant, 5))) > 0 {
				t.Errorf("step %d: the dropped copy has keys", step)
			}
			m.must(s.Close())
		}
	}
}

// A full disk stops a copy from coming in, but not from leaving.
func TestMoveOnFullDisk(t *testing.T) {
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	o := storetest.Options(t, disk, "data")
	o.ReserveBytes = 100 << 20
	full, roomy := storetest.OpenWith(t, o), storetest.Open(t)
	write(t, full, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte("k"), str("v")) })
	disk.FreeBytes.Store(90 << 20)
	full.CheckSpace()
	for _, step := range (&storeMove{t: t, id: 10, from: full, to: roomy}).steps() {
		step()
	}
	if got := dump(roomy, tenant, 0); !maps.Equal(got, map[string]string{"k": "v"}) {
		t.Errorf("moved %v", got)
	}
	m := &storeMove{t: t, id: 11}
	m.set(full, placement.Copy{Phase: placement.Incoming, Move: 11})
	x, first, err := roomy.Export(tenant)
	m.must(err)
	defer x.Close()
	if err := full.WriteMoveBatch(tenant, 11, first); !errors.Is(err, store.ErrDiskFull) {
		t.Errorf("a batch on a full disk: %v", err)
	}
}

// A move writes a row twice if it is in both the log and a later range. Its deletion must then hide the copy that was already flushed.
func TestMovedExpiryRowStaysDeleted(t *testing.T) {
	m := &storeMove{t: t, id: 7, from: storetest.Open(t), to: storetest.OpenWith(t, largeBuffers(t))}
	expireAt := func(s *store.Store, ms int64) {
		write(t, s, tenant, func(tx *store.Tx) {
			tx.Put(tx.DB(0), []byte("k"), store.Row{Type: store.TypeString, ExpireMS: ms})
		})
	}
	first := time.Now().Add(time.Hour).UnixMilli()
	expireAt(m.from, first)
	m.begin()
	expireAt(m.from, first+1)
	for last := m.from.Applied().Index; !m.export.Reached(last); {
		m.write(m.export.NextLogBatch())
	}
	flushBuffers(t, m.to)
	m.rows()
	m.seal()
	m.arrive()
	expireAt(m.to, first+2)
	flushBuffers(t, m.to)
	m.must(m.to.Verify())
}
