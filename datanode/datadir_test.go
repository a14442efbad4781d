package datanode

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/internal/host/machine"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func exists(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return err == nil
}

// used returns a data directory that already contains a store.
func used(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	t.Run("use", func(t *testing.T) {
		open(t, config(t, dir)).lead(t)
	})
	if !exists(dir, "CURRENT") {
		t.Fatal("no store was made")
	}
	return dir
}

// Data is discarded only if the cluster refuses the node because of that data, and only with --discard-data.
func TestDiscardData(t *testing.T) {
	const history = `node "n1" holds data from another replication history ("h") than its group's: start it with --discard-data to delete that data`
	for _, c := range []struct {
		name    string
		err     error
		flag    bool
		discard bool
	}{
		{"another history", status.Error(codes.FailedPrecondition, history), true, true},
		{"another cluster", status.Error(codes.FailedPrecondition, `node "n1" belongs to another cluster (c), not to this one (d)`), true, true},
		{"without the flag", status.Error(codes.FailedPrecondition, history), false, false},
		{"another disk", status.Error(codes.FailedPrecondition, "promote another node with --accept-loss first"), true, false},
		{"the flag in the node's id", status.Error(codes.FailedPrecondition, `node "n--discard-data" holds data that is newer`), true, false},
		{"away", status.Error(codes.Unavailable, history), true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := used(t)
			before, err := membership.OpenIdentity(dir, "n1")
			if err != nil {
				t.Fatal(err)
			}
			addr, m := serve(t, c.err)
			conf := config(t, dir, addr)
			conf.DiscardData = c.flag
			n := open(t, conf)
			if got := n.member.Store() == nil; got != c.discard || exists(dir, "CURRENT") == c.discard {
				t.Errorf("discarded: %v, want %v", got, c.discard)
			}
			if changed := n.identity.Incarnation() != before.Incarnation(); changed != c.discard || (n.identity.ClusterID() == "") != c.discard {
				t.Errorf("identity %s of cluster %q, was %s", n.identity.Incarnation(), n.identity.ClusterID(), before.Incarnation())
			}
			if c.flag {
				if r := <-m.joins; !r.HasData || r.DataHistoryId != "h" {
					t.Errorf("asked with %v", r)
				}
			}
		})
	}
}

// The next start finishes a discard that a crash interrupted.
func TestInterruptedDiscard(t *testing.T) {
	dir := used(t)
	if err := os.WriteFile(filepath.Join(dir, discardFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "CURRENT")); err != nil {
		t.Fatal(err)
	}
	n := open(t, config(t, dir))
	if n.identity.HasData() || n.identity.ClusterID() != "" || n.member.Store() != nil || exists(dir, discardFile) {
		t.Errorf("it belongs to cluster %q, and has data: %v", n.identity.ClusterID(), n.identity.HasData())
	}
}

// Saves survive --discard-data.
func TestDiscardKeepsSaves(t *testing.T) {
	from := saved(t)
	dir := filepath.Dir(filepath.Dir(from))
	if err := discardData(machine.Machine{}, dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, membership.IdentityFile)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the node is still there: %v", err)
	}
	if _, err := OpenSave(t.Context(), from); err != nil {
		t.Error(err)
	}
}

// A missing store is reported as damage, and not mistaken for a first start.
func TestMissingStore(t *testing.T) {
	dir := used(t)
	if err := os.Remove(filepath.Join(dir, "CURRENT")); err != nil {
		t.Fatal(err)
	}
	if n, err := Open(t.Context(), config(t, dir)); err == nil {
		t.Error(n.Close(), "it opens")
	}
}
