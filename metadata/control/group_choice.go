package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Room is a group's disk space. Every member stores all of the group's data, so the smallest disk counts.
type Room struct {
	Serving       bool   // The primary is live and serving.
	Full          bool   // A live member's disk is full.
	FreeBytes     uint64 // 0 until a live member has reported its disk.
	CapacityBytes uint64
}

// RoomOf returns a group's disk space, as its live members report it. The reports must be sorted by node id.
func RoomOf(g *atollpb.Group, reports []Report) Room {
	var room Room
	for _, id := range append([]string{g.Primary}, g.Replicas...) {
		i, found := slices.BinarySearchFunc(reports, id, func(r Report, id string) int { return strings.Compare(r.NodeId, id) })
		if !found || !reports[i].Live {
			continue
		}
		r := reports[i]
		room.Serving = room.Serving || id == g.Primary && r.State == atollpb.NodeState_NODE_STATE_SERVING
		room.Full = room.Full || r.Health.GetDiskFull()
		switch disk := r.Disk; {
		case disk.GetCapacityBytes() == 0:
		case room.CapacityBytes == 0:
			room.FreeBytes, room.CapacityBytes = disk.FreeBytes, disk.CapacityBytes
		default:
			room.FreeBytes, room.CapacityBytes = min(room.FreeBytes, disk.FreeBytes), min(room.CapacityBytes, disk.CapacityBytes)
		}
	}
	return room
}

// ChooseGroup returns the value of CreateNamespace.Group for a new namespace. requested is the group that the caller
// asks for, or 0. In that case the result is the group with the most free disk space among those that have the
// selector's labels, have a primary, and are not draining. Groups that serve writes at present come first.
//
// readReports is called only if there is a choice, so a cluster with one group doesn't depend on it.
func ChooseGroup(ctx context.Context, state *raftfsm.State, readReports func(context.Context) ([]Report, error), requested uint32, selector []raftfsm.SetLabel) (uint32, error) {
	refuse := func(field, format string, args ...any) (uint32, error) {
		return 0, &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: field, Message: fmt.Sprintf(format, args...)}
	}
	if requested != 0 { // The state machine checks everything but the selector.
		if g := state.Group(requested); g != nil && !raftfsm.GroupHasLabels(g, selector) {
			return refuse("group_selector", "group %d lacks the labels of group_selector: see atoll group list", requested)
		}
		return state.GroupField(requested), nil
	}
	var candidates []*atollpb.Group
	matching := 0
	for g := range state.Groups() {
		if !raftfsm.GroupHasLabels(g, selector) {
			continue
		}
		// The first group takes namespaces even before its first node has joined.
		if matching++; !g.Draining && (g.Primary != "" || g.Id == placement.FirstGroup) {
			candidates = append(candidates, g)
		}
	}
	switch {
	case matching == 0:
		return refuse("group_selector", "no group has the labels of group_selector: see atoll group list")
	case len(candidates) == 0:
		return refuse("group", "no group takes new namespaces: each of the %d that could is draining or has no nodes (see atoll group list)", matching)
	case len(candidates) == 1:
		return state.GroupField(candidates[0].Id), nil
	}
	reports, err := readReports(ctx)
	if err != nil {
		return 0, err
	}
	return roomiest(candidates, reports).Id, nil
}

// roomiest returns the best group for a new namespace. Among equals it returns the first.
func roomiest(groups []*atollpb.Group, reports []Report) *atollpb.Group {
	rank := func(g *atollpb.Group, r Room) int {
		switch {
		case r.Serving && !r.Full:
			return 2
		case g.Primary != "":
			return 1
		}
		return 0
	}
	return slices.MaxFunc(groups, func(a, b *atollpb.Group) int {
		x, y := RoomOf(a, reports), RoomOf(b, reports)
		return cmp.Or(cmp.Compare(rank(a, x), rank(b, y)), cmp.Compare(x.FreeBytes, y.FreeBytes))
	})
}
