package replog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// model is the expected state of a log: the bodies of its entries, how many are certainly fsynced, and how many retention may have
// dropped.
type model struct {
	bodies  [][]byte
	epochs  []uint64
	history []string
	synced  int
	dropped int
}

func (m *model) epoch() uint64 {
	if len(m.epochs) == 0 {
		return 1
	}
	return m.epochs[len(m.epochs)-1]
}

func (m *model) lastHistory() string {
	if len(m.history) == 0 {
		return "h"
	}
	return m.history[len(m.history)-1]
}

func (m *model) truncate(n int) {
	m.bodies, m.epochs, m.history = m.bodies[:n], m.epochs[:n], m.history[:n]
	m.synced = min(m.synced, n)
}

// next returns a random record for the next entry.
func (m *model) next(rng *rand.Rand) (rec []byte, epoch uint64, history string) {
	epoch = m.epoch()
	startsEpoch := ""
	if rng.IntN(20) == 0 {
		epoch++
		startsEpoch = fmt.Sprintf("history-%d", epoch)
	}
	payload := make([]byte, rng.IntN(700))
	if rng.IntN(50) == 0 {
		payload = make([]byte, rng.IntN(20<<10))
	}
	for i := range payload {
		payload[i] = byte(rng.Uint32())
	}
	history = m.lastHistory()
	if startsEpoch != "" {
		history = startsEpoch
	}
	return record(uint64(len(m.bodies)+1), epoch, startsEpoch, payload), epoch, history
}

func (m *model) add(rec []byte, epoch uint64, history string) {
	m.bodies = append(m.bodies, bytes.Clone(rec[RecordHeader:]))
	m.epochs = append(m.epochs, epoch)
	m.history = append(m.history, history)
}

// check compares the log's first and last index with the model, and its entries after index from.
func (m *model) check(t *testing.T, l *Log, from int) {
	t.Helper()
	st := l.State()
	if st.Last != uint64(len(m.bodies)) || st.LastEpoch != m.epoch() && len(m.bodies) > 0 || st.History != m.lastHistory() {
		t.Fatalf("the log's end is %+v, want entry %d of epoch %d and %q", st, len(m.bodies), m.epoch(), m.lastHistory())
	}
	if int(st.First) > m.dropped+1 {
		t.Fatalf("first entry %d, only %d may be dropped", st.First, m.dropped)
	}
	from = max(from, int(st.First)-1)
	r, err := l.NewReader(uint64(from + 1))
	must(t, err)
	for i := from; ; i++ {
		body, err := r.Next()
		if errors.Is(err, io.EOF) {
			if i != len(m.bodies) {
				t.Fatalf("%d entries, want %d", i, len(m.bodies))
			}
			return
		}
		if err != nil {
			t.Fatalf("entry %d: %v", i+1, err)
		}
		if !bytes.Equal(body, m.bodies[i]) {
			t.Fatalf("entry %d differs", i+1)
		}
	}
}

// shortFS simulates a full disk. When armed, it allows as many writes as the field but says. The next write fails with ENOSPC after the
// given percentage of its bytes.
type shortFS struct {
	vfs.FS
	armed   bool
	but     int
	percent int
}

func (f *shortFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	return &shortFile{file, f}, err
}

func (f *shortFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, o...)
	return &shortFile{file, f}, err
}

type shortFile struct {
	vfs.File
	fs *shortFS
}

func (f *shortFile) WriteAt(b []byte, off int64) (int, error) {
	if f.fs.armed && f.fs.but > 0 {
		f.fs.but--
	} else if f.fs.armed {
		f.fs.armed = false
		n, err := f.File.WriteAt(b[:len(b)*f.fs.percent/100], off)
		return n, errors.Join(err, syscall.ENOSPC)
	}
	return f.File.WriteAt(b, off)
}

