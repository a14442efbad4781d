package placement

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// movedAndHeld returns the record of a shard that move 5 has taken from group 1 to group 2.
func movedAndHeld() *atollpb.Placement {
	moved := &atollpb.Placement{Owner: 2, PlacedBy: 5, Past: []*atollpb.PastOwner{{Group: 1}}, Stale: []*atollpb.StaleCopy{{Group: 1, Move: 5}}}
	return Hold(moved, 1)
}

func TestLowDiskOverridesHold(t *testing.T) {
	a := Admission{Group: 1, History: "h", Placement: movedAndHeld()}
	for _, diskLow := range []bool{false, true} {
		if _, due := Drop(a, Copy{SealedBy: 5, History: "h"}, 1, diskLow); (due != nil) != diskLow {
			t.Errorf("with diskLow %v, the due listing is %v", diskLow, due)
		}
	}
	n := &atollpb.Namespace{Id: 1, Placement: Unlist(a.Placement, 1, 5)}
	if !n.Placement.DroppedEarly {
		t.Error("the early drop has left no trace")
	}
	Release(n, map[ShardID]uint64{1: 5})
	if HasUnconfirmed(n) {
		t.Errorf("the record is %v after the arrival", n)
	}
}

// These are the cases that TestSimulatePromotions doesn't reach.
func TestPromotionWithMissingOrForeignCopies(t *testing.T) {
	sealed := Copy{SealedBy: 5, History: "h"}
	dropped := Copy{Phase: Dropped, Move: 5, History: "h"}
	for name, c := range map[string]struct {
		copies map[uint32]Copy
		want   string
	}{
		"the owner has no standby":   {map[uint32]Copy{1: sealed}, "group 2, 1 listed, 1 held"},
		"the source has no standby":  {map[uint32]Copy{2: {}}, "group 2, 0 listed, 0 held, no-copy"},
		"the copy was dropped early": {map[uint32]Copy{1: dropped, 2: {}}, "group 2, 0 listed, 0 held, no-copy"},
		"only an aborted attempt has left a copy": {
			map[uint32]Copy{1: dropped, 2: {Move: 3, History: "h"}, 3: {Move: 4, History: "h"}}, "group 2, 1 listed, 1 held, no-copy",
		},
		"a restore has left a conflict": {
			map[uint32]Copy{1: dropped, 2: {Move: 5, History: "h"}, 3: {Move: 7, History: "earlier"}}, "group 2, 0 listed, 0 held",
		},
	} {
		promotion := Promotion{LineageID: "promoted", At: Moment{Revision: 100}, Copies: map[uint32][]*atollpb.CopyReport{}}
		for group, held := range c.copies {
			promotion.Copies[group] = []*atollpb.CopyReport{held.Report(1, 0)}
		}
		view := &atollpb.ViewFrame{
			Cluster:    &atollpb.ClusterInfo{MetadataHistoryId: "h"},
			Namespaces: []*atollpb.Namespace{{Id: 1, Placement: Unlist(movedAndHeld(), 1, 5)}},
		}
		rollbacks := AfterPromotion(view, promotion)
		p := view.Namespaces[0].Placement
		parts := []string{fmt.Sprintf("group %d, %d listed, %d held", p.Owner, len(p.Stale), len(HeldCopies(p)))}
		for _, rollback := range rollbacks {
			parts = append(parts, string(rollback.Kind))
		}
		got := strings.Join(parts, ", ")
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A child has arrived and moved on, and a low disk has dropped its first copy. Its sibling must keep its writes.
func TestEarlyDropOfChildKeepsTheSplit(t *testing.T) {
	moved := &atollpb.Placement{Owner: 2, PlacedBy: 9, Past: []*atollpb.PastOwner{{Group: 1, PlacedBy: 5}}}
	n := &atollpb.Namespace{Id: 1, Placement: &atollpb.Placement{State: Retired, RetiredBy: 5}, Shards: []*atollpb.Shard{
		{Id: 2, Parent: 1, LastSlot: 99, Placement: &atollpb.Placement{Owner: 1, PlacedBy: 5}},
		{Id: 3, Parent: 1, FirstSlot: 100, LastSlot: hashslot.Count - 1, Placement: moved},
	}}
	view := &atollpb.ViewFrame{Cluster: &atollpb.ClusterInfo{MetadataHistoryId: "h"}, Namespaces: []*atollpb.Namespace{n}}
	rollbacks := AfterPromotion(view, Promotion{LineageID: "promoted", Copies: map[uint32][]*atollpb.CopyReport{2: nil, 1: {
		Copy{SealedBy: 5, History: "h"}.Report(1, 0),
		Copy{Move: 5, History: "h"}.Report(2, 0),
		Copy{Phase: Dropped, Move: 9, History: "h"}.Report(3, 0),
	}}})
	if len(rollbacks) != 1 || rollbacks[0] != (Rollback{Shard: 3, Kind: NoCopy, Group: 2}) {
		t.Errorf("the rollbacks are %v", rollbacks)
	}
}

func TestRestoreAfterPromotionChangesLineage(t *testing.T) {
	cluster := &atollpb.ClusterInfo{MetadataHistoryId: "first"}
	AfterPromotion(&atollpb.ViewFrame{Cluster: cluster}, Promotion{LineageID: "promoted"})
	for id, want := range map[string]string{"promoted": "first", "restored": "restored"} {
		cluster.MetadataHistoryId = id
		if got := LineageID(cluster); got != want {
			t.Errorf("copies name the lineage %s as %s", id, got)
		}
	}
}
