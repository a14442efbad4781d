package store_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/errors/oserror"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// verify runs the offline check on the store that o describes, and returns its summary and findings.
func verify(t *testing.T, o store.Options, known ...uint64) (store.Verified, []replog.Finding) {
	t.Helper()
	var found []replog.Finding
	sum, err := store.Verify(t.Context(), o, store.Check{Namespaces: known, Say: func(f replog.Finding) { found = append(found, f) }})
	if err != nil {
		t.Fatal(err)
	}
	return sum, found
}

// crashedWorkload runs a workload, and returns the disk as a killed process would leave it, together with the model. For
// even seeds the log is fsynced and has recorded that fsync, which the result noted reports.
func crashedWorkload(t *testing.T, seed uint64, steps int) (_ *vfs.MemFS, _ store.Options, _ *workload, noted bool) {
	t.Helper()
	fs := vfs.NewCrashableMem()
	w := newWorkload(t, rand.New(rand.NewPCG(seed, 1)))
	o := storetest.Options(t, fs, "data")
	o.Now, o.WriteBufferBytes, o.SegmentBytes, o.RetainBytes = w.clock, 64<<10, 32<<10, 64<<10
	o.DropFields, o.FlushGrace = dropFirst, flushGrace
	s, err := store.Create(o, replog.Start{})
	if err == nil {
		err = s.BeginEpoch(1, "history", 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	w.s = s
	for i := range steps {
		w.step()
		if i == steps/2 {
			if _, err := s.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	if noted = seed%2 == 0; noted {
		if err := errors.Join(s.SyncLog(), s.Log().PersistSyncWatermark()); err != nil {
			t.Fatal(err)
		}
	}
	disk := fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(seed, 2))}) // An atomic copy of the disk.
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	o.FS = disk
	return disk, o, w, noted
}

// clone copies a disk as it is.
func clone(t *testing.T, from vfs.FS) *vfs.MemFS {
	t.Helper()
	to := vfs.NewMem()
	if ok, err := vfs.Clone(from, to, "data", "data"); err != nil || !ok {
		t.Fatalf("clone: %v, %v", ok, err)
	}
	return to
}

// content returns the contents of all the store's files, by path.
func content(t *testing.T, fs *vfs.MemFS) map[string]string {
	t.Helper()
	all := make(map[string]string)
	var walk func(dir string)
	walk = func(dir string) {
		names, err := fs.List(dir)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			path := fs.PathJoin(dir, n)
			info, err := fs.Stat(path)
			if oserror.IsNotExist(err) {
				continue // A running store has just removed the file.
			}
			if err != nil {
				t.Fatal(err)
			}
			if info.IsDir() {
				walk(path)
				continue
			}
			all[path] = string(readFile(t, fs, path))
		}
	}
	walk("data")
	return all
}

func readFile(t *testing.T, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, info.Size())
	if n, err := f.ReadAt(b, 0); n != len(b) {
		t.Fatal(err)
	}
	return b
}

// Verify finds no problem in the files of a killed process. It reads all rows, and modifies no file.
func TestVerifyClean(t *testing.T) {
	for seed := range sizetest.Pick[uint64](t, 1, 6) {
		disk, o, _, _ := crashedWorkload(t, seed, 400)
		before := content(t, disk)
		sum, found := verify(t, o)
		if len(found) > 0 {
			t.Fatalf("seed %d: %+v", seed, found)
		}
		if sum.Applied.Index == 0 || sum.Rows == 0 || sum.Entries == 0 || sum.Tables == 0 || len(sum.Namespaces) == 0 {
			t.Errorf("seed %d: %+v", seed, sum)
		}
		if after := content(t, disk); !maps.Equal(before, after) {
			t.Errorf("seed %d: the disk has changed", seed)
		}
	}
}

