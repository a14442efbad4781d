package diskread

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/aio"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a Reader with one file of random bytes, whose size is not a multiple of a sector.
type fixture struct {
	*Reader
	file    *nativeFile
	content []byte
	clock   time.Time
	log     bytes.Buffer
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{content: make([]byte, 3*readBytesMax+77), clock: time.Now()}
	_, _ = rand.NewChaCha8([32]byte{}).Read(f.content) // Never fails.
	name := filepath.Join(t.TempDir(), "table")
	if err := os.WriteFile(name, f.content, 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := vfs.Default.Open(name, vfs.RandomReadsOption)
	if err != nil {
		t.Fatal(err)
	}
	f.Reader = New(vfs.Default, func() time.Time { return f.clock }, slog.New(slog.NewTextHandler(&f.log, nil)))
	f.file = f.Wrap(file).(*nativeFile)
	t.Cleanup(func() {
		if err := f.file.Close(); err != nil {
			t.Error(err)
		}
		f.Close()
	})
	return f
}

// evict removes the file from the page cache.
func (f *fixture) evict(t *testing.T) {
	if err := errors.Join(unix.Fsync(f.file.fd), unix.Fadvise(f.file.fd, 0, 0, unix.FADV_DONTNEED)); err != nil {
		t.Error(err)
	}
}

// needDirect switches to direct mode, and skips the test if this machine doesn't allow it.
func (f *fixture) needDirect(t *testing.T) {
	f.SetDirect(true)
	if f.expect(t, 0, 1); f.direct.failed.Load() {
		t.Skip(f.log.String())
	}
}

// expect checks a read against the contract of io.ReaderAt.
func (f *fixture) expect(t *testing.T, offset, size int) {
	p := make([]byte, size)
	n, err := f.file.ReadAt(p, int64(offset))
	want := f.content[min(offset, len(f.content)):min(offset+size, len(f.content))]
	if !bytes.Equal(p[:n], want) || len(want) == size && err != nil || len(want) < size && !errors.Is(err, io.EOF) {
		t.Errorf("%d bytes at offset %d: got %d bytes and %v, want %d bytes", size, offset, n, err, len(want))
	}
}

// readAll makes random reads from more goroutines than the queue has slots. The first goroutine calls midway after half of its reads.
func (f *fixture) readAll(t *testing.T, midway func()) {
	var readers sync.WaitGroup
	for id := range queueDepth + 20 {
		readers.Go(func() {
			r := rand.New(rand.NewPCG(1, uint64(id)))
			for i := range 10 {
				if id == 0 && i == 5 {
					midway()
				}
				offset := r.IntN(len(f.content) + 5000)
				if r.IntN(20) == 0 {
					_ = f.file.Prefetch(int64(offset), 64<<10) // Pebble's implementation returns errno 0 as an error.
				}
				f.expect(t, offset, 1+r.IntN(1<<r.IntN(20)))
			}
		})
	}
	readers.Wait()
	f.expect(t, 0, len(f.content))
	f.expect(t, len(f.content)-1, 2)
	f.expect(t, len(f.content), 1)
}

// No mode, and no change of the mode, changes the result of a read.
func TestModes(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *fixture){
		"buffered":         func(t *testing.T, f *fixture) { f.readAll(t, func() { f.evict(t) }) },
		"without a probe":  func(t *testing.T, f *fixture) { f.readAll(t, func() { f.file.noProbe.Store(true) }) },
		"direct from then": func(t *testing.T, f *fixture) { f.readAll(t, func() { f.SetDirect(true) }) },
		"large sectors": func(t *testing.T, f *fixture) {
			f.needDirect(t)
			f.readAll(t, func() { f.direct.largeSectors.Store(true) })
		},
	} {
		t.Run(name, func(t *testing.T) { test(t, newFixture(t)) })
	}
}

// A refused submission may be temporary, so the read is made synchronously, and the file stays direct.
func TestRefusedSubmission(t *testing.T) {
	f := newFixture(t)
	f.needDirect(t)
	q := f.direct.queue
	defer func(valid aio.Context) { q.context = valid }(q.context)
	q.context = 0
	if f.readAll(t, func() {}); !f.file.direct.Load() {
		t.Errorf("the file is no longer direct: %s", &f.log)
	}
}

// If the filesystem rejects the alignment of direct reads, the file returns to buffered reads, and that is logged once.
func TestRejectedAlignment(t *testing.T) {
	f := newFixture(t)
	f.needDirect(t)
	if _, err := blockingRead(f.file.fd, make([]byte, largeSector+1)[1:], 0); err == nil {
		t.Skip("this filesystem accepts any alignment")
	}
	f.direct.buffers = sync.Pool{New: func() any { return (*[pooledBytes]byte)(make([]byte, pooledBytes+1)[1:]) }}
	f.readAll(t, func() {})
	if n := strings.Count(f.log.String(), "direct reads aren't available"); n != 1 || f.file.direct.Load() {
		t.Errorf("direct is %v, and the log has: %s", f.file.direct.Load(), &f.log)
	}
}

func TestActiveFollowsWaits(t *testing.T) {
	f := newFixture(t)
	if f.expect(t, 0, 100); f.RecentlyWaitedForDisk() && !f.file.noProbe.Load() {
		t.Error("a read from the page cache counts as a wait")
	}
	f.needDirect(t)
	if !f.RecentlyWaitedForDisk() {
		t.Error("a direct read doesn't count as a wait")
	}
	if f.clock = f.clock.Add(activeFor); f.RecentlyWaitedForDisk() {
		t.Error("the disk is still active")
	}
}

// The kernel doesn't read ahead for a direct file, so Prefetch must save a scan's reads.
func TestDirectPrefetch(t *testing.T) {
	f := newFixture(t)
	f.needDirect(t)
	before := f.DiskWaits()
	if err := f.file.Prefetch(1000, 100_000); err != nil {
		t.Fatal(err)
	}
	for offset := 1000; offset < 101_000; offset += 4000 {
		f.expect(t, offset, 4000)
	}
	if n := f.DiskWaits() - before; n != 1 {
		t.Errorf("%d disk reads", n)
	}
}
