package lost

import (
	"testing"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/proto"
)

// listedID is the namespace that the fixture writes to.
const listedID = 1

// place installs a view in which a move has placed the fixture's namespace.
func (k *fixture) place(format, move uint64) {
	k.T.Helper()
	tenanttest.Install(k.T, k.Views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: k.Views.Current().Revision() + 1,
		Cluster:    &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: listedID, FormatVersion: format},
		Namespaces: []*atollpb.Namespace{{Id: listedID, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Placement: &atollpb.Placement{PlacedBy: move}}},
	})
}

func (k *fixture) setCopy(states ...placement.Copy) {
	k.T.Helper()
	for _, c := range states {
		must(k.T, k.Store.SetCopyState(listedID, 1, k.Store.CopyState(listedID), c))
	}
}

func (k *fixture) arrive(move uint64) {
	k.T.Helper()
	k.setCopy(placement.Copy{Phase: placement.Incoming, Move: move}, placement.Copy{Move: move})
}

// Writes that a move has taken to another group are not lost. Their keys must not be listed as deleted.
func TestTailWithDroppedCopy(t *testing.T) {
	k, before := newForkedFixture(t, vfs.NewMem())
	k.setCopy(placement.Copy{SealedBy: 10}, placement.Copy{Phase: placement.Dropped, Move: 10})
	after, err := k.m.readDivergedTail(t.Context(), k.Store, before.fork)
	if must(t, err); len(before.lastChange) != faultLost || len(after.lastChange) != 0 {
		t.Errorf("%d keys are lost before the drop, and %d after it", len(before.lastChange), len(after.lastChange))
	}
}

// A forced failover may lose the arrival of a namespace. If the move was switched, this node may have the only copy.
func TestTailWithArrival(t *testing.T) {
	k, found := newForkedFixture(t, vfs.NewMem())
	k.arrive(10)
	for placedBy, wantSave := range map[uint64]bool{0: false, 10: true} {
		k.place(feature.LostPlacedBy.Format(), placedBy)
		found, err := k.m.readDivergedTail(t.Context(), k.Store, found.fork)
		if must(t, err); found.truncated != wantSave {
			t.Errorf("placed by %d: the save is kept: %t", placedBy, found.truncated)
		}
	}
}

// The namespace has left and returned, and a promotion has undone both moves. Only the returned copy has the earlier lost writes.
func TestTailWithUndoneArrival(t *testing.T) {
	k, found := newForkedFixture(t, vfs.NewMem())
	k.arrive(10)
	cluster := proto.CloneOf(k.Views.Current().Cluster())
	cluster.Regions = &atollpb.Regions{Promotion: &atollpb.RegionPromotion{Revision: 1000}}
	tenanttest.Install(t, k.Views, &atollpb.ViewFrame{
		Full: true, Last: true, Revision: 1000, Cluster: cluster,
		Namespaces: []*atollpb.Namespace{{Id: listedID, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
	})
	found, err := k.m.readDivergedTail(t.Context(), k.Store, found.fork)
	must(t, err)
	if !found.truncated {
		t.Errorf("no save is kept, and %d of %d lost keys are listed", len(found.lastChange), faultLost)
	}
}

// Only a move after the failover makes a key unknown. Below format version 4, a list can't tell an earlier move from a later one.
func TestMovesMakeKeysUnknown(t *testing.T) {
	for _, c := range []struct {
		format, placedBy uint64
		want             State
	}{{feature.LostPlacedBy.Format(), 10, Unchanged}, {feature.LostPlacedBy.Format(), 20, Unknown}, {feature.LostPlacedBy.Format() - 1, 10, Unknown}} {
		k := newFixture(t, vfs.NewMem())
		k.arrive(10)
		k.place(c.format, 10)
		fork := Position{Index: k.Store.Log().State().Last}
		k.Fill(0, faultLost)
		found, err := k.m.readDivergedTail(t.Context(), k.Store, fork)
		must(t, err)
		must(t, k.m.preserveTail(t.Context(), k.Store, found, "1", "for the test"))

		k.place(c.format, c.placedBy)
		list, err := Open(k.FS, k.m.cfg.Saves.Path(lostPrefix+"1"))
		must(t, err)
		must(t, k.m.markMovedKeysUnknown(lostPrefix+"1", list))
		if got := list.Count(c.want); got != faultLost {
			t.Errorf("%+v: %d of %d keys have that state", c, got, faultLost)
		}
		must(t, list.Close())
	}
}
