package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/testkit/awstest"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

func TestMain(m *testing.M) {
	awstest.ClearEnvironment()
	maintest.Run(m)
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// server is an in-process S3 server with injectable faults.
type server struct {
	url   string
	fault atomic.Pointer[func(w http.ResponseWriter, r *http.Request, next http.Handler)]
	calls atomic.Int64
}

func newServer(t *testing.T) *server {
	backend := s3mem.New()
	must(t, backend.CreateBucket("backups"))
	handler := gofakes3.New(backend).Server()
	s := &server{}
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.calls.Add(1)
		if f := s.fault.Load(); f != nil {
			(*f)(w, r, handler)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		h.CloseClientConnections()
		h.Close()
	})
	s.url = strings.Replace(h.URL, "http://", "s3+http://", 1) + "/backups/atoll"
	return s
}

func newRepo(t *testing.T, destination, key string) *Repo {
	t.Helper()
	storage, err := Open(destination, Credentials{"me", "secret"})
	must(t, err)
	if b, ok := storage.(*bucket); ok {
		t.Cleanup(func() { b.client.TraceOff() })
	}
	k, err := ParseKey(key)
	must(t, err)
	return &Repo{Storage: storage, Key: k, Pause: time.Millisecond, Stall: Stall, Now: time.Now}
}

// each runs a test on every kind of storage, with and without a key.
func each(t *testing.T, run func(t *testing.T, r *Repo)) {
	key, err := NewKey()
	must(t, err)
	t.Run("directory", func(t *testing.T) { run(t, newRepo(t, t.TempDir(), "")) })
	t.Run("directory with a key", func(t *testing.T) { run(t, newRepo(t, t.TempDir(), "# mine\n"+key+"\n")) })
	t.Run("S3", func(t *testing.T) { run(t, newRepo(t, newServer(t).url, "")) })
	t.Run("S3 with a key", func(t *testing.T) { run(t, newRepo(t, newServer(t).url, key)) })
}

// fakeSave creates a directory that looks like a save, with one sstable for each of numbers.
func fakeSave(t *testing.T, numbers ...int) string {
	dir := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(dir, "pebble"), 0o700))
	write := func(name string, data []byte) { must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600)) }
	for _, n := range numbers {
		write(fmt.Sprintf("pebble/%06d.sst", n), bytes.Repeat(fmt.Appendf(nil, "%d;", n), 40_000*(n%3)))
	}
	write("pebble/MANIFEST-000001", fmt.Appendf(nil, "%v", numbers))
	write("view.base", nil)
	write("save.json", []byte("{}"))
	return dir
}

func files(t *testing.T, dir string) map[string]string {
	all := map[string]string{}
	must(t, filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, dir)] = string(b)
		return err
	}))
	return all
}

var (
	origin = Store{NodeID: "a", Incarnation: "ABCDEFGHIJ", Generation: 3}
	noon   = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)
)

func moment(i int) At {
	return At{MadeMs: noon.Add(time.Duration(i) * time.Hour).UnixMilli(), ClusterID: "c", History: "h", Epoch: 1, Index: uint64(100 * i)}
}

// run backs up a save, and checks that a fetch returns the same files.
func run(t *testing.T, r *Repo, i int, dir string) (*Manifest, Backup) {
	t.Helper()
	m, b, err := r.CreateBackup(t.Context(), dir, origin, moment(i), new(Progress))
	must(t, err)
	back := t.TempDir()
	_, err = r.Fetch(t.Context(), b, back, new(Progress))
	must(t, err)
	if got, want := files(t, back), files(t, dir); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("backup %s came back with %d files of %d, or others", b.Name, len(got), len(want))
	}
	return m, b
}

// A fetched backup equals the original, and a later backup uploads only the new files.
func TestBackups(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		if _, err := r.Find(t.Context(), ""); !errors.Is(err, ErrNotFound) {
			t.Errorf("before the first: %v", err)
		}
		first, _ := run(t, r, 1, fakeSave(t, 1, 2, 3, 4))
		second, b := run(t, r, 2, fakeSave(t, 2, 3, 4, 5))
		if first.NewBytes != first.Bytes || second.NewBytes > 250_000 || second.NewBytes == 0 {
			t.Errorf("sent %d of %d bytes, then %d of %d", first.NewBytes, first.Bytes, second.NewBytes, second.Bytes)
		}
		again, _ := run(t, r, 3, fakeSave(t, 2, 3, 4, 5))
		if again.NewBytes > 100 {
			t.Errorf("of what hasn't changed %d bytes were sent", again.NewBytes)
		}
		list, err := r.List(t.Context())
		if must(t, err); len(list) != 3 || list[1].Name != b.Name || list[1].Index != 200 || !list[1].Made.Equal(noon.Add(2*time.Hour)) {
			t.Errorf("listed %+v", list)
		}
		if damaged, err := r.Verify(t.Context(), b, new(Progress)); err != nil || len(damaged) > 0 {
			t.Errorf("verified: %v, %v", damaged, err)
		}
	})
}

