// Package balance plans which shards move to which groups, to drain a group or to even out the cluster. Its
// functions are pure, and the same input gives the same plan.
//
// Each group has a fair share of three resources. Its share of the cluster's bytes is proportional to the size of its
// disks, and all groups have the same share of the commands and of the execution time. A group's utilization is the
// largest of the ratios of use to share, so 1 is even.
//
// Finding the best assignment is bin packing, and moves are expensive, so the planner is greedy. It takes the group with
// the highest utilization, and picks the one move that most lowers the higher utilization of source and target. A
// shard moves at most once in a plan, and a move must bring a clear gain, so repeated plans don't move a shard
// back and forth. No move of a balance gathers the shards of a namespace.
package balance

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// tolerance is the utilization up to which a group counts as balanced.
	tolerance = 1.1
	// gainMin is the least fraction by which a move must lower the utilization of its source, for each share of bytes or
	// load that it moves. It rules out moves that only swap the roles of two groups.
	gainMin = 0.1
	// Fair shares are at least this large, so that a nearly empty or idle cluster counts as balanced.
	fairBytesMin       = 1 << 20
	fairLoadMin        = 100
	fairExecutionNsMin = 50e6
	// roomFactor is how many times its size a shard needs in free space. For a while, the target has the rows both
	// in its log and in its tables.
	roomFactor = 2
	// targetsTried is the number of least used groups that are tried for a shard, among those that can take it. It
	// keeps a plan for 100 groups and 100,000 shards quick.
	targetsTried = 4
)

// Group is a group that takes part in a plan.
type Group struct {
	ID            uint32
	FreeBytes     uint64
	CapacityBytes uint64 // 0 if unknown. All groups then have equal shares.
	// Accepts reports whether shards of the source group may move to this group.
	Accepts func(source uint32) bool
}

// Shard is a shard with its usage. Most namespaces consist of one shard.
type Shard struct {
	ID          uint64
	Group       uint32 // The owner, or the target if the shard is moving already.
	Bytes       uint64
	Load        uint64 // Commands per second.
	ExecutionNs uint64 // Per second.
	Namespace   uint64
	Siblings    int  // The number of the namespace's other shards.
	Arriving    bool // It is moving already, so its group's FreeBytes may not reflect it yet.
	Pinned      bool // It counts towards its group's usage, but can't be moved.
	// Allows reports whether the shard may move to a group. Nil allows all.
	Allows func(group uint32) bool
}

func (n Shard) allows(g *group) bool { return n.Allows == nil || n.Allows(g.ID) }

// Move is a planned move. To is 0 if the shard has to stay, and Reason then says why.
type Move struct {
	Shard
	To     uint32
	Reason string
}

// usage is an amount of each resource.
type usage struct{ bytes, load, execution float64 }

// with returns the usage after a shard is added (sign 1) or removed (sign -1).
func (u usage) with(n Shard, sign float64) usage {
	return usage{u.bytes + sign*float64(n.Bytes), u.load + sign*float64(n.Load), u.execution + sign*float64(n.ExecutionNs)}
}

func (u usage) dividedBy(fair usage) usage {
	return usage{u.bytes / fair.bytes, u.load / fair.load, u.execution / fair.execution}
}

func (u usage) largest() float64 { return max(u.bytes, u.load, u.execution) }

// group is a Group with its usage after the moves that have been planned so far.
type group struct {
	Group
	used, fair usage
	diskShare  float64 // Its fraction of all groups' capacity.
	shards     spread
	movable    []Shard
}

// projectedUtilization returns the group's utilization if n were added (sign 1) or removed (sign -1).
func (g *group) projectedUtilization(n Shard, sign float64) float64 {
	return g.used.with(n, sign).dividedBy(g.fair).largest()
}

func (g *group) currentUtilization() float64 { return g.projectedUtilization(Shard{}, 0) }

func (g *group) fits(n Shard) bool {
	return g.CapacityBytes == 0 || g.FreeBytes/roomFactor >= n.Bytes
}

// count adds a shard to the group's usage (sign 1), or removes it (sign -1).
func (g *group) count(n Shard, sign int) {
	g.used = g.used.with(n, float64(sign))
	g.shards.count(n, sign)
}

// receive adds a shard that moves to the group. The source's disk gains nothing, because it keeps its copy for a while.
func (g *group) receive(n Shard) {
	g.count(n, 1)
	g.FreeBytes -= min(g.FreeBytes, roomFactor*n.Bytes)
}

// model sums the usage of each group, and divides the total into fair shares. The shards of the group with the id
// drained count towards the total too. Those of any other group that is not listed are ignored.
func model(groups []Group, shards []Shard, drained uint32) []*group {
	var all []*group
	var total usage
	var capacity float64
	byID, sized := map[uint32]*group{}, true
	for _, g := range groups {
		byID[g.ID] = &group{Group: g, shards: spread{}}
		all = append(all, byID[g.ID])
		capacity += float64(g.CapacityBytes)
		sized = sized && g.CapacityBytes > 0
	}
	for _, n := range shards {
		g := byID[n.Group]
		if g != nil || n.Group == drained {
			total = total.with(n, 1)
		}
		if g == nil {
			continue
		}
		if n.Arriving {
			g.receive(n)
		} else {
			g.count(n, 1)
		}
		if !n.Pinned {
			g.movable = append(g.movable, n)
		}
	}
	for _, g := range all {
		equalShare := 1 / float64(len(all))
		g.diskShare = equalShare
		if sized {
			g.diskShare = float64(g.CapacityBytes) / capacity
		}
		g.fair = usage{
			bytes:     max(total.bytes*g.diskShare, fairBytesMin),
			load:      max(total.load*equalShare, fairLoadMin),
			execution: max(total.execution*equalShare, fairExecutionNsMin),
		}
	}
	return all
}

