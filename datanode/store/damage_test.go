package store_test

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// harms is the number of disks with random damage. For a long run:
//
//	ATOLL_LONG=1 go test ./datanode/store -run TestDamage$ -harms 20000 -timeout 1h
var harms = flag.Int("harms", 0, "randomly damaged disks in TestDamage (0: the default of the test tier)")

// harm is a way to damage a file.
type harm string

const (
	lostFile   harm = "the loss"
	cutFile    harm = "a cut"
	zeroSector harm = "zeros"
	flippedBit harm = "a flip"
)

// TestDamage damages one file in each of many copies of a disk, opens the store, and reads every key. The reads must fail,
// or agree with one state of the workload that is no older than the last fsync. If the open or a read fails, Verify must
// report damage too.
//
// Much random damage is harmless, because it hits an obsolete file or one of two copies. So every harm is first applied to
// every kind of file that holds data, until it is detected.
//
// The test catches these seeded bugs: using Pebble's Excise on an unchecked sstable, skipping the MANIFEST check, not
// verifying log records when they are read, decoding a row after its read failed, and skipping sstables in Verify.
func TestDamage(t *testing.T) {
	sizetest.MediumOrLong(t)
	const disksMin, harmsPerDiskMax = 2, 100 // Two disks, because only every other one records the log's last fsync.
	total := cmp.Or(*harms, sizetest.Pick(t, 20, 200))
	perDisk := min(harmsPerDiskMax, (total+disksMin-1)/disksMin)
	tried, found := make(map[string]int), make(map[string]int)
	for seed, left := seedtest.Seed(t), total; left > 0 && !t.Failed(); seed, left = seed+1, left-perDisk {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			disk, o, w, noted := crashedWorkload(t, seed, 300)
			h := newCorruptor(t, seed, w, noted)
			files := filesByKind(content(t, disk))
			try := func(kind string, how harm) bool {
				tried[kind]++
				detected := h.try(o, clone(t, disk), kind, pick(h.rng, files[kind]), how)
				if detected {
					found[kind]++
				}
				return detected
			}
			for _, kind := range []string{"sstable", "log", "MANIFEST"} {
				for _, how := range []harm{lostFile, cutFile, zeroSector, flippedBit} {
					for tries := 1; !try(kind, how); tries++ {
						if tries == 300 {
							t.Fatalf("%s of a %s is never detected", how, kind)
						}
					}
				}
			}
			// Every byte of a log segment is checksummed. If it is known to be fsynced, no flip may go unnoticed.
			segment := files["log"][(len(files["log"])-1)/2]
			for i := 0; noted && i < 5; i++ {
				if !h.try(o, clone(t, disk), "log", segment, flippedBit) {
					t.Fatalf("a flip in %s isn't detected", segment)
				}
			}
			// Choose the kind first, so that kinds with few files are damaged as often as the others.
			kinds := slices.Sorted(maps.Keys(files))
			for range min(left, perDisk) {
				try(pick(h.rng, kinds), pick(h.rng, []harm{lostFile, cutFile, cutFile, zeroSector, flippedBit, flippedBit, flippedBit, flippedBit, flippedBit, flippedBit}))
			}
		})
	}
	for _, kind := range slices.Sorted(maps.Keys(tried)) {
		t.Logf("%-8s %4d damaged, %4d found", kind, tried[kind], found[kind])
		// OPTIONS files are never read, and the files that record fsyncs have two slots, of which one is enough.
		if found[kind] == 0 && tried[kind] > 10 && kind != "OPTIONS" && !strings.HasSuffix(kind, "synced") {
			t.Errorf("no damage of a %s was found", kind)
		}
	}
}

func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// corruptor damages copies of the disk that a workload has written.
type corruptor struct {
	t      *testing.T
	rng    *rand.Rand
	w      *workload
	models []*model // models[n] is the expected state after n operations.
	must   int      // Number of operations that were fsynced, and so must survive.
	noted  bool     // Whether the log has recorded its last fsync.
	spaces []uint64
}

