package blockmap

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store/internal/cache/loan"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a Pebble database in memory, and its Map. The part of a key from "/" on is its suffix.
type fixture struct {
	vfs.FS
	*Map
	t        *testing.T
	db       *pebble.DB
	version  uint64
	reserved int
	outdated int
	loads    int
	// afterRead, if set, may change what a read of an sstable has returned.
	afterRead atomic.Pointer[func(p []byte) error]
}

func newFixture(t *testing.T, change ...func(*Options, *pebble.Options)) *fixture {
	comparer := *pebble.DefaultComparer
	comparer.Name = "test"
	comparer.Split = func(key []byte) int {
		prefix, _, _ := bytes.Cut(key, []byte("/"))
		return len(prefix)
	}
	f := &fixture{FS: vfs.NewMem(), t: t}
	options := Options{Comparer: &comparer, BytesMax: 64 << 20, Outdated: func() { f.outdated++ }}
	options.Open = func(number uint64) (vfs.File, error) {
		f.loads++
		file, err := f.FS.Open(fmt.Sprintf("%06d.sst", number))
		return &faultyFile{file, f}, err
	}
	options.Reserve = func(bytes int) func() {
		f.reserved += bytes
		return func() { f.reserved -= bytes }
	}
	o := &pebble.Options{
		FS: f, Comparer: &comparer, FormatMajorVersion: pebble.FormatNewest, DisableAutomaticCompactions: true, DisableTableStats: true,
		L0StopWritesThreshold: 1000, LBaseMaxBytes: 16 << 10, Logger: quietLogger{pebble.DefaultLogger},
	}
	o.Experimental.SpanPolicyFunc = func([]byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true}, nil, nil
	}
	for i := range o.Levels {
		o.Levels[i] = pebble.LevelOptions{BlockSize: 256, FilterPolicy: bloom.FilterPolicy(10)}
		o.TargetFileSizes[i] = 8 << 10
	}
	for _, change := range change {
		change(&options, o)
	}
	f.Map = New(options)
	var err error
	f.db, err = pebble.Open("", o)
	f.must(err)
	t.Cleanup(func() { f.must(f.db.Close()) })
	return f
}

type quietLogger struct{ pebble.Logger }

func (quietLogger) Infof(string, ...any) {}

type faultyFile struct {
	vfs.File
	of *fixture
}

func (f *faultyFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	if after := f.of.afterRead.Load(); after != nil && err == nil {
		err = (*after)(p)
	}
	return n, err
}

func (f *fixture) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, opts...)
	var number uint64
	if _, notTable := fmt.Sscanf(name, "%d.sst", &number); err != nil || notTable != nil {
		return file, err
	}
	return f.Share(number, &faultyFile{file, f}), nil
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// write sets the keys, each to its name, and publishes the result.
func (f *fixture) write(keys ...string) {
	for _, key := range keys {
		f.must(f.db.Set([]byte(key), []byte(key), nil))
	}
	f.flush()
}

// flush begins a new version, has Pebble open its sstables, and refreshes the Map.
func (f *fixture) flush() {
	f.must(f.db.Flush())
	f.version++
	f.refresh(f.t.Context())
}

func (f *fixture) refresh(ctx context.Context) {
	levels, err := f.db.SSTables(pebble.WithProperties())
	f.must(err)
	f.Refresh(ctx, f.version, levels)
}

func (f *fixture) compact(from, to string) {
	f.must(f.db.Compact(f.t.Context(), []byte(from), []byte(to), false))
}

// The results of get that aren't a value.
const (
	declined = "(declined)"
	absent   = "(absent)"
)

func (f *fixture) get(key string) string {
	result := absent
	if _, answered := f.Get(f.version, []byte(key), func(value []byte) { result = string(value) }); !answered {
		return declined
	}
	return result
}

func (f *fixture) expect(key, want string) {
	f.t.Helper()
	if got := f.get(key); got != want {
		f.t.Errorf("key %q: got %.40q, want %.40q", key, got, want)
	}
}