// TestModel runs random operations on a crashable filesystem. After a crash the log must be a prefix of the appended entries that includes
// every fsynced entry. It catches these seeded bugs: SyncTo skips the fsync of the directory or of an earlier segment; recovery trusts the
// headers of overridden segments, or doesn't fsync what a killed process left in the page cache; ApplyRetention leaves only a segment whose header
// isn't fsynced; a failed write isn't rolled back. TestTornTail covers the search for records after a torn one, which detects damage.
func TestModel(t *testing.T) {
	first := seedtest.Seed(t)
	for seed := first; seed != first+6; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runModel(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func runModel(t *testing.T, rng *rand.Rand) {
	mem := vfs.NewCrashableMem()
	fs := &shortFS{FS: mem}
	makeDir(t, fs)
	l, err := Create(testOptions(fs), Start{History: "h"})
	must(t, err)
	var m model
	for range 1500 {
		switch n := rng.IntN(100); {
		case n < 70:
			rec, epoch, history := m.next(rng)
			must(t, l.Append(rec))
			m.add(rec, epoch, history)
		case n < 75:
			fs.armed, fs.percent = true, 50*rng.IntN(3)
			rec, _, _ := m.next(rng)
			if err := l.Append(rec); !errors.Is(err, ErrFull) {
				t.Fatalf("short write: %v", err)
			}
		case n < 82:
			must(t, l.Sync())
			m.synced = len(m.bodies)
		case n < 84:
			to := rng.IntN(len(m.bodies) + 1)
			must(t, l.SyncTo(uint64(to)))
			m.synced = max(m.synced, to)
		case n < 86:
			to := max(m.dropped, len(m.bodies)-rng.IntN(60))
			must(t, l.TruncateAfter(uint64(to)))
			m.synced = len(m.bodies)
			m.truncate(min(to, len(m.bodies)))
		case n < 90:
			l.opts.RetainBytes = int64(rng.IntN(60 << 10))
			m.dropped = max(m.dropped, rng.IntN(m.synced+1))
			must(t, l.ApplyRetention(uint64(m.dropped)))
		case n < 94:
			must(t, l.Close())
			l, err = Open(testOptions(fs))
			must(t, err)
			m.synced = len(m.bodies)
		case n < 97:
			l = m.crash(t, l, &mem, fs, rng)
		default:
			m.check(t, l, rng.IntN(len(m.bodies)+1))
		}
	}
	m.check(t, l, 0)
	must(t, l.Close())
}

// crash simulates a power failure, and reopens the log.
func (m *model) crash(t *testing.T, l *Log, mem **vfs.MemFS, fs *shortFS, rng *rand.Rand) *Log {
	t.Helper()
	percent := []int{0, 50, 100}[rng.IntN(3)]
	after := (*mem).CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
	must(t, l.Close())
	*mem, fs.FS = after, after
	l, err := Open(testOptions(fs))
	if err != nil {
		t.Fatalf("open after a crash that kept %d %%: %v", percent, err)
	}
	last := int(l.State().Last)
	if last < m.synced || last > len(m.bodies) || percent == 100 && last != len(m.bodies) {
		t.Fatalf("%d entries after a crash that kept %d %%, %d were fsynced and %d appended", last, percent, m.synced, len(m.bodies))
	}
	m.truncate(last)
	m.synced = last
	m.check(t, l, 0)
	return l
}

// A failed fsync is permanent, because a second fsync would report success for pages that the first one has lost.
func TestFailedSyncIsFinal(t *testing.T) {
	mem := vfs.NewMem()
	makeDir(t, mem)
	var on errorfs.Toggle
	on.Injector = errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData {
			return errorfs.ErrInjected
		}
		return nil
	})
	l, err := Create(testOptions(errorfs.Wrap(mem, &on)), Start{})
	must(t, err)
	appendN(t, l, 1, 1)
	on.On()
	if err := l.Sync(); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("fsync: %v", err)
	}
	on.Off()
	if err := l.Sync(); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("second fsync: %v", err)
	}
	if err := l.Append(record(2, 1, "", nil)); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("append: %v", err)
	}
	_ = l.Close() // It returns the same error.
}

// A large entry is written in several steps. If any step fails, no part of the entry remains.
func TestLargeEntry(t *testing.T) {
	mem := vfs.NewMem()
	fs := &shortFS{FS: mem}
	makeDir(t, fs)
	l, err := Create(testOptions(fs), Start{})
	must(t, err)
	payload := make([]byte, 2*writeStep+5)
	rand.NewChaCha8([32]byte{}).Read(payload)
	for but := range 3 {
		fs.armed, fs.but, fs.percent = true, but, 50
		if err := l.Append(record(1, 1, "", payload)); !errors.Is(err, ErrFull) {
			t.Fatalf("step %d is short: %v", but, err)
		}
	}
	must(t, l.Append(record(1, 1, "", payload)))
	must(t, l.Append(record(2, 1, "", []byte("small"))))
	must(t, l.Close())
	l, err = Open(testOptions(mem))
	must(t, err)
	r, err := l.NewReader(1)
	must(t, err)
	if body, err := r.Next(); err != nil || !bytes.HasSuffix(body, payload) {
		t.Errorf("%d bytes come back: %v", len(body), err)
	}
	if got := readAllEntries(t, l, 1); len(got) != 2 {
		t.Errorf("entries %v", got)
	}
	must(t, l.Close())
}

