package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/raftfsm"
)

// fill uses up a disk's free space, and returns a function that frees it again.
func fill(t *testing.T, dir string) (free func()) {
	t.Helper()
	name := filepath.Join(dir, "ballast")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if e := f.Close(); e != nil || !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err, e)
	}
	return func() {
		if err := os.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
}

// configOnRealDisk configures a node whose network is simulated, and whose disk is not.
func configOnRealDisk(t *testing.T, dir string) Config {
	c := testConfig(t, dir)
	c.Machine = machine.Machine{}
	return c
}

// On a full disk, the only metadata node stays the leader, even after a restart. Reads and essential changes work, and
// other changes are refused until there is space again.
func TestFullDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		disk := t.TempDir()
		if err := syscall.Mount("none", disk, "tmpfs", 0, "size=6m"); err != nil {
			if slices.Contains(strings.Split(os.Getenv("ATOLL_REQUIRE"), ","), "tmpfs") {
				t.Fatal(err)
			}
			t.Skipf("this user can't mount a tmpfs: %v", err)
		}
		defer func() {
			if err := syscall.Unmount(disk, syscall.MNT_DETACH); err != nil {
				t.Error(err)
			}
		}()
		dir := filepath.Join(disk, "meta")
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		r := run(t, configOnRealDisk(t, dir))
		r.written()
		create := func(name string) error {
			_, err := r.Propose(t.Context(), &raftfsm.CreateNamespace{Name: name}, ProposeOptions{})
			return err
		}
		free := fill(t, disk)
		made, err := 0, error(nil)
		for ; err == nil; made++ {
			err = create(fmt.Sprintf("ns%d", made))
		}
		if !errors.Is(err, ErrNoRoom) {
			t.Fatalf("on a full disk change %d answers %v", made, err)
		}
		for i := range 2 {
			state, err := r.Read(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			n := state.NamespaceByName(fmt.Sprintf("ns%d", i))
			if n == nil {
				t.Fatalf("ns%d was acknowledged, and is lost", i)
			}
			if _, err := r.Propose(t.Context(), &raftfsm.DeleteNamespace{ID: n.Id}, ProposeOptions{}); err != nil {
				t.Errorf("delete a namespace on a full disk: %v", err)
			}
			if err := r.stop(); err != nil {
				t.Fatal(err)
			}
			r = run(t, configOnRealDisk(t, dir))
			r.ready()
		}
		r.store.refillReserve() // the node would notice the full disk by itself a little later
		if err := create("still"); !errors.Is(err, ErrNoRoom) {
			t.Errorf("after a start on the full disk: %v", err)
		}
		free()
		for !r.store.refillReserve() {
		}
		if err := create("again"); err != nil {
			t.Errorf("with room again: %v", err)
		}
	})
}
