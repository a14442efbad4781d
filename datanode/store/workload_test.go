package store_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// value is what the model knows of one key.
type value struct {
	data    string
	expire  int64  // Expiry time in Unix milliseconds, or 0.
	version uint64 // Nonzero for a hash with sub rows.
	fields  map[string]string
}

type modelDB struct {
	ns uint64
	db int
}

// flushed identifies a database that a particular FLUSHDB or FLUSHALL has emptied.
type flushed struct {
	modelDB
	flush uint64
}

// model is the expected state of a store: every database of every namespace, the detached keyspaces, and the purged namespaces.
type model struct {
	dbs      map[modelDB]map[string]value
	detached map[flushed]map[string]value
	purged   map[uint64]bool
}

func newModel() *model {
	return &model{dbs: make(map[modelDB]map[string]value), detached: make(map[flushed]map[string]value), purged: make(map[uint64]bool)}
}

func (w *model) db(p modelDB) map[string]value {
	if w.dbs[p] == nil {
		w.dbs[p] = make(map[string]value)
	}
	return w.dbs[p]
}

// operation is one transaction or purge. It records the effect on the model, and whether the commit waited for an fsync.
type operation struct {
	effect func(w *model)
	local  bool
	purge  uint64
}

// workload makes random writes, one transaction at a time: strings, hashes with sub rows, expiries, FLUSHDB, FLUSHALL and
// purges. Each transaction also stores its sequence number, from which a test can tell how many transactions a store
// contains.
type workload struct {
	t      *testing.T
	rng    *rand.Rand
	s      *store.Store
	now    *atomic.Int64
	mu     sync.Mutex // Guards ns, ops and begins, because any goroutine may simulate a power cut.
	begins *operation // The operation in flight, or nil.
	ns     []uint64
	nextNS uint64
	base   *model // The state before ops.
	done   int    // Number of operations that base includes.
	ops    []operation
	live   *model
	top    uint64                            // highest version in the model
	held   [store.Databases]map[string]value // Contents of each database's keyspace, without the current transaction's writes.
	tx     store.Tx
}

const (
	markDB      = 15
	functionsAt = store.Databases // The model's database number for a namespace's functions.
)

// database maps the model's database number to a store.DB.
func database(tx *store.Tx, db int) store.DB {
	if db == functionsAt {
		return tx.FunctionsDB()
	}
	return tx.DB(db)
}

func newWorkload(t *testing.T, rng *rand.Rand) *workload {
	w := &workload{t: t, rng: rng, now: new(atomic.Int64), ns: []uint64{7, 300, 70000}, nextNS: 70001, base: newModel(), live: newModel()}
	w.now.Store(1_000_000)
	return w
}

func (w *workload) clock() time.Time { return time.UnixMilli(w.now.Load()) }

// begin records an operation before it can take effect. The method do later records that it was acknowledged.
func (w *workload) begin(op operation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begins = &op
}

func (w *workload) do() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begins.effect(w.live)
	w.ops, w.begins = append(w.ops, *w.begins), nil
}

// refused records that the operation in flight had no effect.
func (w *workload) refused() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begins = nil
}

func (w *workload) step() {
	if err := w.try(); err != nil {
		w.t.Fatal(err)
	}
}

// try runs one random operation. If it fails with any error other than ErrMaybe, the model excludes it.
func (w *workload) try() error {
	w.now.Add(int64(w.rng.IntN(20)))
	if w.rng.IntN(150) == 0 {
		return w.purge()
	}
	return w.guard(w.write)
}

// guard calls f and, like the command executor, converts a store.Damage or store.Refusal panic into an error.
func (w *workload) guard(f func() error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			switch r := r.(type) {
			case store.Damage:
				err = r
			case store.Refusal:
				err = r
			default:
				panic(r)
			}
			w.refused()
		}
	}()
	return f()
}