func newCorruptor(t *testing.T, seed uint64, w *workload, noted bool) *corruptor {
	h := &corruptor{t: t, noted: noted, rng: rand.New(rand.NewPCG(seed, 4)), w: w, spaces: []uint64{7, 300}}
	for id := uint64(70000); id < w.nextNS; id++ {
		h.spaces = append(h.spaces, id)
	}
	h.must, _ = w.acknowledged()
	if noted {
		h.must = len(w.ops)
	}
	now := newModel()
	for i := 0; ; i++ {
		kept := newModel()
		for at, db := range now.dbs {
			kept.dbs[at] = maps.Clone(db)
		}
		h.models = append(h.models, kept)
		if i == len(w.ops) {
			return h
		}
		w.ops[i].effect(now)
	}
}

// try damages the file at path, checks the store's behaviour, and reports whether Verify has detected the damage.
func (h *corruptor) try(o store.Options, disk *vfs.MemFS, kind, path string, with harm) (found bool) {
	h.t.Helper()
	must := h.must
	if kind == "log" && !h.noted {
		must = 0 // Without a record of the fsync, damage in the log may be indistinguishable from a torn tail.
	}
	how := h.corrupt(disk, path, []byte(content(h.t, disk)[path]), with)
	o.FS, o.Fatal = disk, func(error) {}
	before := content(h.t, disk)
	_, findings := verify(h.t, o, h.spaces...)
	if !maps.Equal(before, content(h.t, disk)) {
		h.t.Fatalf("%s of %s: the check has changed the disk", how, path)
	}
	refused := h.read(o, must, how+" of "+path)
	if refused != nil && len(findings) == 0 {
		h.t.Fatalf("%s of %s: the check finds nothing, and a start or a read says %v", how, path, refused)
	}
	for _, f := range findings {
		if f.What == "" || f.File == "" {
			h.t.Fatalf("%s of %s: finding %+v", how, path, f)
		}
	}
	return len(findings) > 0
}

// filesByKind returns the sorted paths of each kind of file that a store needs.
func filesByKind(files map[string]string) map[string][]string {
	kinds := map[string][]string{}
	for _, path := range slices.Sorted(maps.Keys(files)) {
		var kind string
		name := path[strings.LastIndex(path, "/")+1:]
		switch {
		case strings.HasSuffix(name, ".sst"):
			kind = "sstable"
		case strings.HasPrefix(name, "MANIFEST"), strings.HasPrefix(name, "OPTIONS"), strings.HasPrefix(name, "marker"):
			kind, _, _ = strings.Cut(name, "-")
			kind, _, _ = strings.Cut(kind, ".")
		case strings.HasPrefix(path, "data/log/") && strings.HasSuffix(name, ".log"):
			kind = "log"
		case name == "synced", name == "manifest.synced":
			kind = name
		default:
			continue
		}
		kinds[kind] = append(kinds[kind], path)
	}
	return kinds
}

func (h *corruptor) corrupt(disk *vfs.MemFS, path string, b []byte, with harm) (how string) {
	at := 0
	if len(b) > 0 {
		at = h.rng.IntN(len(b))
		if h.rng.IntN(4) == 0 { // Aim at the header.
			at = h.rng.IntN(min(len(b), 160))
		} else if h.rng.IntN(4) == 0 { // Aim at the footer.
			at = len(b) - 1 - h.rng.IntN(min(len(b), 160))
		}
	}
	switch {
	case with == lostFile || len(b) == 0:
		if err := disk.Remove(path); err != nil {
			h.t.Fatal(err)
		}
		return string(lostFile)
	case with == cutFile:
		b = b[:at]
	case with == zeroSector:
		at &^= 511
		clear(b[at:min(at+512, len(b))])
	default:
		b[at] ^= 1 << h.rng.IntN(8)
	}
	writeFile(h.t, disk, path, b)
	return fmt.Sprintf("%s at byte %d", with, at)
}

