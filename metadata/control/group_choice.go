package control

import (
	"context"
	"fmt"
	"hash/crc32"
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

// ChooseGroup returns the value of c.Group for a new namespace. requested is the group that the caller asks for, or 0.
// In that case the result is one of the roomiest groups among those that have the selector's labels, have a primary,
// and are not draining.
//
// readReports is called only if there is a choice, so a cluster with one group doesn't depend on it.
func ChooseGroup(ctx context.Context, state *raftfsm.State, readReports func(context.Context) ([]Report, error), c *raftfsm.CreateNamespace, requested uint32) (uint32, error) {
	refuse := func(field, format string, args ...any) (uint32, error) {
		return 0, &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: field, Message: fmt.Sprintf(format, args...)}
	}
	if requested != 0 { // The state machine checks everything but the selector.
		if g := state.Group(requested); g != nil && !raftfsm.GroupHasLabels(g, c.GroupSelector) {
			return refuse("group_selector", "group %d lacks the labels that group_selector requires: see atoll group list", requested)
		}
		return state.GroupIDForCommand(requested), nil
	}
	var candidates []*atollpb.Group
	matching := 0
	for g := range state.Groups() {
		if !raftfsm.GroupHasLabels(g, c.GroupSelector) {
			continue
		}
		// The first group takes namespaces even before its first node has joined.
		if matching++; !g.Draining && (g.Primary != "" || g.Id == placement.FirstGroup) {
			candidates = append(candidates, g)
		}
	}
	switch {
	case matching == 0:
		return refuse("group_selector", "no group has the labels that group_selector requires: see atoll group list")
	case len(candidates) == 0:
		return refuse("group", "no group accepts new namespaces: each of the %d eligible groups is draining or has no nodes (see atoll group list)", matching)
	case len(candidates) == 1:
		return state.GroupIDForCommand(candidates[0].Id), nil
	}
	reports, err := readReports(ctx)
	if err != nil {
		return 0, err
	}
	return roomiest(candidates, reports, c.Name).Id, nil
}

// roomiest returns the group for a new namespace. An empty namespace takes no room, so a burst of them would all go to
// the group with the most. The name's hash therefore picks among the groups with at least four fifths of that room.
// Groups that don't serve writes at present are chosen only if there is no other.
func roomiest(groups []*atollpb.Group, reports []Report, name string) *atollpb.Group {
	rooms := map[*atollpb.Group]Room{}
	for _, g := range groups {
		rooms[g] = RoomOf(g, reports)
	}
	prefer := func(ok func(*atollpb.Group) bool) {
		if slices.ContainsFunc(groups, ok) {
			groups = slices.DeleteFunc(slices.Clone(groups), func(g *atollpb.Group) bool { return !ok(g) })
		}
	}
	prefer(func(g *atollpb.Group) bool { return g.Primary != "" })
	prefer(func(g *atollpb.Group) bool { return rooms[g].Serving && !rooms[g].Full })
	var most uint64
	for _, g := range groups {
		most = max(most, rooms[g].FreeBytes)
	}
	prefer(func(g *atollpb.Group) bool { return rooms[g].FreeBytes >= most-most/5 })
	return groups[crc32.ChecksumIEEE([]byte(name))%uint32(len(groups))]
}
