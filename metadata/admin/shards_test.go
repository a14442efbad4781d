package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (w *world) createWithShards(in adminapi.CreateNamespace, opts ...adminapi.Option) adminapi.Namespace {
	w.t.Helper()
	out, err := w.client.CreateNamespace(w.t.Context(), in, opts...)
	if err != nil {
		w.t.Fatal(err)
	}
	return out.Namespace
}

func TestCreateWithShards(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.addMoveTarget()
		in, index := adminapi.CreateNamespace{Name: "acme", Shards: 4}, w.State().AppliedIndex()
		if n := w.createWithShards(in, adminapi.DryRun()); len(n.Shards) != 4 || w.State().AppliedIndex() != index {
			t.Errorf("dry run: %+v", n)
		}
		key := adminapi.WithIdempotencyKey("the-same-key-twice")
		n := w.createWithShards(in, key)
		if again := w.createWithShards(in, key); !slices.Equal(n.Shards, again.Shards) || len(n.Groups()) != 2 || n.Shards[3].FirstSlot != 12288 || n.Group != n.Shards[0].Group {
			t.Errorf("created %+v, and then %+v", n, again)
		}
		if seen := tenantView(&n); len(seen.Shards) != 4 || seen.Shards[0].Group != 0 {
			t.Errorf("a tenant sees %+v", seen.Shards)
		}
		if n := w.createWithShards(adminapi.CreateNamespace{Name: "together", Shards: 3, Group: 2}); !slices.Equal(n.Groups(), []uint32{2}) {
			t.Errorf("with a group: %+v", n)
		}
		w.createWithShards(adminapi.CreateNamespace{Name: "one", Shards: 1, Group: 1})
		if n := w.State().NamespaceByName("one"); n.Shards != nil || n.Placement != nil {
			t.Errorf("with one shard: %v", n)
		}
		for fields, want := range map[string]string{`0`: "shards", `-1`: "shards", `257`: "256", `4,"limits":{"keys":{"hard":3}}`: "at least 4"} {
			if resp, p := w.request(http.MethodPost, "/v1/namespaces", `{"name":"bad","shards":`+fields+`}`); resp.StatusCode/100 != 4 || !strings.Contains(p.Detail, want) {
				t.Errorf("shards %s: %+v", fields, p)
			}
		}
		old := newWorldOf(t, 3)
		for _, option := range []adminapi.Option{key, adminapi.DryRun()} {
			old.refusedWith("format version 4", func() error { _, err := old.client.CreateNamespace(t.Context(), in, option); return err })
		}
	})
}

func TestPagesEndEarlyWithManyShards(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		for i := range 9 {
			w.createWithShards(adminapi.CreateNamespace{Name: fmt.Sprint("n", i), Shards: 256})
		}
		pages := 0
		if list, err := w.client.Namespaces(t.Context(), func(*http.Request) { pages++ }); err != nil || len(list) != 10 || pages != 2 {
			t.Errorf("%d namespaces on %d pages: %v", len(list), pages, err)
		}
	})
}

// reportShards makes a node report the same size for each shard, also for those that its group doesn't own.
func reportShards(r *control.Report, n adminapi.Namespace, keys uint64) {
	use := &atollpb.NamespaceUse{NamespaceId: n.ID}
	for _, s := range n.Shards {
		use.Shards = append(use.Shards, &atollpb.ShardUse{ShardId: s.ID, Keys: keys, Bytes: keys << 20})
	}
	r.NamespaceUses = []*atollpb.NamespaceUse{use}
}