// Whatever the shape of the LSM tree, a lookup agrees with a model. It may decline only once ranges have been deleted.
func TestAgreesWithModel(t *testing.T) {
	random := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	var keys []string
	for i := range 600 {
		keys = append(keys, fmt.Sprintf("key%03d", i), fmt.Sprintf("key%03d/%d", i/50*50, i))
	}
	slices.Sort(keys)
	f, model := newFixture(t), make(map[string]string)
	const rounds, firstRangeDelete = 40, 20
	answers := 0
	for round := range rounds {
		from := random.IntN(len(keys) - 1)
		some := keys[from : from+2+random.IntN(len(keys)-from-1)]
		for i := range 300 {
			key := some[random.IntN(len(some))]
			switch random.IntN(50) / 10 {
			case 0:
				delete(model, key)
				f.must(f.db.Delete([]byte(key), nil))
			default:
				model[key] = strings.Repeat(fmt.Sprint(round, i), random.IntN(20))
				f.must(f.db.Set([]byte(key), []byte(model[key]), nil))
			}
			if i == 100 && round%3 == 0 { // An sstable then has several entries for one key.
				snapshot := f.db.NewSnapshot()
				defer snapshot.Close()
			}
			if i == 200 && round >= firstRangeDelete && round%2 == 0 {
				last := len(some)/4 + 1
				f.must(f.db.DeleteRange([]byte(some[0]), []byte(some[last]), nil))
				for _, key := range some[:last] {
					delete(model, key)
				}
			}
		}
		if round%5 == 2 {
			f.compact(some[0], some[1])
		}
		f.flush()
		for _, key := range append([]string{"", "a", "key", "key300x", "z"}, keys...) {
			want, exists := model[key]
			if !exists {
				want = absent
			}
			if round < firstRangeDelete || f.get(key) != declined {
				f.expect(key, want)
				answers++
			}
		}
	}
	if answers <= (firstRangeDelete+1)*len(keys) {
		t.Errorf("only %d lookups were answered", answers)
	}
}

func TestKeyListSearch(t *testing.T) {
	all := []string{"", "a", "aa", "aab", "ab", "aba", "abb", "b", "ba"}
	for subset := range 1 << len(all) {
		var keys []string
		var list keyList
		for i, key := range all {
			if subset>>i&1 == 1 {
				keys = append(keys, key)
				list.add([]byte(key))
			}
		}
		list.compact()
		for _, key := range all {
			want, wantEqual := slices.BinarySearch(keys, key)
			if got, equal := list.search([]byte(key)); got != want || equal != wantEqual {
				t.Fatalf("%q in %q: got %d and %v", key, keys, got, equal)
			}
		}
	}
}

// The index and the filter of a large sstable don't fit into one chunk.
func TestLargeTable(t *testing.T) {
	f := newFixture(t, func(_ *Options, o *pebble.Options) {
		o.MemTableSize, o.FlushSplitBytes = 64<<20, 64<<20
		o.TargetFileSizes[0] = 64 << 20
	})
	var keys []string
	for i := range 5000 {
		keys = append(keys, fmt.Sprintf("%0200d", i))
	}
	f.write(keys...)
	for _, key := range keys {
		f.expect(key, key)
	}
	if used := f.current.Load().runs[0][0].bytes(); f.loads != 1 || used > 20*len(keys) {
		t.Errorf("%d sstables, of which the first takes %d bytes", f.loads, used)
	}
}

func TestAnswersOnlyForItsVersion(t *testing.T) {
	f := newFixture(t)
	f.expect("a", declined)
	f.write("a")
	f.expect("a", "a")
	f.version++
	f.expect("a", declined)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	f.refresh(ended)
	f.expect("a", declined)
	f.refresh(t.Context())
	f.expect("a", "a")
	if f.outdated != 3 || f.loads != 1 {
		t.Errorf("%d requests for a refresh, and %d loads", f.outdated, f.loads)
	}
}

// The Map doesn't keep the sstables that a compaction replaces.
func TestCompactionClosesFiles(t *testing.T) {
	f := newFixture(t)
	f.write("a", "c")
	f.write("b")
	f.compact("a", "z")
	f.db.TestOnlyWaitForCleaning()
	f.expect("b", declined)
	if f.outdated != 1 {
		t.Error("no refresh was requested")
	}
	f.refresh(t.Context())
	f.expect("b", "b")
}

