package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Several nodes of a group can hold lost values of one key: a replica has the earlier part of what its primary has lost, and each failover
// leaves a list on another node. A value that is written back counts as a change of its key, so the first restore would win. A node
// therefore asks the others about each batch of keys, and leaves a key to the node that has its latest lost write.
//
// A node that doesn't answer is done without, because it may be gone for good. If it comes back, its own restore reports the keys for
// which an older value was written back, for as long as the other node keeps its list.
//
// A silent node in this node's region may have restored the same keys, so each changed key is then reported as refused. Silent nodes of
// other regions are ignored, because a lost region would make every restore incomplete.

// otherHolders is what a node knows about the lists of its group's other nodes.
type otherHolders struct {
	withLists   []*logClient
	unreachable []string // The ids of the nodes in this node's region that didn't answer.
}

// findOtherHolders asks the group's other nodes whether they have lists. It fails if one of them is about to build a list.
func (m *Manager) findOtherHolders(ctx context.Context) (otherHolders, error) {
	var holders otherHolders
	view := m.cfg.Views.Current()
	if view == nil || !feature.FindLost.EnabledAt(view.FormatVersion()) || len(m.cfg.Saves.ListByPrefix(lostPrefix)) == 0 {
		return holders, nil
	}
	ctx, cancel := context.WithTimeout(ctx, memberWait)
	defer cancel()
	members := m.dialMembers([]string{m.cfg.NodeID})
	answers := make([]*atollpb.FindLostResponse, len(members))
	failures := make([]error, len(members))
	var calls sync.WaitGroup
	for i, member := range members {
		calls.Go(func() { answers[i], failures[i] = member.find(ctx, nil) })
	}
	calls.Wait()
	for i, member := range members {
		switch {
		case failures[i] != nil:
			m.cfg.Logger.Warn("restoring lost writes without asking a node whether it has later ones", "peer", member.node, "err", failures[i])
			if regionOf(view, member.node) == regionOf(view, m.cfg.NodeID) {
				holders.unreachable = append(holders.unreachable, member.node)
			}
		case answers[i].GetRejoining():
			return holders, fmt.Errorf("node %s is still rejoining the group, and may have later lost writes: wait for it, or stop it", member.node)
		case answers[i].GetHasLists():
			holders.withLists = append(holders.withLists, member)
		}
	}
	return holders, nil
}

func regionOf(view *tenant.View, node string) string {
	return region.Of(view.Cluster(), view.Node(node).GetRegion())
}

// find returns the node's lost writes of the keys with the given hashes.
func (e *logClient) find(ctx context.Context, hashes []uint64) (*atollpb.FindLostResponse, error) {
	return e.lists.FindLost(ctx, &atollpb.FindLostRequest{
		ClusterId: e.m.cfg.ClusterID(), NodeId: e.m.cfg.NodeID, ToNodeId: e.node, WireVersion: rpc.WireVersion, Keys: hashes,
	})
}

// Find answers another node's question about this node's lost writes. It doesn't lock the lists, because the caller has locked its own,
// and two nodes may restore at once. It only reads files that are replaced atomically.
func (m *Manager) Find(ctx context.Context, r *atollpb.FindLostRequest) (*atollpb.FindLostResponse, error) {
	if err := recipient.Of(r).Check(m.cfg.ClusterID(), m.cfg.NodeID); err != nil {
		return nil, err
	}
	out := &atollpb.FindLostResponse{}
	if len(r.GetKeys()) == 0 {
		listed, err := m.isListed(ctx)
		out.Rejoining = !listed && err == nil // A node that can't reach the primary may stay so for long, and must not hold up the others.
		out.HasLists = len(m.cfg.Saves.ListByPrefix(lostPrefix)) > 0
		return out, nil
	}
	wanted := slices.Sorted(slices.Values(r.GetKeys()))
	for _, name := range slices.DeleteFunc(m.cfg.Saves.ListByPrefix(lostPrefix), m.hasReusedID) {
		found, err := m.findInList(name, wanted)
		if err != nil {
			return nil, status.Errorf(codes.Unavailable, "list %s: %v", name, err)
		}
		out.HasLists = true
		out.Writes = append(out.Writes, found...)
	}
	return out, nil
}

