package store_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// If a store's files are removed or replaced while it is open, it refuses writes, reports the missing path, keeps serving
// reads, and closes promptly. If the directory is moved away and back, writes resume.
func TestLostDirectory(t *testing.T) {
	remove := func(t *testing.T, path string) {
		t.Helper()
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
	for what, harm := range map[string]func(t *testing.T, dir string) (named string){
		"removed": func(t *testing.T, dir string) string { remove(t, dir); return dir + " was removed" },
		"replaced": func(t *testing.T, dir string) string {
			remove(t, dir)
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			return dir + " was replaced"
		},
		"log":    func(t *testing.T, dir string) string { remove(t, dir+"/log"); return dir + "/log was removed" },
		"pebble": func(t *testing.T, dir string) string { remove(t, dir+"/pebble"); return dir + "/pebble was removed" },
		"segments": func(t *testing.T, dir string) string {
			list, err := filepath.Glob(dir + "/log/*")
			if err != nil || len(list) == 0 {
				t.Fatal(list, err)
			}
			for _, f := range list {
				remove(t, f)
			}
			return dir + "/log/"
		},
	} {
		t.Run(what, func(t *testing.T) {
			dir := t.TempDir() + "/data"
			o := storetest.Options(t, vfs.Default, dir)
			s := storetest.OpenWith(t, o)
			if err := put(s, tenant, "k", []byte("v")); err != nil {
				t.Fatal(err)
			}
			named := harm(t, dir)
			s.CheckSpace()
			if err := put(s, tenant, "k", []byte("w")); !errors.Is(err, store.ErrLost) {
				t.Errorf("a write: %v", err)
			}
			if err := s.CheckFilesPresent(); err == nil || !strings.Contains(err.Error(), named) {
				t.Errorf("lost: %v, want %q", err, named)
			}
			if got := dump(s, tenant, 0); len(got) != 1 {
				t.Errorf("read %v", got)
			}
			began := time.Now()
			if err := s.Close(); err != nil || time.Since(began) > store.CloseFlush/2 {
				t.Errorf("close took %v: %v", time.Since(began), err)
			}
		})
	}
	t.Run("back", func(t *testing.T) {
		dir := t.TempDir() + "/data"
		s := storetest.OpenWith(t, storetest.Options(t, vfs.Default, dir))
		// The write usually precedes the store's next directory check, which runs once per second.
		for _, err := range []error{os.Rename(dir, dir+".away"), put(s, tenant, "k", []byte("v"))} {
			if err != nil && !errors.Is(err, store.ErrLost) { // The check may also come first.
				t.Fatal(err)
			}
		}
		s.CheckSpace()
		if err := put(s, tenant, "k", []byte("w")); !errors.Is(err, store.ErrLost) {
			t.Errorf("a write while it is away: %v", err)
		}
		if err := os.Rename(dir+".away", dir); err != nil {
			t.Fatal(err)
		}
		s.CheckSpace()
		if err := put(s, tenant, "k", []byte("w")); err != nil {
			t.Errorf("a write once it is back: %v", err)
		}
	})
}

// If the directory is removed and an append needs a new segment before the periodic check notices, the error is ErrLost and
// not ErrDiskFull.
func TestSegmentRollWithoutDirectory(t *testing.T) {
	dir := t.TempDir() + "/data"
	o := storetest.Options(t, vfs.Default, dir)
	o.SegmentBytes, o.ReserveBytes = 1000, 1
	s := storetest.OpenWith(t, o)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	var err error
	for range 10 {
		if err = put(s, tenant, "k", make([]byte, 1000)); err != nil {
			break
		}
	}
	if !errors.Is(err, store.ErrLost) {
		t.Errorf("an append that needs a new segment: %v", err)
	}
}