// A failed fsync in ApplyRetention is permanent. Otherwise a later removal could reach the disk before the earlier one, and leave a gap.
func TestFailedRetireIsFinal(t *testing.T) {
	mem := vfs.NewMem()
	makeDir(t, mem)
	var on errorfs.Toggle
	on.Injector = errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync {
			return errorfs.ErrInjected
		}
		return nil
	})
	l, err := Create(testOptions(errorfs.Wrap(mem, &on)), Start{})
	must(t, err)
	appendN(t, l, 100, 1000)
	must(t, l.Sync())
	l.opts.RetainBytes = 0
	on.On()
	if err := l.ApplyRetention(100); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("retire: %v", err)
	}
	on.Off()
	for what, err := range map[string]error{
		"append": l.Append(record(101, 1, "", nil)), "fsync": l.Sync(), "retire": l.ApplyRetention(100),
	} {
		if !errors.Is(err, errorfs.ErrInjected) {
			t.Errorf("%s afterwards: %v", what, err)
		}
	}
	_ = l.Close() // It returns the same error.
}

// Appends don't wait for the fsync that follows a segment's removal, which may be slow.
func TestAppendPassesRetire(t *testing.T) {
	mem := vfs.NewMem()
	makeDir(t, mem)
	begun, goOn := make(chan struct{}), make(chan struct{})
	var on errorfs.Toggle
	on.Injector = errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync {
			begun <- struct{}{}
			<-goOn
		}
		return nil
	})
	l, err := Create(testOptions(errorfs.Wrap(mem, &on)), Start{})
	must(t, err)
	appendN(t, l, 100, 1000)
	must(t, l.Sync())
	l.opts.RetainBytes = 100 << 10
	on.On()
	done := make(chan error)
	go func() { done <- l.ApplyRetention(100) }()
	<-begun
	on.Off()
	appendN(t, l, 20, 1000) // This also creates new segments.
	close(goOn)
	must(t, <-done)
	if st := l.State(); st.First == 1 || st.Last != 120 {
		t.Errorf("entries %d to %d are there", st.First, st.Last)
	}
	must(t, l.Close())
}

// TestErrorAtEveryOperation fails each file operation of a short workload, one per round. Then the process ends, with or without a power
// failure. The log must open, and hold every fsynced entry and no entry that wasn't appended.
func TestErrorAtEveryOperation(t *testing.T) {
	for k := 0; ; k++ {
		for _, percent := range sizetest.Pick(t, []int{50}, []int{0, 50, 100}) {
			if !failAt(t, k, percent) {
				return
			}
		}
	}
}

func failAt(t *testing.T, k, percent int) (injected bool) {
	rng := rand.New(rand.NewPCG(uint64(k), uint64(percent)))
	mem := vfs.NewCrashableMem()
	makeDir(t, mem)
	at := errorfs.OnIndex(int32(k))
	broken := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if err := at.MaybeError(op); err != nil {
			injected = true
			return err
		}
		return nil
	})
	var m model
	created := lifeWithErrors(t, errorfs.Wrap(mem, broken), &m, rng)
	after := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng})
	l, err := Open(testOptions(after))
	if err != nil && !created {
		return injected
	}
	if err != nil {
		t.Fatalf("operation %d, %d %%: %v", k, percent, err)
	}
	last := int(l.State().Last)
	if last < m.synced || last > len(m.bodies) {
		t.Fatalf("operation %d, %d %%: %d entries, %d were fsynced and %d appended", k, percent, last, m.synced, len(m.bodies))
	}
	m.truncate(last)
	m.check(t, l, 0)
	must(t, l.Close())
	return injected
}

// lifeWithErrors appends, syncs, truncates, retires and reopens until an error requires the process to exit.
func lifeWithErrors(t *testing.T, fs vfs.FS, m *model, rng *rand.Rand) (created bool) {
	l, err := Create(testOptions(fs), Start{History: "h"})
	if err != nil {
		return false
	}
	defer func() { _ = l.Close() }() // Close may return the injected error, or another.
	for step := range 120 {
		switch {
		case step%40 == 39:
			_ = l.Close()
			next, err := Open(testOptions(fs))
			if errors.Is(err, ErrDamaged) {
				t.Errorf("an error is taken for damage: %v", err)
			}
			if err != nil {
				return true
			}
			l = next
			m.synced = len(m.bodies)
		case step == 60:
			if l.TruncateAfter(uint64(len(m.bodies)-5)) != nil {
				// The rename may or may not have happened. Both states are valid logs, and nothing was acknowledged since.
				m.synced = min(m.synced, len(m.bodies)-5)
				return true
			}
			m.truncate(len(m.bodies) - 5)
			m.synced = len(m.bodies)
		case step%25 == 24:
			l.opts.RetainBytes = 10 << 10
			m.dropped = m.synced
			_ = l.ApplyRetention(uint64(m.synced)) // The real caller reports an error, and retries later.
		case step%9 == 8:
			if l.Sync() != nil {
				return true
			}
			m.synced = len(m.bodies)
		default:
			rec, epoch, history := m.next(rng)
			switch err := l.Append(rec); {
			case err == nil:
				m.add(rec, epoch, history)
			case !errors.Is(err, ErrFull):
				return true
			}
		}
	}
	return true
}
