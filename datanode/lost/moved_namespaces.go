package lost

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A group's log has all writes to a namespace only for as long as the namespace stays in the group. It doesn't show
// what clients did in another group, not even after the namespace has returned. So a list records the move that had
// brought each of its namespaces here (Summary.PlacedBy). Every later move or assignment changes that number in the
// namespace's placement and in the owner's copy. From then on the namespace's listed keys are Unknown.
//
// A list without the record, such as that of an earlier release, trusts only namespaces that have never moved.

// errMoved is the reason why a lost write is not written back to a namespace that has moved.
var errMoved = errors.New("the namespace has moved between groups, so the key may have changed since the failover: use --into to copy the lost value into another namespace for comparison, or --overwrite to replace the current value")

// listedNamespace identifies a namespace's keys in one list.
type listedNamespace struct {
	list      string
	namespace uint64
}

// hasMoved reports whether a shard has been moved, assigned or split since the list's writes were lost.
func hasMoved(v *tenant.View, about *Summary, shard uint64) bool {
	if about.AbandonedShards[shard] != 0 {
		return true
	}
	s, n := v.Shard(placement.ShardID(shard))
	return n != nil && (s.Placement.GetPlacedBy() != about.PlacedBy[shard] || !s.IsActive())
}

// markMovedKeysUnknown makes the Unchanged keys of moved namespaces Unknown, and saves the list. That reads every key, so it is done
// only once for each namespace. The caller holds m.lists.mu.
func (m *Manager) markMovedKeysUnknown(name string, list *List) error {
	v, moved := m.cfg.Views.Current(), map[uint64]bool{}
	for _, n := range list.About.Namespaces {
		if v != nil && hasMoved(v, &list.About, n.ID) && !m.lists.markedMoved[listedNamespace{name, n.ID}] {
			moved[n.ID] = true
		}
	}
	if len(moved) == 0 {
		return nil
	}
	if err := markKeys(list, Unknown, func(k Key) bool { return moved[k.Namespace] }); err != nil {
		return err
	}
	if err := list.Save(); err != nil {
		return err
	}
	for id := range moved {
		m.lists.markedMoved[listedNamespace{name, id}] = true
	}
	return nil
}

// moveIDsByNamespace returns the value of Summary.PlacedBy for the store from which a list is built.
func (m *Manager) moveIDsByNamespace(from *store.Store, listed map[uint64]uint64) map[uint64]uint64 {
	if v := m.cfg.Views.Current(); v == nil || !feature.LostPlacedBy.EnabledAt(v.FormatVersion()) {
		return nil
	}
	placedBy := map[uint64]uint64{}
	for id := range listed {
		if move := from.CopyState(id).Move; move != 0 {
			placedBy[id] = move
		}
	}
	return placedBy
}

// tailMoves is what moves and purges did in the entries that only this node has.
type tailMoves struct {
	// The last entry that deleted all rows of a namespace. Earlier writes are not lost: a move has taken them to another
	// group, or an operator has given them up. Their keys are missing from the save, and must not be listed as deleted.
	deletedAt map[uint64]uint64
	// Whether a move arrived here and was switched. The group then lacks a whole namespace, whose rows no list names.
	arrived bool
}

// movesOf reads the entries in (after, last]. v may be nil.
func movesOf(ctx context.Context, s *store.Store, v *tenant.View, after, last uint64) (tailMoves, error) {
	t := tailMoves{deletedAt: map[uint64]uint64{}}
	err := eachEntry(ctx, s, after, last, func(e *replog.Entry, _ []byte) (bool, error) {
		c, changed, err := store.CopySetBy(e)
		switch {
		case e.Kind == replog.KindPurge, changed && c.Phase != placement.Complete:
			t.deletedAt[e.Subject] = e.Index
		case changed && c.SealedBy == 0 && v != nil:
			s, _ := v.Shard(placement.ShardID(e.Subject))
			t.arrived = t.arrived || wasPlacedBy(s.Placement, c.Move) || mayBeUndone(v, e, c.Move)
		}
		return true, err
	})
	return t, err
}

// mayBeUndone reports whether a move's lost arrival is from before a promotion. A promotion removes the moves that it undoes from the
// metadata, so v can't tell whether this one was switched.
func mayBeUndone(v *tenant.View, arrival *replog.Entry, move uint64) bool {
	return move != 0 && arrival.Epoch < v.Cluster().GetRegions().GetPromotion().GetRevision()
}

// wasPlacedBy reports whether a move has made its target the owner of a shard. p may be nil.
func wasPlacedBy(p *atollpb.Placement, move uint64) bool {
	return move != 0 && (p.GetPlacedBy() == move ||
		slices.ContainsFunc(p.GetPast(), func(p *atollpb.PastOwner) bool { return p.GetPlacedBy() == move }))
}

// dialOwner returns a client of the primary that serves a shard, which may be in another group.
func (m *Manager) dialOwner(v *tenant.View, shard uint64) (*logClient, error) {
	own, err := m.dialPrimary()
	s, n := v.Shard(placement.ShardID(shard))
	g := v.Group(s.Owner())
	if g == nil || n == nil || err == nil && g.GetPrimary() == own.node {
		return own, err
	}
	primary := v.Node(g.GetPrimary())
	if primary == nil {
		return nil, fmt.Errorf("group %d has no primary", tenant.GroupID(g))
	}
	conn, err := m.cfg.Conn(primary.GetClusterAddr())
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", primary.GetId(), err)
	}
	return &logClient{m: m, client: atollpb.NewReplicationClient(conn), node: primary.GetId()}, nil
}
