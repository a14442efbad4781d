package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/subject"
	"github.com/atolldb/atoll/metadata/internal/diagnosis/trouble"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// A shard stands out at skewFactor times the mean of the others. A reshard may leave shards with twice the slots of others.
	skewFactor = 3
	// A shard that is smaller or less busy than this is no problem for any group.
	skewBytesMin     = 64 << 20
	skewExecutionMin = 200 * time.Millisecond // per second
)

// checkShards must run after checkGroup.
func (f *finder) checkShards() {
	down := map[subject.Ref]bool{}
	for _, p := range f.found {
		if p.kind == trouble.NoPrimary {
			down[p.about] = true
		}
	}
	refusals := f.recentShardRefusals()
	for n := range f.State.ShardedNamespaces() {
		f.reportShardRefusals(n, refusals[n.Id])
		shards := raftfsm.ActiveShards(n)
		for _, group := range raftfsm.OwnerGroupIDs(n) {
			if down[subject.Group(group)] {
				f.reportShardsDown(shards, group)
			}
		}
		if uses, total := control.LiveShardUses(f.State, f.Reports, n); total != nil && !placement.Resharding(n) {
			f.checkSkew(shards, uses)
		}
	}
}

func (f *finder) reportShardsDown(shards []raftfsm.Shard, group uint32) {
	down := slices.DeleteFunc(slices.Clone(shards), func(s raftfsm.Shard) bool { return s.Owner() != group })
	which := fmt.Sprintf("shard %d with the slots %v", down[0].ID, down[0].Slots)
	if len(down) > 1 {
		which += fmt.Sprintf(", and %d more", len(down)-1)
	}
	f.addProblem(trouble.ShardDown, subject.Namespace(down[0].Tenant.Name), fmt.Sprintf("has %d of its %d shards in group %d, which has no primary: %s", len(down), len(shards), group, which),
		fmt.Sprintf("fix the problem no_primary of group %d", group))
}

func (f *finder) checkSkew(shards []raftfsm.Shard, uses []*atollpb.ShardUse) {
	advice := func(s raftfsm.Shard, keys string) string {
		return fmt.Sprintf("look for %s, or many keys with one hash tag; if group %d is short of capacity, run atoll ns move %s --to GROUP", keys, s.Owner(), shardArguments(s))
	}
	if i, mean := outlier(uses, (*atollpb.ShardUse).GetBytes, skewBytesMin); i >= 0 {
		f.addProblem(trouble.ShardLarge, shardSubject(shards[i]), fmt.Sprintf("holds %s in the slots %v, and the other shards %s on average",
			units.FormatSize(int64(uses[i].Bytes)), shards[i].Slots, units.FormatSize(int64(mean))), advice(shards[i], "a large key"))
	}
	if i, mean := outlier(uses, (*atollpb.ShardUse).GetExecutionNsPerSecond, uint64(skewExecutionMin)); i >= 0 && f.hasLastingLoad(shards[i]) {
		f.addProblem(trouble.ShardBusy, shardSubject(shards[i]), fmt.Sprintf("executes commands on the slots %v for %d ms per second, and the other shards for %d ms on average",
			shards[i].Slots, uses[i].ExecutionNsPerSecond/1e6, mean/1e6), advice(shards[i], "a hot key"))
	}
}

// hasLastingLoad reports whether a shard's namespace has kept its primary busy for some seconds. A shard's own figure covers
// one second, which a single slow command can fill.
func (f *finder) hasLastingLoad(s raftfsm.Shard) bool {
	return slices.ContainsFunc(f.reports[f.State.Group(s.Owner()).GetPrimary()].GetNamespaceUses(), func(u *atollpb.NamespaceUse) bool {
		return u.NamespaceId == s.Namespace && u.ExecutionNsPerSecond >= uint64(skewExecutionMin)
	})
}

// outlier returns the index of the shard with the highest figure and the mean of the others, or -1 if it doesn't stand out.
func outlier(uses []*atollpb.ShardUse, figure func(*atollpb.ShardUse) uint64, least uint64) (highest int, mean uint64) {
	var sum uint64
	for i, use := range uses {
		if sum += figure(use); figure(use) > figure(uses[highest]) {
			highest = i
		}
	}
	most := figure(uses[highest])
	if mean = (sum - most) / uint64(max(len(uses)-1, 1)); most < max(least, skewFactor*mean) {
		return -1, 0
	}
	return highest, mean
}

// checkShardLimits adds a problem for each shard that has used up its share of a hard limit, and reports whether there is any.
func (f *finder) checkShardLimits(n *atollpb.Namespace, uses []*atollpb.ShardUse) bool {
	before, shards := len(f.found), raftfsm.ActiveShards(n)
	for i, use := range uses {
		if use == nil {
			continue
		}
		s := shards[i]
		r := f.reports[f.State.Group(s.Owner()).GetPrimary()]
		ago := r.Age + millis(r.GetTimeMs()-use.LimitedMs)
		keys, bytes := s.Slots.Share(n.Limits.Keys.GetHard()), s.Slots.Share(n.Limits.Bytes.GetHard())
		var summary string
		switch cache := n.Eviction.Evicts(); {
		case !cache && isFull(use.Keys, keys):
			summary = fmt.Sprintf("is at its share of the hard limit: %d of %d keys", use.Keys, keys)
		case !cache && isFull(use.Bytes, bytes):
			summary = fmt.Sprintf("is at its share of the hard limit: %d of %d bytes", use.Bytes, bytes)
		case use.LimitedMs != 0 && ago < refusalWindow && f.Now.Add(-ago).UnixMilli() > n.ModifiedMs:
			summary = "refused a write at its share of a hard limit " + rounded(ago) + " ago"
		default:
			continue
		}
		f.addProblem(trouble.ShardAtLimit, shardSubject(s), summary,
			fmt.Sprintf("compare the shards with atoll ns show %s; spread the keys over more hash tags, or raise the limit with atoll ns update %[1]s --limit", n.Name))
	}
	return len(f.found) > before
}