// A flipped bit, a truncated object and a missing object are each detected and named, and the affected backup can't be fetched.
func TestDamage(t *testing.T) {
	key, err := NewKey()
	must(t, err)
	for _, key := range []string{"", key} {
		dir := t.TempDir()
		r := newRepo(t, dir, key)
		m, b := run(t, r, 1, fakeSave(t, 1, 2))
		objects := []string{b.object}
		for _, f := range m.Files {
			if f.Size > 0 {
				objects = append(objects, f.Object)
			}
		}
		for _, object := range objects {
			path := filepath.Join(dir, object)
			whole, err := os.ReadFile(path)
			must(t, err)
			harms := map[string][]byte{"longer": append(slices.Clone(whole), 'x')}
			if len(whole) > 0 {
				flipped := slices.Clone(whole)
				flipped[len(whole)/2] ^= 1 // This misses a manifest's version, which would cause another error.
				harms["flipped"], harms["cut"] = flipped, whole[:len(whole)-1]
			}
			if object != b.object {
				harms["missing"] = nil
			}
			for kind, bytes := range harms {
				must(t, os.Remove(path))
				if kind != "missing" {
					must(t, os.WriteFile(path, bytes, 0o600))
				}
				damaged, err := r.Verify(t.Context(), b, new(Progress))
				if err != nil || len(damaged) != 1 || damaged[0].Object != object {
					t.Errorf("%s, %s: %v, %v", object, kind, damaged, err)
				}
				_, err = r.Fetch(t.Context(), b, t.TempDir(), new(Progress))
				if d, ok := errors.AsType[*Damaged](err); !ok || d.Object != object {
					t.Errorf("%s, %s, was given out: %v", object, kind, err)
				}
				must(t, os.WriteFile(path, whole, 0o600))
			}
		}
	}
}

// Without the right key nothing can be read, and the error says so. A backup with another key uploads everything again, instead of reusing
// objects that it can't read.
func TestKeys(t *testing.T) {
	one, err := NewKey()
	must(t, err)
	two, err := NewKey()
	must(t, err)
	dir, save := t.TempDir(), fakeSave(t, 1, 2)
	_, b := run(t, newRepo(t, dir, one), 1, save)
	for _, key := range []string{"", two} {
		r := newRepo(t, dir, key)
		for _, err := range []error{
			func() error { _, err := r.Fetch(t.Context(), b, t.TempDir(), new(Progress)); return err }(),
			func() error { _, err := r.Verify(t.Context(), b, new(Progress)); return err }(),
		} {
			if !errors.Is(err, ErrKey) || !strings.Contains(err.Error(), "backup-key") {
				t.Errorf("with the key %q: %v", key, err)
			}
		}
	}
	if m, _ := run(t, newRepo(t, dir, two), 2, save); m.NewBytes != m.Bytes {
		t.Errorf("with another key %d bytes of %d were sent", m.NewBytes, m.Bytes)
	}
	run(t, newRepo(t, dir, one), 3, save)
	must(t, filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			b, _ := os.ReadFile(path)
			if bytes.Contains(b, []byte("MANIFEST")) || bytes.Contains(b, []byte("2;2;2;")) {
				t.Errorf("%s isn't encrypted", path)
			}
		}
		return err
	}))
	if _, err := ParseKey("AGE-SECRET-KEY-1NONSENSE"); err == nil || strings.Contains(err.Error(), "NONSENSE") {
		t.Errorf("a key that is none: %v", err)
	}
}