// TestVerifyFindsWrongRows modifies rows directly in Pebble. Each modification can be detected by only one of Verify's checks.
func TestVerifyFindsWrongRows(t *testing.T) {
	const ns = 7
	c := store.Codec{}
	prefix := func(kind byte, rest ...string) []byte {
		return append(append(c.Prefix(ns, 0), kind), strings.Join(rest, "")...)
	}
	version := "\x00\x00\x00\x00\x00\x00\x00\x01"
	for _, tt := range []struct {
		name   string
		change func(db *pebble.DB) error
		want   string
	}{
		{"a forgotten counter", func(db *pebble.DB) error { return db.Delete(c.Key(ns, 0, []byte("plain")), pebble.NoSync) }, "counts keys, bytes"},
		{"another value's size", func(db *pebble.DB) error {
			return db.Set(c.Key(ns, 0, []byte("plain")), []byte("\x01longer than before"), pebble.NoSync)
		}, "counts keys, bytes"},
		{"an unknown tag", func(db *pebble.DB) error {
			return db.Set(c.Key(ns, 0, []byte("plain")), []byte("\xc1x"), pebble.NoSync)
		}, "unknown type tag"},
		{"another expiry", func(db *pebble.DB) error {
			return db.Delete(prefix(4, "\x7f\xff\xff\xff\xff\xff\xff\xff", "timed"), pebble.NoSync)
		}, "but its expiry index has 1"},
		{"an expiry of nothing", func(db *pebble.DB) error {
			return db.Set(prefix(4, version, "nobody"), nil, pebble.NoSync)
		}, "is in the expiry index with time 1"},
		{"a lost member", func(db *pebble.DB) error {
			return db.Delete(c.Sub(ns, 0, []byte("spread"), 1, false, []byte("f1")), pebble.NoSync)
		}, "records 3 members"},
		{"lost members", func(db *pebble.DB) error {
			p := prefix(2)
			return db.DeleteRange(p, c.PrefixEnd(p), pebble.NoSync)
		}, "that have such rows"},
		{"a stray score", func(db *pebble.DB) error {
			return db.Set(c.Sub(ns, 0, []byte("spread"), 1, true, []byte("12345678m")), nil, pebble.NoSync)
		}, "scores"},
		{"a list's lost head", func(db *pebble.DB) error { return setHead(db, c.Key(ns, 0, []byte("list")), listHead+1) }, "lacks element"},
		{"a list's gap", func(db *pebble.DB) error {
			return errors.Join(db.Delete(c.Sub(ns, 0, []byte("list"), 2, false, index(1)), pebble.NoSync),
				db.Set(c.Sub(ns, 0, []byte("list"), 2, false, index(9)), []byte("v"), pebble.NoSync))
		}, "lacks element"},
		{"an element in a list's recorded gap", func(db *pebble.DB) error { return addGap(db, c.Key(ns, 0, []byte("list")), 4, 1) }, "lacks element"},
		{"a list's empty gap", func(db *pebble.DB) error { return addGap(db, c.Key(ns, 0, []byte("list")), 4, 0) }, "invalid gaps"},
		{"a list's odd index", func(db *pebble.DB) error {
			return errors.Join(db.Delete(c.Sub(ns, 0, []byte("list"), 2, false, index(2)), pebble.NoSync),
				db.Set(c.Sub(ns, 0, []byte("list"), 2, false, index(2)[:7]), []byte("vv"), pebble.NoSync))
		}, "lacks element"},
		{"a list without a head", func(db *pebble.DB) error {
			return db.Set(c.Key(ns, 0, []byte("list")), []byte("\x14"+version+"\x03\x1b"), pebble.NoSync)
		}, "has an invalid length"},
		{"a hash with a head", func(db *pebble.DB) error {
			return db.Set(c.Key(ns, 0, []byte("spread")), []byte("\x12"+version+"\x03\x09"+version), pebble.NoSync)
		}, "has an invalid length"},
		{"a stream's lost entry", func(db *pebble.DB) error {
			return db.Delete(c.Row(ns, 0, store.SubEntry, []byte("stream"), 3, index(1)), pebble.NoSync)
		}, "records 3 entries"},
		{"a stream's longer entry", func(db *pebble.DB) error {
			return db.Set(c.Row(ns, 0, store.SubEntry, []byte("stream"), 3, index(1)), []byte("longer"), pebble.NoSync)
		}, "records 3 entries"},
		{"a stream's lost group", func(db *pebble.DB) error {
			return db.Delete(c.Row(ns, 0, store.SubGroup, []byte("stream"), 3, []byte("group1")), pebble.NoSync)
		}, "records 14 bytes for its consumer groups"},
		{"a stream's lost groups", func(db *pebble.DB) error {
			p := prefix(7)
			return db.DeleteRange(p, c.PrefixEnd(p), pebble.NoSync)
		}, "that have such rows"},
		{"a stream's lost entries", func(db *pebble.DB) error {
			p := prefix(6)
			return db.DeleteRange(p, c.PrefixEnd(p), pebble.NoSync)
		}, "that have such rows"},
		{"a stream's member", func(db *pebble.DB) error {
			return db.Set(c.Row(ns, 0, store.SubMember, []byte("stream"), 3, []byte("m")), nil, pebble.NoSync)
		}, "has rows of kind 2"},
		{"a hash's entry", func(db *pebble.DB) error {
			return db.Set(c.Row(ns, 0, store.SubEntry, []byte("spread"), 1, []byte("m")), nil, pebble.NoSync)
		}, "has rows of kind 6"},
		{"a stream's groups larger than it", func(db *pebble.DB) error {
			return db.Set(c.Key(ns, 0, []byte("stream")), []byte("\x16"+version+"\x03\x05\x06"), pebble.NoSync)
		}, "invalid size for its consumer groups"},
		{"a field's lost time", func(db *pebble.DB) error {
			return db.Delete(c.Row(ns, 0, store.SubTime, []byte("fields"), 4, timeOf("f1")), pebble.NoSync)
		}, "records 2 expiring fields, but has 3 expiry rows"},
		{"lost times of fields", func(db *pebble.DB) error {
			p := prefix(8)
			return db.DeleteRange(p, c.PrefixEnd(p), pebble.NoSync)
		}, "that have such rows"},
		{"a field's other time", func(db *pebble.DB) error {
			return db.Set(c.Row(ns, 0, store.SubTime, []byte("fields"), 4, timeOf("f1")), timeAt(1, "")[1:], pebble.NoSync)
		}, "but the field records 0000000000000001"},
		{"a field with a time alone", func(db *pebble.DB) error {
			return db.Delete(c.Row(ns, 0, store.SubMember, []byte("fields"), 4, []byte("f1")), pebble.NoSync)
		}, "but no such field"},
		{"a hash's wrong next time", func(db *pebble.DB) error {
			at := timeAt(1<<40, "")[1:]
			at[7] = 9
			return db.Set(c.Key(ns, 0, []byte("fields")), append(append([]byte("\x52"), at...), "\x00\x00\x00\x00\x00\x00\x00\x00\x04\x03\x2f\x02"...), pebble.NoSync)
		}, "but their actual times are"},
		{"a string's piece behind its end", func(db *pebble.DB) error {
			return errors.Join(db.Delete(c.Sub(ns, 0, []byte("pieces"), 5, false, piece(1)), pebble.NoSync),
				db.Set(c.Sub(ns, 0, []byte("pieces"), 5, false, piece(2)), []byte("v"), pebble.NoSync))
		}, "a string of 17 bytes"},
		{"a string's longer piece", func(db *pebble.DB) error {
			return errors.Join(db.Set(c.Sub(ns, 0, []byte("pieces"), 5, false, piece(0)), make([]byte, 15), pebble.NoSync),
				db.Set(c.Sub(ns, 0, []byte("pieces"), 5, false, piece(1)), []byte("vv"), pebble.NoSync))
		}, "a string of 17 bytes"},
		{"an orphan", func(db *pebble.DB) error {
			return db.Set(c.Sub(ns, 0, []byte("gone"), 9, false, []byte("f")), nil, pebble.NoSync)
		}, "have no key row"},
		{"nobody's keyspace", func(db *pebble.DB) error {
			return db.Set(c.Key(ns, 99, []byte("k")), []byte("\x01v"), pebble.NoSync)
		}, "is not used by any database"},
		{"an unknown kind", func(db *pebble.DB) error { return db.Set(prefix(99, "x"), nil, pebble.NoSync) }, "unknown kind 99"},
		{"a system row", func(db *pebble.DB) error { return db.Set([]byte{0, 0x42}, nil, pebble.NoSync) }, "system row"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			fs := vfs.NewMem()
			o := storetest.Options(t, fs, "data")
			o.Now = func() time.Time { return time.UnixMilli(1 << 39) } // Before the fields of fill expire.
			s, err := store.Create(o, replog.Start{})
			if err == nil {
				err = errors.Join(s.BeginEpoch(1, "history", 0), fill(s, ns))
				s.Sweep(t.Context(), new(store.Tx)) // A slow machine sweeps anyway, which must change nothing.
				err = errors.Join(err, s.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
			if _, found := verify(t, o); len(found) > 0 {
				t.Fatalf("before: %+v", found)
			}
			if err := withPebble(fs, c.Comparer(), tt.change); err != nil {
				t.Fatal(err)
			}
			_, found := verify(t, o)
			if !slices.ContainsFunc(found, func(f replog.Finding) bool {
				return strings.Contains(f.What, tt.want) && (f.All || slices.Equal(f.Namespaces, []uint64{ns}))
			}) {
				t.Errorf("found %+v, want %q", found, tt.want)
			}
		})
	}
}

const listHead = 1 << 63

// index returns the sub row name of a list's element i.
func index(i uint64) []byte { return binary.BigEndian.AppendUint64(nil, listHead+i) }

// piece returns the sub row name of a long string's piece i.
func piece(i uint64) []byte { return binary.BigEndian.AppendUint64(nil, i) }

// timeOf and timeAt return the names of the two sub rows that store a hash field's expiry time.
func timeOf(field string) []byte { return append([]byte{store.TimeOf}, field...) }

func timeAt(ms int64, field string) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{store.TimeAt}, uint64(ms)), field...)
}

