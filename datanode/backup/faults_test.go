package backup

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// faulty is a storage that calls fault before each Put, Get and Delete, to decide whether it fails. A Put fails halfway through its
// object.
type faulty struct {
	Storage
	fault func(ctx context.Context, put bool) error
}

func (s faulty) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if err := s.fault(ctx, true); err != nil {
		r = io.MultiReader(io.LimitReader(r, size/2), iotest.ErrReader(err))
	}
	return s.Storage.Put(ctx, name, r, size)
}

func (s faulty) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := s.fault(ctx, false); err != nil {
		return nil, err
	}
	return s.Storage.Get(ctx, name)
}

func (s faulty) Delete(ctx context.Context, name string) error {
	if err := s.fault(ctx, false); err != nil {
		return err
	}
	return s.Storage.Delete(ctx, name)
}

var errEnded = errors.New("the process has ended")

// failFrom returns a Repo in dir that begins to fail after the given number of steps. If why is ENOSPC every Put fails, and if it is
// errEnded every operation does.
func failFrom(t *testing.T, dir string, steps int, why error) *Repo {
	r := newRepo(t, dir, "")
	r.Pause = 0
	r.Storage = faulty{r.Storage, func(_ context.Context, put bool) error {
		if put || errors.Is(why, errEnded) {
			if steps--; steps < 0 {
				return why
			}
		}
		return nil
	}}
	return r
}

// The process dies, or the storage fills up, at each step of a backup and of the Prune after it. Every listed backup must be complete, and
// the next backup must succeed.
func TestBackupEndsAtEachStep(t *testing.T) {
	before, save := t.TempDir(), fakeSave(t, 2, 4)
	run(t, newRepo(t, before, ""), 1, fakeSave(t, 1, 2))
	for _, why := range []error{errEnded, syscall.ENOSPC}[:sizetest.Pick(t, 1, 2)] {
		for steps := 0; ; steps++ {
			dir := t.TempDir()
			must(t, os.CopyFS(dir, os.DirFS(before)))
			cut, next := failFrom(t, dir, steps, why), newRepo(t, dir, "")
			cut.Now = func() time.Time { return time.Now().Add(2 * grace) }
			_, _, ended := cut.CreateBackup(t.Context(), save, origin, moment(2), new(Progress))
			if ended == nil {
				_, ended = cut.Prune(t.Context(), Keep{})
			}
			list, err := next.List(t.Context())
			if must(t, err); len(list) == 0 || len(files(t, filepath.Join(dir, partialDir))) > 0 {
				t.Errorf("%v after %d steps: no backup is left, or half an object is", why, steps)
			}
			for _, b := range list {
				if damaged, err := next.Verify(t.Context(), b, new(Progress)); err != nil || len(damaged) > 0 {
					t.Errorf("%v after %d steps: %v, %v", why, steps, damaged, err)
				}
			}
			run(t, next, 3, save)
			if ended == nil && steps > 0 {
				break
			}
			if !errors.Is(ended, why) {
				t.Fatalf("%v after %d steps is told as %v", why, steps, ended)
			}
		}
	}
}

// A fetch that is interrupted at any step leaves no valid save, and the next fetch completes it.
func TestFetchEndsAtEachStep(t *testing.T) {
	dir, save := t.TempDir(), fakeSave(t, 1, 2)
	r := newRepo(t, dir, "")
	_, b := run(t, r, 1, save)
	for steps := range 5 { // the manifest, and four files that aren't empty
		into := t.TempDir()
		_, err := failFrom(t, dir, steps, errEnded).Fetch(t.Context(), b, into, new(Progress))
		if _, missing := os.Stat(filepath.Join(into, saveFile)); !errors.Is(err, errEnded) || missing == nil {
			t.Errorf("after %d steps: %v, and of %s: %v", steps, err, saveFile, missing)
		}
		if _, err := r.Fetch(t.Context(), b, into, new(Progress)); err != nil || !maps.Equal(files(t, into), files(t, save)) {
			t.Errorf("after %d steps the next fetch brings other files: %v", steps, err)
		}
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// A full local disk during a fetch isn't reported as damage to the backup.
func TestFetchToAFullDisk(t *testing.T) {
	each(t, func(t *testing.T, r *Repo) {
		m, _ := run(t, r, 1, fakeSave(t, 1))
		if err := r.downloadAndVerify(t.Context(), &m.Files[0], func() (io.WriteCloser, error) { return nowhere{fullDisk{}}, nil }); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("it is told as %v", err)
		}
	})
}

// Entries that a full storage has refused are archived once it has space.
func TestEntriesOnAFullDisk(t *testing.T) {
	dir, l := t.TempDir(), newLog(t, replog.Start{History: "h"})
	r := failFrom(t, dir, 0, syscall.ENOSPC)
	s := r.NewShipper(l, func() uint64 { return l.State().Last })
	defer s.Close()
	step(t, s, true)
	add(t, l, 1, 10)
	if _, err := s.UploadNewEntries(t.Context()); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("it is told as %v", err)
	}
	r.Storage = &directory{root: dir}
	step(t, s, false)
	if epochs, err := stored(t, r, 0); err != nil || len(epochs) != 10 {
		t.Errorf("%d entries came back: %v", len(epochs), err)
	}
}

// A stalled transfer is cancelled and retried. The fake clock doesn't advance during healthy transfers, so they never time out.
func TestStalls(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r, calls := newRepo(t, t.TempDir(), ""), 0
		r.Storage = faulty{r.Storage, func(ctx context.Context, _ bool) error {
			if calls++; calls%2 == 0 {
				<-ctx.Done()
			}
			return ctx.Err()
		}}
		run(t, r, 1, fakeSave(t, 1, 2, 3))
	})
}

// Every operation times out if the S3 server doesn't answer.
func TestSilentServer(t *testing.T) {
	s := newServer(t)
	silent := func(_ http.ResponseWriter, req *http.Request, _ http.Handler) {
		_, _ = io.Copy(io.Discard, req.Body)
		<-req.Context().Done()
	}
	s.fault.Store(&silent)
	r := newRepo(t, s.url, "")
	r.Stall = 20 * time.Millisecond
	_, listed := r.List(t.Context())
	_, sent := r.writeIfAbsent(t.Context(), "x", 1, content([]byte("x")))
	for _, err := range []error{listed, sent, r.Claim(t.Context(), "c")} {
		if !errors.Is(err, errStalled) {
			t.Errorf("it is told as %v", err)
		}
	}
}

func TestFetchToANewVolume(t *testing.T) {
	r, into := newRepo(t, t.TempDir(), ""), t.TempDir()
	_, b := run(t, r, 1, fakeSave(t, 1, 2))
	if err := errors.Join(os.Mkdir(filepath.Join(into, "lost+found"), 0o700), os.Mkdir(filepath.Join(into, ".snapshot"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Fetch(t.Context(), b, into, new(Progress)); err != nil {
		t.Error(err)
	}
}