// Errors and interrupted transfers are retried. If all retries fail, the backup fails and isn't listed, and the next attempt uploads only
// the rest.
func TestFaults(t *testing.T) {
	for _, kind := range []string{"error", "cut request", "cut answer"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			s := newServer(t)
			r := newRepo(t, s.url, "")
			var n, every atomic.Int64
			every.Store(3)
			fault := func(w http.ResponseWriter, req *http.Request, next http.Handler) {
				if n.Add(1)%every.Load() != 0 {
					next.ServeHTTP(w, req)
					return
				}
				switch kind {
				case "error":
					http.Error(w, "<Error><Code>InternalError</Code></Error>", http.StatusInternalServerError)
				case "cut request":
					_, _ = io.CopyN(io.Discard, req.Body, 1000)
					panic(http.ErrAbortHandler)
				case "cut answer":
					rec := httptest.NewRecorder()
					next.ServeHTTP(rec, req)
					maps.Copy(w.Header(), rec.Header())
					w.Header().Set("Content-Length", fmt.Sprint(rec.Body.Len()+1))
					w.WriteHeader(rec.Code)
					_, _ = w.Write(rec.Body.Bytes()[:rec.Body.Len()/2])
					panic(http.ErrAbortHandler)
				}
			}
			s.fault.Store(&fault)
			run(t, r, 1, fakeSave(t, 1, 2, 3))
			every.Store(1)
			save := fakeSave(t, 1, 2, 3, 4, 5, 7)
			down := func(w http.ResponseWriter, req *http.Request, next http.Handler) {
				if strings.Contains(req.URL.Path, "000005") {
					fault(w, req, next)
					return
				}
				next.ServeHTTP(w, req)
			}
			s.fault.Store(&down)
			if _, _, err := r.CreateBackup(t.Context(), save, origin, moment(2), new(Progress)); err == nil {
				t.Fatal("it succeeded")
			}
			s.fault.Store(nil)
			if list, err := r.List(t.Context()); err != nil || len(list) != 1 {
				t.Errorf("after a failure there is %v, %v", list, err)
			}
			if m, _ := run(t, r, 3, save); m.NewBytes > 400_000 {
				t.Errorf("%d bytes of %d were sent again", m.NewBytes, m.Bytes)
			}
		})
	}
}

// Prune retains the backups that the retention rules select, with all their objects. It deletes the rest after the grace period.
func TestKeep(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	var names []string
	for i := range 30 { // One backup every 12 hours.
		_, b, err := r.CreateBackup(t.Context(), fakeSave(t, i, i+1), origin, moment(12*i), new(Progress))
		must(t, err)
		names = append(names, b.Name)
	}
	k := Keep{Last: 2, Daily: 3, Weekly: 2}
	r.Now = func() time.Time { return time.Now().Add(grace + time.Hour) }
	gone, err := r.Prune(t.Context(), k)
	must(t, err)
	list, err := r.List(t.Context())
	must(t, err)
	var left []string
	for _, b := range list {
		left = append(left, b.Name)
		if damaged, err := r.Verify(t.Context(), b, new(Progress)); err != nil || len(damaged) > 0 {
			t.Errorf("%s: %v, %v", b.Name, damaged, err)
		}
	}
	// Expect the last 2 backups, and the newest backup of each of the last 3 days and the last 2 weeks.
	want := map[string]bool{names[29]: true, names[28]: true}
	days, weeks := map[int]bool{}, map[int]bool{}
	for i := 29; i >= 0; i-- {
		at := noon.Add(12 * time.Duration(i) * time.Hour)
		_, week := at.ISOWeek()
		if !days[at.YearDay()] && len(days) < 3 || !weeks[week] && len(weeks) < 2 {
			want[names[i]] = true
		}
		days[at.YearDay()], weeks[week] = true, true
	}
	if len(left) != len(want) || len(gone) != 30-len(want) || slices.ContainsFunc(left, func(n string) bool { return !want[n] }) {
		t.Errorf("left %v, want %v", left, want)
	}
	objects := 0
	must(t, r.Storage.List(t.Context(), tablesDir, func(Object) { objects++ }))
	if objects > 2*len(want) {
		t.Errorf("%d tables stay for %d backups", objects, len(want))
	}
}

// A missing directory or bucket is reported as missing, with advice.
func TestPlaces(t *testing.T) {
	r := newRepo(t, filepath.Join(t.TempDir(), "unmounted"), "")
	if _, _, err := r.CreateBackup(t.Context(), fakeSave(t, 1), origin, moment(1), new(Progress)); err == nil || !strings.Contains(err.Error(), "mount") {
		t.Errorf("without the directory: %v", err)
	}
	s := newServer(t)
	r = newRepo(t, strings.Replace(s.url, "/backups/", "/nothing/", 1), "")
	if _, err := r.List(context.Background()); err == nil || !strings.Contains(err.Error(), "create the bucket first") {
		t.Errorf("without the bucket: %v", err)
	}
}

func newLog(t *testing.T, start replog.Start) *replog.Log {
	l, err := replog.Create(replog.Options{
		FS: vfs.Default, Dir: t.TempDir(), SegmentBytes: 8 << 10, RetainBytes: 1, RetainAge: 1000 * time.Hour, Now: time.Now, Logger: slog.New(slog.DiscardHandler),
	}, start)
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	return l
}

// add appends entries up to an index, and fsyncs them.
func add(t *testing.T, l *replog.Log, epoch, to uint64) {
	for i := l.State().Last + 1; i <= to; i++ {
		e := replog.Entry{Kind: replog.KindData, Epoch: epoch, Index: i, TimeMS: int64(i) * 1000}
		must(t, l.Append(append(replog.AppendHeader(nil, &e), fmt.Sprintf("%d of %d %0100d", i, epoch, i)...)))
	}
	must(t, l.Sync())
}

