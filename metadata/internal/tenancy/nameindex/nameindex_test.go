package nameindex

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// newState returns a state machine and a function that applies a command, ignoring refusals.
func newState(t *testing.T) (*raftfsm.FSM, func(raftfsm.Command)) {
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	apply := func(c raftfsm.Command) {
		data, err := fsm.Encode(raftfsm.Proposal{Command: c, TimeMs: 1})
		if err == nil {
			_, err = fsm.Apply(fsm.State().AppliedIndex()+1, data)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	key := make([]byte, raftfsm.HashBytes)
	apply(&raftfsm.InitCluster{
		ClusterID: "c", MetadataHistoryID: "h", TokenKey: key, AdminToken: raftfsm.NewToken{ID: "root", Hash: key, Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "m", Incarnation: "i", ClusterAddr: "h:1"}, FormatVersion: rpc.FormatNewest,
	})
	return fsm, apply
}

// TestSearchEqualsAScan changes namespaces at random, and compares searches with a scan of all namespaces.
func TestSearchEqualsAScan(t *testing.T) {
	fsm, apply := newState(t)
	x, random := New(fsm), rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	text := func(n int) (s string) {
		for range n {
			s += []string{"a", "b", "c", "d", "E", "e", "Ä", "ä", "-", "7"}[random.IntN(10)]
		}
		return s
	}
	label := func() []raftfsm.SetLabel { return []raftfsm.SetLabel{{Key: "k", Value: text(3)}} }
	for round := range 600 {
		for range random.IntN(12) {
			all := slices.Collect(fsm.State().Namespaces(""))
			switch id, p := all[random.IntN(len(all))].Id, random.IntN(10); {
			case p < 2:
				apply(&raftfsm.UpdateNamespace{ID: id, Name: text(random.IntN(2) * 6), Labels: label()})
			case p < 3 || round > 300 && p < 9: // The second half empties blocks again.
				apply(&raftfsm.DeleteNamespace{ID: id})
			default:
				apply(&raftfsm.CreateNamespace{Name: text(1 + random.IntN(8)), Labels: label(), Durability: atollpb.Durability(1 + random.IntN(4))})
			}
		}
		if round%100 == 50 { // The feed forgets the changes.
			var snapshot bytes.Buffer
			if err := fsm.State().WriteSnapshot(&snapshot); err != nil || fsm.Restore(&snapshot) != nil {
				t.Fatal("restore:", err)
			}
		}
		search, labels, after := text(random.IntN(6)), label()[:random.IntN(3)/2], text(random.IntN(2))
		query := NewQuery(search, labels)
		if round%10 == 0 {
			search, labels, query = "", nil, ReplicatedIn(1)
		}
		var want []*atollpb.Namespace
		for n := range fsm.State().Namespaces(after) {
			if strings.Contains(strings.ToUpper(n.Name), strings.ToUpper(search)) && raftfsm.HasLabels(n, labels) &&
				(round%10 != 0 || n.Durability >= atollpb.Durability_DURABILITY_REPLICATED) {
				want = append(want, n)
			}
		}
		if got := slices.Collect(x.Search(query, after).Namespaces); !slices.Equal(got, want) {
			t.Fatalf("round %d: %+v after %q finds %d namespaces, want %d", round, query, after, len(got), len(want))
		}
	}
}

func TestSearchReadsFewNamespaces(t *testing.T) {
	fsm, apply := newState(t)
	x := New(fsm)
	for i := range 3000 {
		apply(&raftfsm.CreateNamespace{Name: fmt.Sprintf("tenant-%04d", i), Labels: []raftfsm.SetLabel{{Key: "n", Value: fmt.Sprint(i)}}})
		if i%500 == 0 {
			x.Search(NewQuery("t", nil), "") // From here on, the index grows by splitting blocks.
		}
	}
	for _, q := range []Query{NewQuery("zzz", nil), NewQuery("t-1234", nil), NewQuery("", []raftfsm.SetLabel{{Key: "n", Value: "77"}}), ReplicatedIn(1)} {
		found := x.Search(q, "")
		if len(x.blocks) < 30 || found.Cost > 4*blockNames {
			t.Errorf("%+v reads %d namespaces, of %d blocks", q, found.Cost, len(x.blocks))
		}
	}
}

// A change is found at once, wherever in its block the namespace is.
func TestEveryChangeIsFound(t *testing.T) {
	fsm, apply := newState(t)
	x := New(fsm)
	for i := range 3 * blockNames {
		apply(&raftfsm.CreateNamespace{Name: fmt.Sprint("n", i)})
	}
	for n := range fsm.State().Namespaces("n") {
		label := []raftfsm.SetLabel{{Key: "name", Value: n.Name}}
		apply(&raftfsm.UpdateNamespace{ID: n.Id, Labels: label})
		if got := slices.Collect(x.Search(NewQuery("", label), "").Namespaces); len(got) != 1 {
			t.Fatalf("the new label of %s finds %v", n.Name, got)
		}
	}
}