func TestUsageOfShards(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		first, second := w.addMoveTarget()
		n := w.createWithShards(adminapi.CreateNamespace{Name: "acme", Shards: 2, Limits: map[string]adminapi.SetLimit{"keys": {Soft: 45, Hard: 100}}})
		inFirst := slices.IndexFunc(n.Shards, func(s adminapi.Shard) bool { return s.Group == 1 })
		reportShards(first, n, 40)
		reportShards(second, n, 10)
		n, err := w.client.Namespace(t.Context(), "acme")
		if u := n.Usage; err != nil || *u.Keys != 50 || u.PercentOfHard["keys"] != 50 || len(u.OverSoft) != 1 || n.Shards[inFirst].Usage.PercentOfHard["keys"] != 80 {
			t.Errorf("%+v, %v", u, err)
		}
		second.Live = false
		list, err := w.client.Namespaces(t.Context(), adminapi.WithUsage())
		if err != nil {
			t.Fatal(err)
		}
		if n = list[1]; n.Usage.Keys != nil || n.Usage.Bytes != nil || n.Shards[inFirst].Usage.Keys != 40 || n.Shards[1-inFirst].Usage != nil {
			t.Errorf("with a primary down: %+v, %+v", n.Usage, n.Shards)
		}
	})
}

func TestShardsAreBalancedAndDrained(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		_, second := w.addMoveTarget()
		n := w.createWithShards(adminapi.CreateNamespace{Name: "acme", Shards: 4, Group: 2})
		reportShards(second, n, 10)
		move := func(name string, shard uint64) func() error {
			return func() error {
				_, err := w.client.MoveNamespace(t.Context(), name, adminapi.MoveNamespace{To: 1}, adminapi.WithShard(shard))
				return err
			}
		}
		w.refusedWith("has 4 shards", move("acme", 0))
		w.refusedWith("has no shard with the id", move("acme", n.ID))
		w.refusedWith("has no shard with the id", move("default", n.Shards[0].ID))
		plan, err := w.client.Balance(t.Context(), adminapi.PlanMoves{})
		if err != nil || len(plan.Moves) != 2 || plan.Moves[0].Bytes != 10<<20 {
			t.Fatalf("balance: %+v, %v", plan, err)
		}
		shard := adminapi.WithShard(plan.Moves[1].Shard)
		if out, err := w.client.UpdateMove(t.Context(), "acme", adminapi.UpdateMove{BytesPerSecond: 1 << 20}, shard); err != nil || out.Move.BytesPerSecond != 1<<20 {
			t.Errorf("rate: %+v, %v", out, err)
		}
		if _, err := w.client.CancelMove(t.Context(), "acme", shard); err != nil {
			t.Error(err)
		}
		w.must(&raftfsm.UpdateNamespace{ID: n.ID, Name: "renamed"})
		for i, want := range []string{adminapi.MoveQueued, adminapi.MoveCancelled} {
			if m, ok, err := w.client.RefreshMove(t.Context(), plan.Moves[i].Move); !ok || m.State != want {
				t.Errorf("got %+v, %v; want it %s", m, err, want)
			}
		}
		plan, err = w.client.DrainGroup(t.Context(), 2, adminapi.PlanMoves{MovesMax: 2})
		if err != nil || len(plan.Moves) != 3 || len(plan.Skipped) != 1 || plan.Skipped[0].Shard != n.Shards[3].ID {
			t.Errorf("drain: %+v, %v", plan, err)
		}
	})
}

func TestAssignOneShard(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		source, target := w.addMoveTarget()
		n := w.createWithShards(adminapi.CreateNamespace{Name: "acme", Shards: 2, Group: 1})
		id := n.Shards[1].ID
		source.StrayCopies = []*atollpb.CopyReport{{NamespaceId: id, SealedBy: 3, History: "old"}}
		target.StrayCopies = []*atollpb.CopyReport{{NamespaceId: id, Move: 3, History: "old"}}
		_, err := w.client.AssignNamespace(t.Context(), "acme", adminapi.AssignNamespace{To: 2}, adminapi.WithShard(id))
		if groups := raftfsm.OwnerGroupIDs(w.State().Namespace(n.ID)); err != nil || !slices.Equal(groups, []uint32{1, 2}) {
			t.Errorf("the shards are in the groups %v: %v", groups, err)
		}
	})
}