func TestCloseWaitsForLookups(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := New(Options{})
		share := func() vfs.File {
			file, err := vfs.NewMem().Create("table", vfs.WriteCategoryUnspecified)
			if err != nil {
				t.Fatal(err)
			}
			return m.Share(1, file)
		}
		first, second := share(), share()
		borrowed, closed := m.files.borrow(1), make(chan error, 1)
		go func() { closed <- first.Close() }()
		bubbletest.Wait()
		next := m.files.borrow(1)
		if len(closed) > 0 || next != second {
			t.Error("a file was closed during a read, or is lent while it is being closed")
		}
		borrowed.giveBack()
		next.giveBack()
		if err := errors.Join(<-closed, second.Close()); err != nil || len(m.files.files) > 0 {
			t.Errorf("%d files are still listed: %v", len(m.files.files), err)
		}
	})
}

// Neither a failed read nor a damaged block may look like a missing key, or let an older row show.
func TestFailedReadsDecline(t *testing.T) {
	for name, fault := range map[string]func([]byte) error{
		"error": func([]byte) error { return errors.New("injected read error") },
		"damage": func(p []byte) error {
			for i := 0; i < len(p); i += 16 {
				p[i] ^= 1
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.write("a", "b")
			f.afterRead.Store(&fault)
			f.expect("a", declined)
			f.afterRead.Store(nil)
			f.expect("a", "a")

			f.must(errors.Join(f.db.Delete([]byte("a"), nil), f.db.Flush()))
			levels, err := f.db.SSTables()
			f.must(err)
			f.afterRead.Store(&fault)
			f.Refresh(t.Context(), f.version, levels)
			f.afterRead.Store(nil)
			f.refresh(t.Context())
			f.expect("a", declined)
			f.expect("b", "b")
		})
	}
}

func TestUnsupportedTablesDecline(t *testing.T) {
	for name, change := range map[string]func(*Options, *pebble.Options){
		"row blocks":   func(_ *Options, o *pebble.Options) { o.FormatMajorVersion = pebble.FormatMinSupported },
		"value blocks": func(_ *Options, o *pebble.Options) { o.Experimental.SpanPolicyFunc = nil },
		"key schema": func(_ *Options, o *pebble.Options) {
			schema := keySchema(o.Comparer)
			schema.Name = "other"
			o.KeySchema, o.KeySchemas = schema.Name, map[string]*pebble.KeySchema{schema.Name: schema}
		},
		"long keys": func(o *Options, _ *pebble.Options) { o.BytesMax = 1 },
		"missing file": func(o *Options, _ *pebble.Options) {
			o.Open = func(uint64) (vfs.File, error) { return nil, errors.New("injected open error") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, change)
			f.write("a/1", "a/2222222222222222")
			f.expect("a/2222222222222222", declined)
		})
	}
}

func TestLargeBlocksDecline(t *testing.T) {
	f := newFixture(t)
	value := make([]byte, blockBytesMax)
	f.must(f.db.Set([]byte("compressible"), value, nil))
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // Never fails.
	f.must(f.db.Set([]byte("random"), value, nil))
	f.flush()
	f.expect("compressible", declined)
	f.expect("random", declined)
}

func TestRepeatedBlockIsLeftToPebble(t *testing.T) {
	f := newFixture(t, func(o *Options, _ *pebble.Options) { o.CacheBlocks = 1 })
	f.write("a", "b")
	f.write("c")
	f.expect("a", "a")
	f.expect("b", declined)
	f.expect("c", "c")
	f.expect("a", declined)
	f.expect("c", declined)
	f.expect("b", "b")
}

// The oldest sstables are left out when the memory is used up, and Clear returns all of it.
func TestMemoryIsBounded(t *testing.T) {
	f := newFixture(t, func(o *Options, _ *pebble.Options) {
		o.CacheBlocks = loan.StepBytes / 4
		o.BytesMax = loan.StepBytes + loan.StepBytes/recentShare + 2*tableOverhead
	})
	for _, key := range []string{"a", "b", "c"} {
		f.write(key)
	}
	f.expect("a", declined)
	f.expect("b", "b")
	f.expect("c", "c")
	if f.reserved != loan.StepBytes {
		t.Errorf("%d bytes are reserved", f.reserved)
	}
	f.Clear()
	f.expect("c", declined)
	if f.reserved != 0 {
		t.Errorf("%d bytes are still reserved", f.reserved)
	}
}