// setHead changes the head index in a list's key row.
func setHead(db *pebble.DB, key []byte, head uint64) error {
	v, closer, err := db.Get(key)
	if err != nil {
		return err
	}
	v = binary.BigEndian.AppendUint64(slices.Clone(v[:len(v)-8]), head)
	return errors.Join(closer.Close(), db.Set(key, v, pebble.NoSync))
}

// addGap appends an encoded gap to a list's key row.
func addGap(db *pebble.DB, key []byte, gap ...byte) error {
	v, closer, err := db.Get(key)
	if err != nil {
		return err
	}
	v = slices.Concat(v, gap)
	return errors.Join(closer.Close(), db.Set(key, v, pebble.NoSync))
}

// fill writes a plain string, an expiring string, and these values with sub rows: a hash, a list, a stream with consumer
// groups, a hash with expiring fields, and a long string.
func fill(s *store.Store, ns uint64) error {
	in := s.Enter()
	if in == nil {
		return errors.New("closed")
	}
	defer in.Leave()
	var tx store.Tx
	s.Namespace(ns).Begin(&tx, store.TxOptions{Exclusive: true})
	defer tx.End()
	db := tx.DB(0)
	tx.Put(db, []byte("plain"), store.Row{Type: store.TypeString, Data: []byte("value")})
	tx.Put(db, []byte("timed"), store.Row{Type: store.TypeString, Data: []byte("value"), ExpireMS: 1<<63 - 1})
	r := store.Row{Type: store.TypeHash, Spread: true, Version: tx.NewCollectionVersion(), Count: 3}
	for i := range 3 {
		name := fmt.Appendf(nil, "f%d", i)
		tx.PutSubRow(db, []byte("spread"), r.Version, store.SubMember, name, []byte("v"))
		r.Bytes += store.SubSize(name, []byte("v"))
	}
	tx.Put(db, []byte("spread"), r)
	r = store.Row{Type: store.TypeList, Spread: true, Version: tx.NewCollectionVersion(), Count: 3, Head: listHead}
	for i := range uint64(3) {
		tx.PutSubRow(db, []byte("list"), r.Version, store.SubMember, index(i), []byte("v"))
		r.Bytes += store.SubSize(index(i), []byte("v"))
	}
	tx.Put(db, []byte("list"), r)
	r = store.Row{Type: store.TypeStream, Spread: true, Version: tx.NewCollectionVersion(), Count: 3, Data: []byte("data")}
	for i := range uint64(3) {
		tx.PutSubRow(db, []byte("stream"), r.Version, store.SubEntry, index(i), []byte("v"))
		r.Bytes += store.SubSize(index(i), []byte("v"))
	}
	for i := range 2 {
		name := fmt.Appendf(nil, "group%d", i)
		tx.PutSubRow(db, []byte("stream"), r.Version, store.SubGroup, name, []byte("v"))
		r.Groups += store.SubSize(name, []byte("v"))
	}
	r.Bytes += r.Groups
	tx.Put(db, []byte("stream"), r)
	r = store.Row{Type: store.TypeHash, Spread: true, Version: tx.NewCollectionVersion(), Count: 3, Timed: 2, NextMS: 1<<40 + 1}
	for i := range int64(3) {
		name := fmt.Sprint("f", i)
		tx.PutSubRow(db, []byte("fields"), r.Version, store.SubMember, []byte(name), []byte("v"))
		if r.Bytes += store.SubSize([]byte(name), []byte("v")); i > 0 {
			at := timeAt(1<<40+i, name)
			tx.PutSubRow(db, []byte("fields"), r.Version, store.SubTime, timeOf(name), at[1:9])
			tx.PutSubRow(db, []byte("fields"), r.Version, store.SubTime, at, nil)
			r.Bytes += store.SubSize(timeOf(name), at[1:9]) + store.SubSize(at, nil)
		}
	}
	tx.Put(db, []byte("fields"), r)
	r = store.Row{Type: store.TypeString, Spread: true, Version: tx.NewCollectionVersion(), Count: 2, Length: 17, Piece: 4}
	for i, v := range []string{"sixteen bytes ..", "."} {
		tx.PutSubRow(db, []byte("pieces"), r.Version, store.SubMember, piece(uint64(i)), []byte(v))
		r.Bytes += store.SubSize(piece(uint64(i)), []byte(v))
	}
	tx.Put(db, []byte("pieces"), r)
	return tx.Commit(store.Async)
}