func (w *workload) write() error {
	ns := w.ns[w.rng.IntN(len(w.ns))]
	number := w.done + len(w.ops) + 1
	d := store.Async
	if w.rng.IntN(8) == 0 {
		d = store.Local
	}
	var effects []func(*model)
	in := w.s.Enter()
	if in == nil {
		return store.ErrClosed
	}
	defer in.Leave()
	w.s.Namespace(ns).Begin(&w.tx, store.TxOptions{Exclusive: true})
	defer w.tx.End()
	seen := newModel() // The state as this transaction sees it.
	for db := range w.held {
		w.held[db] = maps.Clone(w.live.dbs[modelDB{ns, db}])
	}
	for p, m := range w.live.dbs {
		if p.ns == ns {
			seen.dbs[p] = maps.Clone(m)
		}
	}
	for range 1 + w.rng.IntN(3) {
		e := w.command(ns, seen)
		e(seen)
		effects = append(effects, e)
	}
	mark := value{data: fmt.Sprint(number)}
	w.tx.Put(w.tx.DB(markDB), []byte("mark"), str(mark.data)) // Written last, because FLUSHALL would delete it.
	w.begin(operation{local: d == store.Local, effect: func(x *model) {
		for _, e := range effects {
			e(x)
		}
		x.db(modelDB{ns, markDB})["mark"] = mark
	}})
	return w.end(w.tx.Commit(d))
}

// end updates the model according to a commit's result.
func (w *workload) end(err error) error {
	switch {
	case err == nil:
		w.do()
	case !errors.Is(err, store.ErrMaybe):
		w.refused()
	}
	return err
}

func (w *workload) purge() error {
	i := w.rng.IntN(len(w.ns))
	ns := w.ns[i]
	w.begin(operation{local: true, purge: ns, effect: func(x *model) {
		maps.DeleteFunc(x.dbs, func(p modelDB, _ map[string]value) bool { return p.ns == ns })
		x.purged[ns] = true
	}})
	if err := w.end(w.s.PurgeNamespace(ns, ns)); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ns[i] = w.nextNS
	w.nextNS++
	return nil
}

// command executes one random command in the transaction, and returns its effect on the model.
func (w *workload) command(ns uint64, seen *model) func(*model) {
	at := modelDB{ns, w.rng.IntN(3)}
	if w.rng.IntN(20) == 0 {
		return w.function(modelDB{ns, functionsAt})
	}
	db := w.tx.DB(at.db)
	key := fmt.Sprintf("k%d", w.rng.IntN(40))
	switch n := w.rng.IntN(100); {
	case n < 4:
		w.tx.FlushDB(db)
		return w.replaceDatabases(ns, []int{at.db}, nil)
	case n == 4:
		w.tx.FlushAll()
		return w.replaceDatabases(ns, []int{0, 1, 2, markDB}, nil)
	case n == 8:
		return w.adopt(ns)
	case n < 7:
		other := modelDB{ns, w.rng.IntN(3)}
		w.tx.SwapDB(db, w.tx.DB(other.db))
		w.held[at.db], w.held[other.db] = w.held[other.db], w.held[at.db]
		return func(x *model) {
			a, b := x.db(at), x.db(other)
			x.dbs[at], x.dbs[other] = b, a
		}
	case n < 25:
		w.tx.Delete(db, []byte(key))
		return func(x *model) { delete(x.db(at), key) }
	case n < 50:
		return w.hash(at, db, key, seen)
	}
	v := value{data: strings.Repeat("v", w.rng.IntN(1500)) + fmt.Sprint(len(w.ops))}
	row := str(v.data)
	if w.rng.IntN(3) == 0 {
		v.expire = w.now.Load() + 1 + int64(w.rng.IntN(3000))
		if row.ExpireMS = v.expire; w.rng.IntN(3) == 0 {
			row = store.Row{Type: store.TypeHash, Data: row.Data, NextMS: max(1, v.expire-int64(w.rng.IntN(1000))), LastMS: v.expire}
		}
	}
	w.tx.Put(db, []byte(key), row)
	return func(x *model) { x.db(at)[key] = v }
}