// findInList returns a list's writes of the keys with the wanted hashes, which are ascending.
func (m *Manager) findInList(name string, wanted []uint64) (found []*atollpb.FoundLostWrite, err error) {
	list, err := Open(m.cfg.FS, m.cfg.Saves.Path(name))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, list.Close()) }()
	for i := range list.Len() {
		if _, ok := slices.BinarySearch(wanted, list.Hash(i)); !ok {
			continue
		}
		k, err := list.Key(i, false)
		if err != nil {
			return nil, err
		}
		found = append(found, &atollpb.FoundLostWrite{
			Key: list.Hash(i), Index: k.Index, TimeMs: k.TimeMS, Restored: list.State(i) == Restored, Unacknowledged: list.State(i) == Unacknowledged,
		})
	}
	return found, nil
}

// heldElsewhere is what the other nodes hold of a batch's keys, by their positions in the list.
type heldElsewhere struct {
	later         map[int]bool   // Another node has a later lost write of the key.
	olderRestored map[int]string // The node that has written an older lost value back.
}

// compareWithHolders asks the other holders about a batch of keys.
func (w *listWalk) compareWithHolders(batch []int) (heldElsewhere, error) {
	held := heldElsewhere{later: map[int]bool{}, olderRestored: map[int]string{}}
	positions := make(map[uint64]int, len(batch))
	hashes := make([]uint64, 0, len(batch))
	for _, i := range batch {
		positions[w.list.Hash(i)] = i
		hashes = append(hashes, w.list.Hash(i))
	}
	for _, holder := range w.holders.withLists {
		answer, err := holder.find(w.ctx, hashes)
		if err != nil {
			return held, fmt.Errorf("ask node %s for its lost writes of the same keys: %w", holder.node, err)
		}
		for _, other := range answer.GetWrites() {
			i := positions[other.GetKey()]
			own, err := w.list.Key(i, false)
			if err != nil {
				return held, err
			}
			// The indexes of different failovers' writes can't be compared, but they order one primary's writes within a millisecond.
			order := cmp.Or(cmp.Compare(other.GetTimeMs(), own.TimeMS), cmp.Compare(other.GetIndex(), own.Index))
			switch {
			case order > 0 && (!other.GetUnacknowledged() || w.request.GetOverwrite()):
				held.later[i] = true
			case order < 0 && other.GetRestored():
				held.olderRestored[i] = holder.node
			}
		}
	}
	return held, nil
}

// leaveToLaterHolders reports the keys of a batch of which another node has a later lost write, and returns the rest.
func (w *listWalk) leaveToLaterHolders(batch []int, held heldElsewhere) (rest []int, err error) {
	for _, i := range batch {
		if !held.later[i] {
			rest = append(rest, i)
			continue
		}
		k, err := w.list.Key(i, false)
		if err != nil {
			return nil, err
		}
		w.addKeyToResponse(i, k, "")
	}
	return rest, nil
}

// changedReason returns the reason to report the changed key i as refused. It is empty if no other node is known or suspected to have
// restored the key.
func (w *listWalk) changedReason(i int, held heldElsewhere) string {
	if node := held.olderRestored[i]; node != "" {
		return "node " + node + " has restored an older lost value of this key, and a client may have changed it too: " +
			"use --into to copy the lost value into another namespace for comparison, or --overwrite to replace the current value"
	}
	if len(w.holders.unreachable) > 0 {
		return "node " + w.holders.unreachable[0] + " doesn't answer, and may have restored an older or a later lost value of this key: " +
			"repeat the command when that node is back, or use --into to copy the lost value into another namespace for comparison"
	}
	return ""
}
