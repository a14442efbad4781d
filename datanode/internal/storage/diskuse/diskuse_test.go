package diskuse

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/internal/host/machine"
)

func TestMeasure(t *testing.T) {
	const unit = 1 << 20
	dir := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, file := range []struct {
		units int
		links []string
	}{
		{1, []string{"generations/2/pebble/1.sst", "autosaves/2/a/pebble/1.sst", "saves/b/pebble/1.sst", "checkpoints/c/1.sst"}},
		{2, []string{"generations/2/log/9.log", "autosaves/2/log/9.log"}},
		{3, []string{"saves/diverged-x/pebble/7.sst", "autosaves/1/a/pebble/7.sst"}},
		{1, []string{"saves/lost-x/keys"}},
		{2, []string{"autosaves/2/log/8.log"}},
		{1, []string{"saves/b/pebble/0.sst", "autosaves/2/a/pebble/0.sst"}},
		{5, []string{"checkpoints/past/rows"}},
	} {
		content := make([]byte, file.units*unit)
		rand.Read(content) // A filesystem may compress zeros.
		for i, name := range file.links {
			path := filepath.Join(dir, name)
			check(os.MkdirAll(filepath.Dir(path), 0o700))
			if i > 0 {
				check(os.Link(filepath.Join(dir, file.links[0]), path))
				continue
			}
			f, err := os.Create(path)
			check(err)
			_, err = f.Write(content)
			check(err)
			check(f.Sync()) // Block allocation may be delayed.
			check(f.Close())
		}
	}
	link := filepath.Join(t.TempDir(), "link")
	check(os.Symlink(dir, link))
	for _, root := range []string{dir, link} {
		got, err := Measure(t.Context(), machine.Machine{}, root)
		check(err)
		for part := range got {
			got[part] = (got[part] + unit/2) / unit // Round, because directories take some blocks too.
		}
		if want := (Bytes{Data: 1, Log: 2, LostWrites: 4, Saves: 3, Other: 5}); got != want {
			t.Errorf("%s takes %v MiB, want %v", root, got, want)
		}
	}
	if _, err := Measure(t.Context(), machine.Machine{}, filepath.Join(dir, "gone")); err == nil {
		t.Error("a missing directory was measured")
	}
}
