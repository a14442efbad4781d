package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// hooked is a storage that calls a function before each Put.
type hooked struct {
	Storage
	put func(name string)
}

func (s hooked) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	s.put(name)
	return s.Storage.Put(ctx, name, r, size)
}

// If several clusters find a destination unclaimed at the same time, exactly one claim succeeds.
func TestClaimsAtOnce(t *testing.T) {
	each(t, func(t *testing.T, destination *Repo) {
		var errs [3]error
		var looked, all sync.WaitGroup
		looked.Add(len(errs))
		for i := range errs {
			wait := sync.OnceFunc(func() { looked.Done(); looked.Wait() })
			r := &Repo{Storage: hooked{destination.Storage, func(string) { wait() }}, Stall: Stall}
			all.Go(func() { errs[i] = r.Claim(t.Context(), fmt.Sprint("c", i)) })
		}
		all.Wait()
		winners := 0
		for i, err := range errs {
			if err == nil {
				winners++
				must(t, destination.Claim(t.Context(), fmt.Sprint("c", i)))
			} else if !errors.Is(err, ErrOwned) {
				t.Errorf("cluster %d: %v", i, err)
			}
		}
		if winners != 1 {
			t.Errorf("%d clusters have claimed the destination", winners)
		}
	})
}

// After a claim is killed at any step, the same cluster can claim the destination immediately. Another cluster can do so after a while,
// unless the first claim had completed.
func TestClaimEndsAtEachStep(t *testing.T) {
	for steps := 0; ; steps++ {
		dir, second := t.TempDir(), t.TempDir()
		if failFrom(t, dir, steps, errEnded).Claim(t.Context(), "c") == nil {
			break
		}
		must(t, os.CopyFS(second, os.DirFS(dir)))
		must(t, newRepo(t, dir, "").Claim(t.Context(), "c"))
		left := files(t, second)
		for name := range left {
			must(t, os.Chtimes(second+name, time.Time{}, time.Now().Add(-time.Hour)))
		}
		if err := newRepo(t, second, "").Claim(t.Context(), "d"); (err == nil) != (left["/cluster"] == "") {
			t.Errorf("after %d steps, with %v: %v", steps, left, err)
		}
	}
}

func TestClaimOfBackupsWithoutOwner(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	run(t, r, 1, fakeSave(t, 1))
	if err := r.Claim(t.Context(), "other"); !errors.Is(err, ErrOwned) {
		t.Errorf("another cluster's claim: %v", err)
	}
	must(t, r.Claim(t.Context(), "c"))
}

func TestNoPlainTextBesideEncryptedBackups(t *testing.T) {
	key, dir, save := newKey(t), t.TempDir(), fakeSave(t, 1)
	run(t, newRepo(t, dir, ""), 1, save) // Encryption may be turned on later.
	run(t, newRepo(t, dir, key), 2, save)
	before := len(files(t, dir))
	if _, _, err := newRepo(t, dir, "").CreateBackup(t.Context(), fakeSave(t, 2), origin, moment(3), new(Progress)); !errors.Is(err, ErrKey) || len(files(t, dir)) != before {
		t.Errorf("without the key: %v", err)
	}
}

// A backup fails if an object that it reuses is deleted while it runs.
func TestObjectDisappearsDuringBackup(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	m, _ := run(t, r, 1, fakeSave(t, 1))
	r.Storage = hooked{r.Storage, func(string) { must(t, r.delete(t.Context(), m.Files[0].Object)) }}
	if _, _, err := r.CreateBackup(t.Context(), fakeSave(t, 1, 2), origin, moment(2), new(Progress)); !isDamaged(err) {
		t.Errorf("the backup ended with %v", err)
	}
}

// Each round unmounts the volume before another object of a backup, which leaves an empty mount point. No backup may be made there.
func TestEmptyMountPoint(t *testing.T) {
	for steps := range 4 {
		dir := filepath.Join(t.TempDir(), "mnt")
		must(t, os.Mkdir(dir, 0o700))
		r := newRepo(t, dir, "")
		r.Cluster = "c"
		must(t, r.Claim(t.Context(), "c"))
		r.Storage = hooked{r.Storage, func(string) {
			if steps--; steps == -1 {
				must(t, errors.Join(os.Rename(dir, dir+".volume"), os.Mkdir(dir, 0o700)))
			}
		}}
		_, b, ran := r.CreateBackup(t.Context(), fakeSave(t, 1), origin, moment(1), new(Progress))
		_, listed := r.List(t.Context())
		_, verified := r.Verify(t.Context(), b, new(Progress))
		_, put := r.writeIfAbsent(t.Context(), "log/x", 1, content([]byte("x")))
		for i, err := range []error{ran, listed, verified, put, r.CheckMayWrite(t.Context()), r.Probe(t.Context())} {
			if !errors.Is(err, ErrUnclaimed) {
				t.Errorf("call %d: %v", i, err)
			}
		}
	}
}

// A node with any key may add to a destination. A node without a key may not, if the newest backup or the log after it is encrypted.
func TestCheckRefusesOnlyPlainText(t *testing.T) {
	dir, one, two := t.TempDir(), newKey(t), newKey(t)
	must(t, newRepo(t, dir, "").Claim(t.Context(), "c"))
	storePart := func(key string, index uint64) {
		writeFile(t, filepath.Join(dir, (&part{first: index, last: index}).name()+newRepo(t, dir, key).Key.suffix()), "x")
	}
	check := func(after string, withoutKey error) {
		t.Helper()
		for key, want := range map[string]error{one: nil, two: nil, "": withoutKey} {
			node := newRepo(t, dir, key)
			node.Cluster = "c"
			if err := node.CheckMayWrite(t.Context()); !errors.Is(err, want) {
				t.Errorf("after %s, with the key %q: %v, want %v", after, node.Key.ID(), err, want)
			}
		}
	}
	storePart(one, 1)
	check("an encrypted log", ErrKey)
	run(t, newRepo(t, dir, one), 1, fakeSave(t, 1))
	check("an encrypted backup", ErrKey)
	storePart("", 101)
	check("a plain log of an earlier release", ErrKey)
	storePart(one, 102)
	storeNumbered(t, dir, origin, moment(2), 1)
	check("an earlier release has turned encryption off", nil)
	storePart(two, 201)
	check("encryption was turned on again", ErrKey)
}

func newKey(t *testing.T) string {
	key, err := NewKey()
	must(t, err)
	return key
}

// Done reaches Total, which counts only what has to be transferred, also when an object is sent twice.
func TestProgress(t *testing.T) {
	r := newRepo(t, t.TempDir(), "")
	run(t, r, 1, fakeSave(t, 1))
	r.Storage = &flipping{r.Storage, tablesDir, 1}
	var ran, verified, fetched Progress
	m, b, err := r.CreateBackup(t.Context(), fakeSave(t, 1, 2), origin, moment(2), &ran)
	must(t, err)
	_, err = r.Verify(t.Context(), b, &verified)
	must(t, err)
	_, err = r.Fetch(t.Context(), b, t.TempDir(), &fetched)
	must(t, err)
	for p, want := range map[*Progress]int64{&ran: 2 * m.NewBytes, &verified: m.Bytes, &fetched: m.Bytes} {
		if p.Done.Load() != want || p.Total.Load() != want {
			t.Errorf("%d of %d bytes, want %d", p.Done.Load(), p.Total.Load(), want)
		}
	}
}
