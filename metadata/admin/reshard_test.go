package admin

import (
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestReshardRefusals(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		source, target := w.addMoveTarget()
		reshard := func(name string, shards uint32, groups ...uint32) func() error {
			return func() error {
				_, err := w.client.ReshardNamespace(t.Context(), name, adminapi.ReshardNamespace{Shards: shards, Groups: groups, Confirm: true})
				return err
			}
		}
		w.refusedWith("must be above the 1", reshard("acme", 1))
		w.refusedWith("256", reshard("acme", 257))
		w.refusedWith("default namespace can't be resharded", reshard("default", 2))
		w.refusedWith("was not found", reshard("nobody", 2))
		w.refusedWith("group 9 was not found", reshard("acme", 2, 1, 9))
		w.refusedWith("group 0 was not found", reshard("acme", 2, 0))
		for text, in := range map[string]adminapi.ReshardNamespace{"set confirm": {Shards: 2}, "at least 65536": {Shards: 2, Confirm: true, BytesPerSecond: 5}} {
			w.refusedWith(text, func() error { _, err := w.client.ReshardNamespace(t.Context(), "acme", in); return err })
		}
		source.NamespaceUses, target.Disk = []*atollpb.NamespaceUse{{NamespaceId: id, Bytes: 600}}, &atollpb.DiskUse{CapacityBytes: 9000, FreeBytes: 1000}
		w.refusedWith("group 2 is full", reshard("acme", 2, 2))
		target.Disk, source.ImportingNamespaces = nil, []uint64{id}
		w.refusedWith("an import is writing", reshard("acme", 2))
		source.ImportingNamespaces = nil

		out, err := w.client.ReshardNamespace(t.Context(), "acme", adminapi.ReshardNamespace{Shards: 2}, adminapi.DryRun())
		if err != nil || len(out.Plan) != 2 || out.Plan[1] != (adminapi.ChildShard{FirstSlot: 8192, LastSlot: 16383, Group: 2, Bytes: 300}) || w.State().Namespace(id).Reshard != nil {
			t.Fatalf("dry run: %+v, %v", out, err)
		}
		for _, repeated := range []bool{false, true} {
			out, err := w.client.ReshardNamespace(t.Context(), "acme", adminapi.ReshardNamespace{Shards: 2, Confirm: true}, adminapi.WithIdempotencyKey("the-same-key-twice"))
			if err != nil || out.Reshard.State != adminapi.MoveRunning || out.Repeated != repeated {
				t.Fatalf("%+v, %v", out, err)
			}
		}
		w.refusedWith("is being resharded", reshard("acme", 4))
		w.refusedWith("reshard", func() error { _, err := w.client.DrainGroup(t.Context(), 1, adminapi.PlanMoves{}); return err })
	})
}

// The parent has been dropped, and the group of its first child is lost.
func TestAssignChildrenWithAGap(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		child := placement.ShardID(w.must(&raftfsm.ReserveShardID{}).NamespaceID)
		source, target := w.addMoveTarget()
		assign := func(in adminapi.AssignNamespace, o ...adminapi.Option) func() error {
			return func() error { _, err := w.client.AssignNamespace(t.Context(), "acme", in, o...); return err }
		}
		w.refusedWith("exactly one of to and children", assign(adminapi.AssignNamespace{}))
		w.refusedWith("no group has a complete copy of a child", assign(adminapi.AssignNamespace{Children: true}))
		origin := placement.Origin{Namespace: id, Slots: hashslot.All().Divide(2)[1]}
		source.StrayCopies = []*atollpb.CopyReport{placement.Copy{Phase: placement.Dropped, Move: 5, History: "lost"}.Report(placement.ShardID(id), 0)}
		target.StrayCopies = []*atollpb.CopyReport{placement.Copy{Move: 5, History: "lost", Origin: origin}.Report(child, 1)}
		w.refusedWith("the slots [0-8191]", assign(adminapi.AssignNamespace{Children: true, Force: true}))
		key := adminapi.WithIdempotencyKey("the-same-key-twice")
		for _, option := range []adminapi.Option{adminapi.DryRun(), key, key} {
			if err := assign(adminapi.AssignNamespace{Children: true, BeginEmpty: true}, option)(); err != nil {
				t.Fatal(err)
			}
		}
		if got := placement.ActiveShards(w.State().Namespace(id)); len(got) != 2 || got[1].ID != child || !got[0].Placement.Assignment.BeginEmpty {
			t.Error(got)
		}
	})
}