// replaceDatabases returns the effect of detaching the databases dbs and replacing their contents with has.
func (w *workload) replaceDatabases(ns uint64, dbs []int, has map[string]value) func(*model) {
	flush := w.tx.Flush()
	had := make([]map[string]value, len(dbs))
	for i, db := range dbs {
		had[i], w.held[db] = w.held[db], has
	}
	return func(x *model) {
		for i, db := range dbs {
			at := modelDB{ns, db}
			x.dbs[at] = maps.Clone(has)
			if len(had[i]) > 0 {
				x.detached[flushed{at, flush}] = had[i]
			}
		}
	}
}

// adopt undoes a FLUSHDB or FLUSHALL for one database.
func (w *workload) adopt(ns uint64) func(*model) {
	for _, a := range w.s.Namespace(ns).UndoableFlushDBs() {
		for i, d := range a.Databases {
			if d.DB == markDB || w.rng.IntN(2) == 0 {
				continue
			}
			had, ok := w.live.detached[flushed{modelDB{ns, d.DB}, a.Flush}]
			if !ok {
				w.t.Fatalf("namespace %d keeps database %d of flush %d, which the model doesn't know", ns, d.DB, a.Flush)
			}
			switch err := w.tx.AttachKeyspaces(a.Databases[i : i+1]); {
			case errors.Is(err, store.ErrNotDetached): // This transaction has already reattached it.
			case err != nil:
				w.t.Fatal(err)
			default:
				return w.replaceDatabases(ns, []int{d.DB}, had)
			}
		}
	}
	return func(*model) {}
}

// function writes or deletes a random function.
func (w *workload) function(at modelDB) func(*model) {
	name := fmt.Sprintf("f%d", w.rng.IntN(4))
	if w.rng.IntN(3) == 0 {
		w.tx.Delete(w.tx.FunctionsDB(), []byte(name))
		return func(x *model) { delete(x.db(at), name) }
	}
	v := value{data: strings.Repeat("f", w.rng.IntN(1500)) + fmt.Sprint(len(w.ops))}
	w.tx.Put(w.tx.FunctionsDB(), []byte(name), str(v.data))
	return func(x *model) { x.db(at)[name] = v }
}

// ends returns the time at which a row expires. The workload never gives a hash both a key expiry and expiring fields.
func ends(r *store.Row) int64 { return max(r.ExpireMS, r.LastMS) }

// flushGrace is short enough for some detached keyspaces to be dropped during a test.
func flushGrace() time.Duration { return 2 * time.Second }

// dropFirst is a fake Options.DropFields, which stands in for package datatype. It acts as if the first of a hash's two
// expiring fields had been deleted.
func dropFirst(tx *store.Tx, db store.DB, key []byte) bool {
	r, _ := tx.Get(db, key)
	r.NextMS = r.LastMS
	tx.Put(db, key, r)
	return true
}

// hash adds fields to a hash with sub rows, and creates the hash if necessary.
func (w *workload) hash(at modelDB, db store.DB, key string, seen *model) func(*model) {
	old, ok := seen.db(at)[key]
	v := value{fields: make(map[string]string)}
	if ok && old.version != 0 && (old.expire == 0 || old.expire > w.tx.Now()) {
		v.version, v.expire, v.fields = old.version, old.expire, maps.Clone(old.fields)
	} else {
		v.version = w.tx.NewCollectionVersion()
		if v.version <= w.top {
			w.t.Fatalf("version %d was given again, the highest is %d", v.version, w.top)
		}
		w.top = v.version
	}
	if w.rng.IntN(8) == 0 {
		v.expire = w.now.Load() + 1 + int64(w.rng.IntN(3000))
	}
	long := ""
	if w.rng.IntN(4) == 0 { // Long enough for some rows to be spilled.
		long = strings.Repeat("f", w.rng.IntN(300))
	}
	for range w.rng.IntN(30) {
		f := fmt.Sprintf("f%d", w.rng.IntN(60))
		v.fields[f] = fmt.Sprint(w.rng.IntN(1000), long)
		w.tx.PutSubRow(db, []byte(key), v.version, store.SubMember, []byte(f), []byte(v.fields[f]))
	}
	row := store.Row{Type: store.TypeHash, Spread: true, Version: v.version, ExpireMS: v.expire, Count: uint64(len(v.fields))}
	for f, x := range v.fields {
		row.Bytes += store.SubSize([]byte(f), []byte(x))
	}
	w.tx.Put(db, []byte(key), row)
	return func(x *model) { x.db(at)[key] = v }
}