// Drain plans at most movesMax moves that empty the source group, largest shard first. targets must not include the
// source. The result has one element for each of the source's shards that is not pinned.
func Drain(source uint32, targets []Group, shards []Shard, movesMax int) []Move {
	all := slices.DeleteFunc(model(targets, shards, source), func(g *group) bool { return !g.Accepts(source) })
	leaving := slices.DeleteFunc(slices.Clone(shards), func(n Shard) bool { return n.Group != source || n.Pinned })
	slices.SortStableFunc(leaving, func(a, b Shard) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(b.Load, a.Load)) })
	var plan []Move
	received := map[uint32]int{} // Spreads shards that are empty and idle.
	for _, n := range leaving {
		compare := func(a, b *group) int {
			return cmp.Or(
				cmp.Compare(float64(a.shards[n.Namespace])/a.diskShare, float64(b.shards[n.Namespace])/b.diskShare),
				cmp.Compare(a.projectedUtilization(n, 1), b.projectedUtilization(n, 1)),
				cmp.Compare(received[a.ID], received[b.ID]),
			)
		}
		var best *group
		for _, g := range all {
			if !g.fits(n) || !n.allows(g) {
				continue
			}
			if best == nil || compare(g, best) < 0 {
				best = g
			}
		}
		switch {
		case len(all) == 0:
			plan = append(plan, Move{n, 0, "no other group can take it: each is being evacuated, not serving, lacks the selector's labels, or has too few in-sync members"})
		case !slices.ContainsFunc(all, n.allows):
			plan = append(plan, Move{n, 0, "no group that can take it has the labels of its group selector (see atoll ns update --group-selector)"})
		case best == nil:
			plan = append(plan, Move{n, 0, fmt.Sprintf("no group has the %d bytes free that it needs, which is twice its size", roomFactor*n.Bytes)})
		case movesMax == 0:
			plan = append(plan, Move{n, 0, "the plan has reached its maximum number of moves (--moves-max): evacuate the group again to move the remaining namespaces"})
		default:
			best.receive(n)
			received[best.ID]++
			movesMax--
			why := "is the least used one with room"
			if n.Siblings > 0 {
				why = "has room, and the fewest of the namespace's shards for its size"
			}
			plan = append(plan, Move{n, best.ID, fmt.Sprintf("group %d is being evacuated, and group %d %s", source, best.ID, why)})
		}
	}
	return plan
}

// Balance plans at most movesMax moves that even out the groups.
func Balance(groups []Group, shards []Shard, movesMax int) []Move {
	all := model(groups, shards, 0)
	sources := slices.Clone(all)
	var plan []Move
	for len(plan) < movesMax && len(sources) > 0 {
		source := slices.MaxFunc(sources, func(a, b *group) int { return cmp.Compare(a.currentUtilization(), b.currentUtilization()) })
		if source.currentUtilization() <= tolerance {
			break
		}
		i, target := bestMove(source, all)
		if target == nil { // For example, one shard is larger than a fair share.
			sources = slices.DeleteFunc(sources, func(g *group) bool { return g == source })
			continue
		}
		n := source.movable[i]
		plan = append(plan, Move{n, target.ID, reason(source, target)})
		source.movable = slices.Delete(source.movable, i, i+1)
		source.count(n, -1)
		target.receive(n)
	}
	return plan
}

// bestMove returns the index of the source's shard to move, and its target. The target is nil if no move helps.
func bestMove(source *group, all []*group) (index int, target *group) {
	targets := slices.DeleteFunc(slices.Clone(all), func(g *group) bool { return g == source || !g.Accepts(source.ID) })
	slices.SortStableFunc(targets, func(a, b *group) int { return cmp.Compare(a.currentUtilization(), b.currentUtilization()) })
	before := source.currentUtilization()
	best := before
	for i, n := range source.movable {
		left := source.projectedUtilization(n, -1)
		moved := usage{}.with(n, 1).dividedBy(source.fair).largest()
		tried := 0
		for _, g := range targets {
			if !g.fits(n) || !n.allows(g) || !keepsApart(n, source, g) {
				continue
			}
			if after := max(left, g.projectedUtilization(n, 1)); after < best && before-after >= gainMin*moved {
				index, target, best = i, g, after
			}
			if tried++; tried == targetsTried {
				break
			}
		}
	}
	return index, target
}

func reason(source, target *group) string {
	describe := func(what string, from, to float64) string {
		return fmt.Sprintf("group %d has %.0f%% of its share of %s, and group %d has %.0f%%", source.ID, 100*from, what, target.ID, 100*to)
	}
	from, to := source.used.dividedBy(source.fair), target.used.dividedBy(target.fair)
	switch from.largest() {
	case from.bytes:
		return describe("bytes", from.bytes, to.bytes)
	case from.load:
		return describe("commands", from.load, to.load)
	default:
		return describe("execution time", from.execution, to.execution)
	}
}
