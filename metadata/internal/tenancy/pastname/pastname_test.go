package pastname

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// world is a state machine whose clock is its log index.
type world struct {
	rapid.TB
	fsm   *raftfsm.FSM
	nowMs int64
}

func newWorld(t rapid.TB, format uint64) *world {
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	w := &world{TB: t, fsm: fsm}
	key := bytes.Repeat([]byte("k"), raftfsm.HashBytes)
	w.apply(&raftfsm.InitCluster{
		ClusterID: "c", MetadataHistoryID: "h", TokenKey: key, FormatVersion: format,
		AdminToken:   raftfsm.NewToken{ID: "root", Hash: key, Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "m", Incarnation: "i", ClusterAddr: "127.0.0.1:7379"},
	})
	return w
}

// apply returns the id of the command's namespace, or 0 after a refusal.
func (w *world) apply(c raftfsm.Command) uint64 {
	w.nowMs++
	data, err := w.fsm.Encode(raftfsm.Proposal{Command: c, TimeMs: w.nowMs})
	if err != nil {
		w.Fatal(err)
	}
	outcome, err := w.fsm.Apply(uint64(w.nowMs), data)
	if err != nil {
		w.Fatal(err)
	}
	return outcome.Result.NamespaceID
}

func (w *world) raise() raftfsm.Command {
	return &raftfsm.RaiseFormat{Version: feature.PastNames.Format(), ClusterRevision: w.fsm.State().Cluster().ModifiedRevision}
}

// reloaded returns the state after a round trip through a snapshot.
func (w *world) reloaded() *raftfsm.State {
	var snapshot bytes.Buffer
	if err := w.fsm.State().WriteSnapshot(&snapshot); err != nil {
		w.Fatal(err)
	}
	fsm, err := raftfsm.Backup(&snapshot)
	if err != nil {
		w.Fatal(err)
	}
	return fsm.State()
}

// After any changes, before and after an upgrade, each name resolves as it did in the state of that time.
func TestResolveAsThePastState(t *testing.T) {
	names := []string{"a", "b", "c"}
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, rapid.Uint64Range(4, 5).Draw(t, "format"))
		ids := map[uint64]bool{w.apply(&raftfsm.CreateNamespace{Name: "a"}): true}
		states := map[int64]*raftfsm.State{}
		for range 60 {
			name := rapid.SampledFrom(names).Draw(t, "name")
			id := rapid.SampledFrom(slices.Sorted(maps.Keys(ids))).Draw(t, "id")
			commands := []raftfsm.Command{
				&raftfsm.CreateNamespace{Name: name}, &raftfsm.UpdateNamespace{ID: id, Name: name}, &raftfsm.DeleteNamespace{ID: id, PurgeAtMs: 1 << 40},
				&raftfsm.UndeleteNamespace{ID: id, Name: name}, &raftfsm.DeleteNamespace{ID: id}, &raftfsm.PurgeNamespace{ID: id},
				&raftfsm.DropTombstones{IDs: []uint64{id}}, w.raise(), &raftfsm.RestoreNamespace{Source: "a", Name: name},
			}
			if made := w.apply(rapid.SampledFrom(commands).Draw(t, "command")); made != 0 {
				ids[made] = true
			}
			states[w.nowMs] = w.fsm.State()
		}
		last := w.reloaded()
		for atMs, then := range states {
			moment := At(last, atMs)
			for _, name := range names {
				id, err := moment.Resolve(name)
				if want := then.NamespaceByName(name); want != nil && id != want.Id {
					t.Fatalf("%s at %d is %d, %v; want %d", name, atMs, id, err, want.Id)
				}
				if n := then.Namespace(id); !errors.Is(err, ErrUnused) && (n == nil || n.DeletedRevision != 0) {
					t.Fatalf("%s at %d is %d, which had no data then: %v", name, atMs, id, err)
				}
			}
		}
	})
}

// Other changes displace the past names only before an upgrade, and what is forgotten is not guessed.
func TestPastNamesOutlastTheAuditLog(t *testing.T) {
	sizetest.LongOnly(t)
	for _, upgrade := range []bool{false, true} {
		w := newWorld(t, 4)
		first := w.apply(&raftfsm.CreateNamespace{Name: "shop"})
		second := w.apply(&raftfsm.CreateNamespace{Name: "other"})
		atMs := w.nowMs
		w.apply(&raftfsm.UpdateNamespace{ID: first, Name: "old"})
		w.apply(&raftfsm.UpdateNamespace{ID: second, Name: "shop"})
		if upgrade {
			w.apply(w.raise())
		}
		for i := range raftfsm.AuditMax {
			w.apply(&raftfsm.CreateNamespace{Name: fmt.Sprint("n", i)})
		}
		id, err := At(w.reloaded(), atMs).Resolve("shop")
		if !upgrade {
			if !errors.Is(err, ErrForgotten) {
				t.Errorf("without the upgrade: %d, %v", id, err)
			}
			continue
		}
		if id != first {
			t.Errorf("after the upgrade: %d, %v", id, err)
		}
		const retained = 30_000
		for i := range retained {
			w.apply(&raftfsm.UpdateNamespace{ID: first, Name: fmt.Sprint("old", i)})
		}
		moment := At(w.reloaded(), atMs)
		if id, err := moment.Resolve("shop"); !errors.Is(err, ErrForgotten) || len(moment.changes) != retained {
			t.Errorf("with %d retained changes: %d, %v", len(moment.changes), id, err)
		}
	}
}