// stored reads the archived log after an index, and returns the epoch of each entry.
func stored(t *testing.T, r *Repo, after uint64) (epochs []uint64, err error) {
	err = r.ReadEntries(t.Context(), after, func(body []byte) error {
		if want := after + uint64(len(epochs)) + 1; replog.BodyIndex(body) != want {
			t.Fatalf("entry %d came for %d", replog.BodyIndex(body), want)
		}
		epochs = append(epochs, replog.BodyEpoch(body))
		return nil
	})
	return epochs, err
}

func step(t *testing.T, s *Shipper, gap bool) {
	t.Helper()
	if got, err := s.UploadNewEntries(t.Context()); err != nil || got != gap {
		t.Errorf("a gap: %v, %v", got, err)
	}
}

// The archived log reads back without a gap when another node takes over archiving, and when a new primary replaces the last entries. A
// real gap is detected and reported.
func TestEntries(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		a, b := newLog(t, replog.Start{History: "h"}), newLog(t, replog.Start{History: "h"})
		add(t, a, 1, 50)
		first := r.NewShipper(a, func() uint64 { return a.State().Last })
		step(t, first, true) // A gap, because there is no backup yet.
		add(t, a, 1, 300)
		step(t, first, false)
		add(t, a, 1, 310)
		step(t, first, false)
		first.Close()

		add(t, b, 1, 200) // A lagging replica.
		second := r.NewShipper(b, func() uint64 { return b.State().Last })
		step(t, second, false)
		add(t, b, 1, 305) // It becomes the primary without the last entries.
		add(t, b, 2, 400)
		step(t, second, false)
		second.Close()
		epochs, err := stored(t, r, 50)
		if err != nil || len(epochs) != 350 || epochs[254] != 1 || epochs[255] != 2 {
			t.Fatalf("%d entries came back: %v", len(epochs), err)
		}
		spans, err := r.LogSpans(t.Context())
		if must(t, err); len(spans) != 1 || spans[0].First != 51 || spans[0].Last != 400 || spans[0].ToMS != 400_000 {
			t.Errorf("there is %+v", spans)
		}

		add(t, b, 2, 900)
		must(t, b.ApplyRetention(850))
		if b.State().First < 402 {
			t.Fatal("retention has left all")
		}
		third := r.NewShipper(b, func() uint64 { return b.State().Last })
		defer third.Close()
		step(t, third, true)
		if _, err := stored(t, r, 50); !errors.Is(err, replog.ErrGone) {
			t.Errorf("over the gap: %v", err)
		}
		spans, err = r.LogSpans(t.Context())
		if must(t, err); len(spans) != 2 || spans[1].First != b.State().First || spans[1].Last != 900 {
			t.Errorf("there is %+v", spans)
		}
		must(t, r.pruneLog(t.Context(), Backup{Index: 900, Made: time.UnixMilli(900_000).Add(2 * clockSkewMax)}))
		if spans, err = r.LogSpans(t.Context()); err != nil || len(spans) != 1 || spans[0].Last != 900 {
			t.Errorf("tidied, there is %+v, %v", spans, err)
		}
	})
}

// The error for a damaged log part names that part, and the damaged entry isn't passed to the caller.
func TestDamagedEntries(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	dir := t.TempDir()
	r := newRepo(t, dir, "")
	l := newLog(t, replog.Start{History: "h"})
	s := r.NewShipper(l, func() uint64 { return l.State().Last })
	defer s.Close()
	step(t, s, true)
	add(t, l, 1, 100)
	step(t, s, false)
	parts, err := r.listLogParts(t.Context())
	must(t, err)
	path := filepath.Join(dir, parts[0].object)
	whole, err := os.ReadFile(path)
	must(t, err)
	for range sizetest.Pick(t, 40, 200) {
		bad := slices.Clone(whole)
		if at := rng.IntN(len(whole)); rng.IntN(4) == 0 {
			bad = bad[:at]
		} else {
			bad[at] ^= 1 << rng.IntN(8)
		}
		must(t, os.WriteFile(path, bad, 0o600))
		if _, err := stored(t, r, 0); err == nil || !strings.Contains(err.Error(), parts[0].object) {
			t.Fatalf("it is %v", err)
		}
	}
}

func FuzzPart(f *testing.F) {
	f.Add([]byte(partMagic))
	f.Fuzz(func(t *testing.T, b []byte) {
		_ = readPart(bytes.NewReader(b), "x", func([]byte) error { return nil })
	})
}

func FuzzManifest(f *testing.F) {
	m := Manifest{Format: manifestFormat, Files: []File{{Name: "a", Object: "b"}}}
	b, err := m.encodeWithChecksum()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := parseManifest(b); err == nil {
			for _, file := range m.Files {
				if strings.Contains(file.Name, "..") {
					t.Errorf("it takes %q", file.Name)
				}
			}
		}
	})
}
