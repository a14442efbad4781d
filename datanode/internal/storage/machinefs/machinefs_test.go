package machinefs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// The store takes its fast paths only on vfs.Default itself.
func TestRealMachineHasDefaultFS(t *testing.T) {
	if New(machine.Machine{}) != vfs.Default {
		t.Error("the real machine's file system is wrapped")
	}
}

func TestCreateKeepsOtherLinks(t *testing.T) {
	files := New(machinetest.NewNetwork(1).NewComputer("a").NewProcess().Machine())
	name := filepath.Join(t.TempDir(), "table")
	if err := errors.Join(os.WriteFile(name, []byte("rows"), fileMode), files.Link(name, name+".saved")); err != nil {
		t.Fatal(err)
	}
	f, err := files.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for name, want := range map[string]string{name: "", name + ".saved": "rows"} {
		if got, err := os.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s has %q, %v; want %q", name, got, err, want)
		}
	}
}

func TestLockEndsWithItsProcess(t *testing.T) {
	computer := machinetest.NewNetwork(1).NewComputer("a")
	first, second := computer.NewProcess(), computer.NewProcess()
	name := filepath.Join(t.TempDir(), "LOCK")
	if _, err := New(first.Machine()).Lock(name); err != nil {
		t.Fatal(err)
	}
	if _, err := New(second.Machine()).Lock(name); err == nil {
		t.Fatal("two processes hold the lock")
	}
	first.Kill()
	held, err := New(second.Machine()).Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	if err := held.Close(); err != nil {
		t.Error(err)
	}
}
