package control

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Room is a group's disk space. Every member stores all of the group's data, so the smallest disk counts.
// Standbys are left out, because a full standby must not keep namespaces from being placed.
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
		if !found || !reports[i].Live || isStandbyReplica(g, id) {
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

// GroupChoice describes new shards of one namespace that need groups.
type GroupChoice struct {
	Name      string // of the namespace
	Selector  []raftfsm.SetLabel
	Requested uint32 // The group for all of them, or 0.
	Count     int
	Placed    map[uint32]int // The number of the namespace's other shards in each group; may be nil.
}

// ChooseGroup returns the value of c.Group for a new namespace with one shard. See ChooseGroups.
func ChooseGroup(ctx context.Context, state *raftfsm.State, readReports func(context.Context) ([]Report, error), c *raftfsm.CreateNamespace, requested uint32) (uint32, error) {
	groups, err := ChooseGroups(ctx, state, readReports, GroupChoice{Name: c.Name, Selector: c.GroupSelector, Requested: requested, Count: 1})
	return cmp.Or(groups...), err
}

// ChooseGroups returns a group for each new shard. Unless a group is requested, it spreads them by room over the groups
// that have the selector's labels, have a primary, and are not draining.
//
// readReports is called only if there is a choice, so a cluster with one group doesn't depend on it.
func ChooseGroups(ctx context.Context, state *raftfsm.State, readReports func(context.Context) ([]Report, error), c GroupChoice) ([]uint32, error) {
	refuse := func(field, format string, args ...any) ([]uint32, error) {
		return nil, &raftfsm.Error{Code: raftfsm.CodePrecondition, Field: field, Message: fmt.Sprintf(format, args...)}
	}
	if requested := c.Requested; requested != 0 { // The state machine checks everything but the selector.
		if g := state.Group(requested); g != nil && !raftfsm.GroupHasLabels(g, c.Selector) {
			return refuse("group_selector", "group %d lacks the labels that group_selector requires: see atoll group list", requested)
		}
		return slices.Repeat([]uint32{state.GroupIDForCommand(requested)}, c.Count), nil
	}
	var candidates []*atollpb.Group
	matching := 0
	for g := range state.Groups() {
		if !raftfsm.GroupHasLabels(g, c.Selector) {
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
		return refuse("group", "no group accepts new namespaces: each of the %d eligible groups is being evacuated or has no nodes (see atoll group list)", matching)
	case len(candidates) == 1:
		return slices.Repeat([]uint32{state.GroupIDForCommand(candidates[0].Id)}, c.Count), nil
	}
	reports, err := readReports(ctx)
	if err != nil {
		return nil, err
	}
	return spreadByRoom(candidates, reports, c), nil
}

// spreadByRoom gives each shard in turn to a group that has the most room for each of its shards of the namespace. An
// empty shard takes no room, so a burst of new namespaces would all go to the same group. Four fifths of the most room
// therefore count as the same. Among such groups, the name's hash picks one of those with the fewest shards.
// Groups that don't serve writes at present are chosen only if there is no other.
func spreadByRoom(groups []*atollpb.Group, reports []Report, c GroupChoice) []uint32 {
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
	eligible, placed, chosen := groups, map[uint32]int{}, make([]uint32, c.Count)
	maps.Copy(placed, c.Placed)
	room := func(g *atollpb.Group) uint64 { return rooms[g].FreeBytes / uint64(placed[g.Id]+1) }
	for i := range chosen {
		groups = eligible
		most := room(slices.MaxFunc(groups, func(a, b *atollpb.Group) int { return cmp.Compare(room(a), room(b)) }))
		prefer(func(g *atollpb.Group) bool { return room(g) >= most-most/5 })
		fewest := placed[slices.MinFunc(groups, func(a, b *atollpb.Group) int { return placed[a.Id] - placed[b.Id] }).Id]
		prefer(func(g *atollpb.Group) bool { return placed[g.Id] == fewest })
		chosen[i] = groups[crc32.ChecksumIEEE([]byte(c.Name))%uint32(len(groups))].Id
		placed[chosen[i]]++
	}
	return chosen
}
