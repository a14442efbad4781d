package datadir

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

func TestDataDir(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a", "b")
	d, err := Open(machine.Machine{}, path, "")
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasPrefix(d.NodeID, "node-") {
		t.Errorf("made node id %q", d.NodeID)
	}
	if _, err := Open(machine.Machine{}, path, ""); err == nil || !strings.Contains(err.Error(), "another process is using it") {
		t.Errorf("opened twice: %v", err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	id := d.NodeID
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if d, err = Open(machine.Machine{}, path, ""); err != nil || d.NodeID != id {
		t.Fatalf("opened again as %v, %v", d, err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if d, err = Open(machine.Machine{}, path, id); err != nil {
		t.Fatalf("with its own id: %v", err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
}

// Each error must have the expected message, and leave the directory's files unchanged.
func TestDataDirRefusals(t *testing.T) {
	tests := []struct {
		name   string
		files  map[string]string
		nodeID string
		want   string
	}{
		{"foreign", map[string]string{"notes.txt": "mine"}, "", "not an Atoll data directory"},
		{"damaged", map[string]string{MarkerFile: "{"}, "", "damaged"},
		{"no node", map[string]string{MarkerFile: `{"format":1}`}, "", "damaged"},
		{"impossible node", map[string]string{MarkerFile: `{"format":1,"node_id":"a b"}`}, "", "damaged"},
		{"newer", map[string]string{MarkerFile: `{"format":2,"node_id":"n1"}`}, "", "format version 2"},
		{"another node", map[string]string{MarkerFile: `{"format":1,"node_id":"n1"}`}, "n2", `"n1", not to "n2"`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			path := t.TempDir()
			for name, text := range tt.files {
				if err := os.WriteFile(filepath.Join(path, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			_, err := Open(machine.Machine{}, path, tt.nodeID)
			if err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), path) {
				t.Errorf("error %v, want %q and the path in it", err, tt.want)
			}
			for name, text := range tt.files {
				if got, err := os.ReadFile(filepath.Join(path, name)); err != nil || string(got) != text {
					t.Errorf("%s is now %q, %v", name, got, err)
				}
			}
			if _, err := os.Stat(filepath.Join(path, LockFile)); tt.name == "foreign" && err == nil {
				t.Error("a lock was put into a foreign directory")
			}
		})
	}
	t.Run("a file", func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(machine.Machine{}, path, ""); err == nil || !strings.Contains(err.Error(), "not a directory") {
			t.Errorf("error %v", err)
		}
	})
	t.Run("half-made", func(t *testing.T) {
		path := t.TempDir()
		for _, name := range []string{LockFile, MarkerFile + ".tmp", "lost+found", ".snapshot", ".zfs"} {
			if err := os.WriteFile(filepath.Join(path, name), []byte("{"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		d, err := Open(machine.Machine{}, path, "n1")
		if err != nil {
			t.Fatalf("a crash before the marker stays: %v", err)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

func TestUnexpandedDataDir(t *testing.T) {
	t.Chdir(t.TempDir())
	var logged strings.Builder
	log := slog.New(slog.NewTextHandler(&logged, nil))
	for _, path := range []string{"~/x", "~", "~ada/x", "$HOME/x", "/srv/${HOST_1}/x"} {
		if err := CheckExpanded(machine.Machine{}, path, log); err == nil || !strings.Contains(err.Error(), "write the full path") {
			t.Errorf("%s: %v", path, err)
		}
	}
	for _, path := range []string{"./x", "a~/x", "/srv/~x", "$", "price-5$", "a$/b"} {
		if err := CheckExpanded(machine.Machine{}, path, log); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	if logged.Len() > 0 {
		t.Errorf("logged %s", &logged)
	}
	d, err := Open(machine.Machine{}, "~/x", "") // Create a directory literally named "~", as an earlier release could.
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if err := CheckExpanded(machine.Machine{}, "~/x", log); err != nil || !strings.Contains(logged.String(), "level=WARN") {
		t.Errorf("a directory with data: %v, logged %q", err, &logged)
	}
}

func TestLastReplacedInAPathWithGlobCharacters(t *testing.T) {
	d, err := Open(machine.Machine{}, filepath.Join(t.TempDir(), "node[1]"), "")
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := d.EnsureSubdir("data"); err != nil {
		t.Fatal(err)
	}
	moved, err := d.MoveDataAway(time.Now())
	if got := d.NewestReplacedDir(); err != nil || got != moved {
		t.Errorf("the data was moved to %q (%v), and found in %q", moved, err, got)
	}
}