func writeFile(t *testing.T, disk *vfs.MemFS, path string, b []byte) {
	t.Helper()
	f, err := disk.Create(path, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(b)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// read opens the store and reads every key. It returns the error of the open or of a failed read, or nil if all succeeded.
func (h *corruptor) read(o store.Options, must int, what string) (refused error) {
	h.t.Helper()
	s, err := store.Open(o)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // The final flush may fail on a damaged disk.
	left := h.models[must:]
	for _, ns := range h.spaces {
		for db := range 3 {
			for k := range 40 {
				key := fmt.Sprintf("k%d", k)
				v, err := readKey(s, ns, db, key)
				if err != nil {
					if !errors.Is(err, store.ErrDamage) {
						h.t.Fatalf("%s: %s can't be read, which is not called damage: %v", what, key, err)
					}
					s.SetReadOnlyIfCorrupt(err)
					refused = err
					continue
				}
				left = slices.DeleteFunc(slices.Clone(left), func(w *model) bool { return !h.matches(w, modelDB{ns, db}, key, v) })
				if len(left) == 0 {
					h.t.Fatalf("%s: namespace %d, database %d: %s reads as %+v, which no state of %d to %d runs says that all reads before agree with",
						what, ns, db, key, v, must, len(h.models)-1)
				}
			}
		}
	}
	if refused != nil && s.FirstCorruption() == nil {
		h.t.Fatalf("%s: a read fails with %v, and the store isn't damaged", what, refused)
	}
	return refused
}

// matches reports whether key has the value got in the model w. The zero value stands for a missing key.
func (h *corruptor) matches(w *model, at modelDB, key string, got value) bool {
	want, ok := w.dbs[at][key]
	if !ok || want.expire != 0 && want.expire <= h.w.now.Load() {
		want = value{}
	}
	return got.data == want.data && got.expire == want.expire && got.version == want.version && maps.Equal(got.fields, want.fields)
}

func readKey(s *store.Store, ns uint64, db int, key string) (v value, err error) {
	defer func() {
		if r := recover(); r != nil {
			d, ok := r.(store.Damage)
			if !ok {
				panic(r)
			}
			err = d
		}
	}()
	var tx store.Tx
	s.Namespace(ns).Begin(&tx, store.TxOptions{})
	defer tx.End()
	r, ok := tx.Get(tx.DB(db), []byte(key))
	if !ok {
		return value{}, nil
	}
	v = value{data: string(r.Data), expire: ends(&r), version: r.Version}
	if r.Spread {
		v.fields = make(map[string]string)
		for f, x := range tx.SubRows(tx.DB(db), []byte(key), r.Version, store.SubMember, store.Bounds{}) {
			v.fields[string(f)] = string(x)
		}
	}
	return v, nil
}

// large returns 64 KiB of incompressible bytes that start with text. A row with this value fills an sstable block of its own.
func large(text string) []byte {
	b := make([]byte, 64<<10)
	rng := rand.New(rand.NewPCG(uint64(len(text)), 5))
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	copy(b, text)
	return b
}

// closedStoreWithRows creates and closes a store in which each namespace has one large row, all in the same sstable. It
// returns the options that reopen the store.
func closedStoreWithRows(t *testing.T, fs *vfs.MemFS, spaces ...uint64) store.Options {
	t.Helper()
	o := storetest.Options(t, fs, "data")
	// All rows must fit in one write buffer. With two, a tenant's row would share the second sstable's first block with the system rows.
	o.WriteBufferBytes = 8 << 20
	s, err := store.Create(o, replog.Start{})
	if err == nil {
		err = s.BeginEpoch(1, "history", 0)
	}
	for _, ns := range append([]uint64{1}, spaces...) { // Namespace 1's row shares a block with the system rows, which Open reads.
		if err == nil {
			err = put(s, ns, "k", large(fmt.Sprintf("the row of %d", ns)))
		}
	}
	if err == nil {
		err = s.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// corruptRow flips a bit in the row of a namespace.
func corruptRow(t *testing.T, fs *vfs.MemFS, ns uint64) {
	t.Helper()
	spoiled := 0
	for path, b := range content(t, fs) {
		if at := strings.Index(b, fmt.Sprintf("the row of %d", ns)); strings.HasSuffix(path, ".sst") && at >= 0 {
			f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
			if err == nil {
				_, err = f.WriteAt([]byte{b[at] ^ 1}, int64(at))
				err = errors.Join(err, f.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
			spoiled++
		}
	}
	if spoiled != 1 {
		t.Fatalf("%d sstables hold the row as it is", spoiled)
	}
}

// reopenStore opens an existing store as a primary.
func reopenStore(t *testing.T, o store.Options) *store.Store {
	t.Helper()
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	s.ResumeAsPrimary()
	return s
}

// A corrupt block is detected by the read that touches it, not at startup. The store then logs the file's name and refuses
// writes, but still serves the intact rows.
func TestDamageOfRunningStore(t *testing.T) {
	fs := vfs.NewMem()
	o := closedStoreWithRows(t, fs, 7, 8)
	var said syncBuffer
	o.Logger = slog.New(slog.NewTextHandler(&said, nil))
	corruptRow(t, fs, 7) // Before the open, because a compaction could otherwise read the block while it is intact.
	s := reopenStore(t, o)
	if v, err := readKey(s, 7, 0, "k"); !errors.Is(err, store.ErrDamage) {
		t.Fatalf("read %d bytes, %v", len(v.data), err)
	}
	if v, err := readKey(s, 8, 0, "k"); err != nil || len(v.data) != 64<<10 {
		t.Errorf("what is whole reads as %d bytes, %v", len(v.data), err)
	}
	if s.FirstCorruption() == nil {
		t.Error("the store doesn't know")
	}
	if err := put(s, 8, "other", []byte("v")); !errors.Is(err, store.ErrReadOnly) {
		t.Errorf("a write: %v", err)
	}
	for deadline := time.Now().Add(time.Minute); !strings.Contains(said.String(), "a file of rows") && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond) // A compaction may have detected the damage first, and not have logged it yet.
	}
	for _, text := range []string{"a file of rows is damaged", "file=data/pebble/", "to_namespace_id=", "takes no writes any more"} {
		if !strings.Contains(said.String(), text) {
			t.Errorf("the log doesn't say %q:\n%s", text, said.String())
		}
	}
	if err := s.Close(); err != nil { // Verify needs a closed store, because compactions still replace intact sstables.
		t.Fatal(err)
	}
	_, found := verify(t, o, 7, 8, 9)
	if !slices.ContainsFunc(found, func(f replog.Finding) bool {
		return strings.HasSuffix(f.File, ".sst") && f.Offset >= 0 && strings.Contains(f.What, "data block") && slices.Equal(f.Namespaces, []uint64{7})
	}) {
		t.Errorf("the check finds %+v", found)
	}
}

// A purge loses no rows of neighbouring namespaces, even if the adjacent block of their shared sstable is corrupt.
// The fake clock keeps the sweeper from finding the damage before the purge.
func TestPurgeBesideDamage(t *testing.T) {
	for _, beside := range []uint64{7, 9} {
		bubbletest.Run(t, func(t *testing.T) {
			fs := vfs.NewMem()
			o := closedStoreWithRows(t, fs, 7, 8, 9)
			corruptRow(t, fs, beside)
			s := reopenStore(t, o)
			if err := s.PurgeNamespace(8, 0); err != nil {
				t.Fatal(err)
			}
			for deadline := time.Now().Add(time.Minute); s.FirstCorruption() == nil && len(s.ReclaimedNamespaces()) == 0; time.Sleep(time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatal("the purge's space is not looked at")
				}
			}
			for _, ns := range []uint64{7, 9} {
				v, err := readKey(s, ns, 0, "k")
				if broken := errors.Is(err, store.ErrDamage); broken != (ns == beside) || !broken && len(v.data) != 64<<10 {
					t.Errorf("with damage in %d, the row of %d reads as %d bytes, %v", beside, ns, len(v.data), err)
				}
			}
		})
	}
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

func put(s *store.Store, ns uint64, key string, data []byte) error {
	in := s.Enter()
	if in == nil {
		return errors.New("closed")
	}
	defer in.Leave()
	var tx store.Tx
	s.Namespace(ns).Begin(&tx, store.TxOptions{Exclusive: true})
	defer tx.End()
	tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: data})
	return tx.Commit(store.Async)
}
