package datanode

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/backupjob"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/membership"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// saved starts a primary, makes a save, and returns the save's directory.
func saved(t *testing.T) string {
	t.Helper()
	dir := directoryWithRows(t)
	t.Run("save", func(t *testing.T) {
		n := open(t, config(t, dir))
		n.lead(t)
		if err := n.Save(t.Context(), true); err != nil {
			t.Fatal(err)
		}
		if s := n.Saves(); s.Busy || s.Failed || s.Last.IsZero() {
			t.Errorf("the node says %+v of its saves", s)
		}
		if err := n.Save(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		for n.Saves().Busy {
			if err := n.Save(t.Context(), false); err != nil && !errors.Is(err, command.ErrSaving) {
				t.Fatal(err)
			}
		}
	})
	list, err := filepath.Glob(filepath.Join(dir, "saves", "*"))
	if err != nil || len(list) == 0 {
		t.Fatalf("there is no save: %v, %v", list, err)
	}
	return list[len(list)-1]
}

// A save is restored to a node's directory that passes Verify, and the save itself is unchanged.
func TestRestore(t *testing.T) {
	from := saved(t)
	s, err := OpenSave(t.Context(), from)
	if err != nil {
		t.Fatal(err)
	}
	var namespaces []string
	for f := range s.View() {
		for _, n := range f.GetNamespaces() {
			namespaces = append(namespaces, n.GetName())
		}
		if f.GetRevision() > s.IDUpperBound() {
			t.Errorf("the floor %d is below the view %d", s.IDUpperBound(), f.GetRevision())
		}
	}
	if !slices.Contains(namespaces, "a") || !slices.Contains(namespaces, "b") {
		t.Errorf("the view has %v", namespaces)
	}
	dir := t.TempDir()
	if err := s.Restore(t.Context(), dir, "n1", "another"); err != nil {
		t.Fatal(err)
	}
	sum, found := verifyDir(t, dir)
	if len(found) > 0 || sum.Rows < 4 {
		t.Errorf("it holds %+v, and there is found %+v", sum, found)
	}
	id, err := membership.OpenIdentity(dir, "n1")
	if err != nil || !id.HasData() || id.ClusterID() != "another" || id.Incarnation() != s.Incarnation() {
		t.Errorf("its identity is %+v, %v", id, err)
	}
	again, err := OpenSave(t.Context(), from)
	if err != nil || again.Incarnation() == s.Incarnation() {
		t.Errorf("a second time: %v", err)
	}
	if err := s.Restore(t.Context(), dir, "n1", "another"); err == nil {
		t.Error("it is made over what is there")
	}
	if _, err := OpenSave(t.Context(), from); err != nil {
		t.Errorf("the save was changed: %v", err)
	}
}

func TestOpenSaveChecksRows(t *testing.T) {
	from := saved(t)
	tables, err := filepath.Glob(filepath.Join(from, "pebble", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatal(tables, err)
	}
	b, err := os.ReadFile(tables[0])
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)/2] ^= 1
	if err := errors.Join(os.Remove(tables[0]), os.WriteFile(tables[0], b, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenSave(t.Context(), from); !errors.Is(err, save.ErrDamage) || !strings.Contains(err.Error(), tables[0]) {
		t.Errorf("a flipped bit: %v", err)
	}
}

// A namespace was created in group 1 at the time 10, and moved to group 2 at 20.
func TestPlannedMove(t *testing.T) {
	for _, tt := range []struct {
		name           string
		source, target int64 // The ends of the archives.
		listed         bool  // The source hasn't dropped its copy.
		want           uint32
	}{
		{"the target has the move", 15, 25, true, 2},
		{"the source keeps its copy", 90, 15, true, 1},
		{"the source has dropped its copy", 90, 15, false, 0},
		{"the source's archive ends before the drop", 15, 15, false, 1},
	} {
		p := &atollpb.Placement{Owner: 2, PlacedBy: 7, Past: []*atollpb.PastOwner{{Group: 1, UntilMs: 20}}}
		if tt.listed {
			p.Stale = []*atollpb.StaleCopy{{Group: 1, Move: 7}}
		}
		archives := map[uint32]backupjob.Archive{1: {Until: time.UnixMilli(tt.source)}, 2: {Until: time.UnixMilli(tt.target)}}
		if m, recent := plannedMove(&tenant.Namespace{CreatedMS: 10, Placement: p}, placement.RootShard(0, p), archives); !recent || m.ServedBy != tt.want {
			t.Errorf("%s: %+v (in the plan: %v), want group %d", tt.name, m, recent, tt.want)
		}
	}
}