// A canceled Verify returns the context's error and leaks no goroutine.
func TestVerifyEnds(t *testing.T) {
	_, o, _, _ := crashedWorkload(t, 1, 50)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := store.Verify(ctx, o, store.Check{Say: func(replog.Finding) {}}); !errors.Is(err, context.Canceled) {
		t.Errorf("it ends with %v", err)
	}
}

// Verify runs no compactions, so its log replay must be able to create more L0 sstables than a running store would allow.
func TestVerifyManyBuffers(t *testing.T) {
	fs := newNoTablesFS()
	o := storetest.Options(t, fs, "data")
	o.WriteBufferBytes, o.RetainBytes = 16<<20, 1<<30
	s := storetest.OpenWith(t, o)
	fs.on.Store(true)
	scale := sizetest.Pick(t, 1, 4)
	for i := range 1000 { // Repeats the same keys, so that each flush overlaps the previous one.
		if err := put(s, tenant, fmt.Sprint("k", i*37%10), make([]byte, scale*4<<10)); err != nil {
			t.Fatal(err)
		}
	}
	checked := o // Verify the files as if the process had been killed.
	checked.FS, checked.WriteBufferBytes = fs.FS, scale*64<<10
	sum, found := verify(t, checked, tenant)
	if sum.Rows == 0 || len(found) > 0 {
		t.Errorf("%d rows, found %+v", sum.Rows, found)
	}
	fs.on.Store(false)
}