// countApplied returns how many operations the store holds.
func (w *workload) countApplied() (n int) {
	for i, op := range w.ops {
		if op.purge != 0 && w.s.WasPurged(op.purge) {
			n = i + 1
		}
	}
	for ns := range w.nextNS {
		if ns != 7 && ns != 300 && ns < 70000 {
			continue
		}
		read(w.s, ns, func(tx *store.Tx) {
			if r, ok := tx.Get(tx.DB(markDB), []byte("mark")); ok {
				var i int
				if _, err := fmt.Sscan(string(r.Data), &i); err != nil {
					w.t.Fatal(err)
				}
				n = max(n, i-w.done)
			}
		})
	}
	return n
}

// compare fails the test if the live rows differ from the model.
func (w *workload) compare() {
	w.t.Helper()
	if err := w.s.WithoutSweeper(w.differs); err != nil { // A concurrent sweep would look like a difference.
		w.t.Fatal(err)
	}
}

// differs returns an error if the live rows differ from the model or can't be read.
func (w *workload) differs() error {
	if last, applied := w.s.Log().State().Last, w.s.Applied().Index; last != applied {
		return fmt.Errorf("the log ends at entry %d, the store shows %d", last, applied)
	}
	if err := w.s.Verify(); err != nil {
		return err
	}
	return w.guard(func() (err error) {
		for _, ns := range w.ns {
			for _, db := range []int{0, 1, 2, functionsAt} {
				read(w.s, ns, func(tx *store.Tx) { err = errors.Join(err, w.differsAt(tx, modelDB{ns, db})) })
			}
		}
		return err
	})
}

func (w *workload) differsAt(tx *store.Tx, at modelDB) error {
	want, db := w.live.db(at), database(tx, at.db)
	n := 0
	for k, r := range tx.Keys(db, store.KeyBounds{}) {
		n++
		v := want[string(k)]
		got := value{data: string(r.Data), expire: ends(&r), version: r.Version}
		if got.data != v.data || got.expire != v.expire || got.version != v.version {
			return fmt.Errorf("%+v: %s is %+v, want %+v", at, k, got, v)
		}
		if !r.Spread {
			continue
		}
		fields := make(map[string]string)
		for f, x := range tx.SubRows(db, k, r.Version, store.SubMember, store.Bounds{}) {
			fields[string(f)] = string(x)
		}
		if !maps.Equal(fields, v.fields) {
			return fmt.Errorf("%+v: fields of %s are %v, want %v", at, k, fields, v.fields)
		}
	}
	for _, v := range want {
		if v.expire == 0 || v.expire > w.now.Load() {
			n--
		}
	}
	if n != 0 {
		return fmt.Errorf("%+v: %+d keys", at, n)
	}
	return nil
}

// rollBackTo discards all but the first n operations, and makes their result the new base state.
func (w *workload) rollBackTo(n int) {
	for _, op := range w.ops[:n] {
		op.effect(w.base)
	}
	w.done += n
	w.live = newModel()
	w.live.purged = maps.Clone(w.base.purged)
	w.top = 0
	w.live.detached = maps.Clone(w.base.detached)
	for p, m := range w.base.dbs {
		w.live.dbs[p] = maps.Clone(m)
		for _, v := range m {
			w.top = max(w.top, v.version)
		}
	}
	for i, ns := range w.ns {
		if w.live.purged[ns] {
			w.ns[i] = w.nextNS
			w.nextNS++
		}
	}
	w.ops = nil
}

// newWorkloadOn returns a workload with a fixed seed on an open store.
func newWorkloadOn(t *testing.T, s *store.Store) *workload {
	w := newWorkload(t, rand.New(rand.NewPCG(1, 1)))
	w.s = s
	return w
}
