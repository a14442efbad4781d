// Package pressure orders namespaces by how much attention they need, or by the load that they cause.
package pressure

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/RaduBerinde/btreemap"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// LimitedWindow is how long a namespace comes first after a hard limit has refused or delayed one of its commands.
	LimitedWindow = 5 * time.Minute
	// A namespace above a soft limit is ranked as if it used at least overSoftPercent of a hard limit.
	overSoftPercent = 80
	// From fullPercent of a hard limit on, a namespace is a candidate for the diagnosis. The diagnosis reports
	// a namespace at 99% of a limit. This value is one lower to allow for rounding.
	fullPercent = 98
)

// Use is what one node has reported about a namespace.
type Use struct {
	*atollpb.NamespaceUse
	Live      bool
	PrimaryOf uint32 // The node's group if it is the primary, and else 0.
	ClockMs   int64  // The present time on the node's clock, in Unix milliseconds.
}

// Score is the pressure on a namespace. Set Namespace, and then call Add with each node's report.
type Score struct {
	Namespace *atollpb.Namespace
	// The criteria of the order, the most important first.
	limited  uint64        // 1 if a command was refused or delayed within LimitedWindow.
	percent  uint64        // The highest use of any hard limit, or the execution time as a share of the elapsed time.
	load     adminapi.Load // On all nodes. The order uses its execution time.
	commands uint64        // Per second, on all nodes.
	bytes    uint64        // The size on the primaries.

	keys uint64 // Of a sharded namespace, on the primaries.
	// Some node, which need not be live or the primary, has reported a recent refusal or a hard limit that is reached.
	recent, full bool
}

// Add includes one node's report about the namespace in the score.
func (s *Score) Add(u Use) {
	l := s.Namespace.GetLimits()
	recent := u.LimitedMs != 0 && u.ClockMs-u.LimitedMs < LimitedWindow.Milliseconds()
	size := max(percent(u.Keys, l.GetKeys()), percent(u.Bytes, l.GetBytes()))
	if s.Namespace.Eviction.Evicts() { // A cache is meant to be full.
		size = 0
	}
	connections := percent(uint64(u.Connections), l.GetConnections())
	s.recent, s.full = s.recent || recent, s.full || max(size, connections) >= fullPercent
	if !u.Live {
		return
	}
	if recent {
		s.limited = 1
	}
	if placement.Sharded(s.Namespace) {
		s.addShards(u)
	} else if u.PrimaryOf == placement.Owner(s.Namespace.Placement) {
		s.percent, s.bytes = max(s.percent, size), u.Bytes
	}
	if len(u.OverSoft) > 0 {
		s.percent = max(s.percent, overSoftPercent)
	}
	s.percent = max(s.percent, connections, percent(u.CommandsPerSecond, l.GetCommandsPerSecond()),
		percent(u.InBytesPerSecond, l.GetInBytesPerSecond()), percent(u.OutBytesPerSecond, l.GetOutBytesPerSecond()))
	executionMs := u.ExecutionNsPerSecond / 1e6
	s.percent = max(s.percent, percent(executionMs, l.GetExecutionMsPerSecond()), executionMs/10)
	s.commands += u.CommandsPerSecond
	s.load = AddLoad(s.load, u.NamespaceUse)
}

// addShards includes the shards that a node serves. The fullest one counts, because it is the first to refuse writes.
func (s *Score) addShards(u Use) {
	for _, part := range u.Shards {
		shard, ok := placement.FindShard(s.Namespace, placement.ShardID(part.ShardId))
		if !ok || !shard.IsActive() || shard.Owner() != u.PrimaryOf {
			continue
		}
		s.keys, s.bytes = s.keys+part.Keys, s.bytes+part.Bytes
		if !s.Namespace.Eviction.Evicts() {
			for _, used := range PercentOfShares(s.Namespace.Limits, shard.Slots, part) {
				s.percent = max(s.percent, used)
			}
		}
	}
	if OverSoft(s.Namespace, s.keys, s.bytes) != nil {
		s.percent = max(s.percent, overSoftPercent)
	}
}

// PercentOfShares returns how much a shard uses of its shares of the hard limits on keys and bytes, by the limit's name.
func PercentOfShares(l *atollpb.Limits, slots hashslot.Range, use *atollpb.ShardUse) map[string]uint64 {
	out := map[string]uint64{}
	if hard := l.GetKeys().GetHard(); hard != 0 {
		out["keys"] = percent(use.Keys, &atollpb.Limit{Hard: slots.Share(hard)})
	}
	if hard := l.GetBytes().GetHard(); hard != 0 {
		out["bytes"] = percent(use.Bytes, &atollpb.Limit{Hard: slots.Share(hard)})
	}
	return out
}

// OverSoft returns the names of the soft limits that a size exceeds. No data node knows that of a sharded namespace.
func OverSoft(n *atollpb.Namespace, keys, bytes uint64) (names []string) {
	// A cache grows to its hard limits and stays there, so a soft limit below one of them would warn forever.
	exceeds := func(use uint64, l *atollpb.Limit) bool {
		return l.GetSoft() != 0 && use > l.Soft && (l.Hard == 0 || !n.Eviction.Evicts())
	}
	if exceeds(keys, n.Limits.GetKeys()) {
		names = append(names, "keys")
	}
	if exceeds(bytes, n.Limits.GetBytes()) {
		names = append(names, "bytes")
	}
	return names
}

// ExhaustedMs returns when a limit other than a rate last refused a command, in Unix milliseconds of the node's clock, or 0. An earlier
// release doesn't report the kind of limit, so all of its refusals count.
func ExhaustedMs(use *atollpb.NamespaceUse) int64 {
	if use.ThrottledMs == 0 {
		return use.LimitedMs
	}
	return use.ExhaustedMs
}

func percent(use uint64, l *atollpb.Limit) uint64 {
	if l.GetHard() == 0 {
		return 0
	}
	return uint64(100 * float64(use) / float64(l.Hard))
}

func (s *Score) isZero() bool {
	return s.limited|s.percent|s.commands|s.bytes == 0 && s.load == adminapi.Load{}
}

// compare puts the higher score first, and equal scores in name order.
func compare(a, b *Score) int {
	if c := cmp.Or(cmp.Compare(b.limited, a.limited), cmp.Compare(b.percent, a.percent),
		cmp.Compare(b.load.ExecutionMsPerSecond, a.load.ExecutionMsPerSecond), cmp.Compare(b.commands, a.commands), cmp.Compare(b.bytes, a.bytes)); c != 0 {
		return c
	}
	// While a Ranking is updated, two namespaces can have one name: a deleted one and its successor.
	return cmp.Or(strings.Compare(a.Namespace.Name, b.Namespace.Name), cmp.Compare(a.Namespace.Id, b.Namespace.Id))
}

// Ranking keeps namespaces in the order of their scores. It omits those without any pressure. It is not safe for
// concurrent use.
type Ranking struct {
	byID         map[uint64]*Score
	loaded       map[uint64]*Score // The scores that have any load.
	order        *btreemap.BTreeMap[*Score, struct{}]
	recent, full map[uint64]bool
}

// NewRanking returns an empty Ranking.
func NewRanking() *Ranking {
	return &Ranking{
		byID: map[uint64]*Score{}, loaded: map[uint64]*Score{}, order: btreemap.New[*Score, struct{}](32, compare),
		recent: map[uint64]bool{}, full: map[uint64]bool{},
	}
}

// Remove forgets a namespace.
func (r *Ranking) Remove(id uint64) {
	if old := r.byID[id]; old != nil {
		r.order.Delete(old)
		delete(r.byID, id)
	}
	delete(r.loaded, id)
	delete(r.recent, id)
	delete(r.full, id)
}

// Set replaces a namespace's score. The caller must not change s afterwards.
func (r *Ranking) Set(s *Score) {
	id := s.Namespace.Id
	r.Remove(id)
	if !s.isZero() {
		r.byID[id] = s
		r.order.ReplaceOrInsert(s, struct{}{})
	}
	if s.load != (adminapi.Load{}) {
		r.loaded[id] = s
	}
	if s.recent {
		r.recent[id] = true
	}
	if s.full {
		r.full[id] = true
	}
}

// WithExpiringScores returns the namespaces whose score changes when LimitedWindow has passed, even without a report.
func (r *Ranking) WithExpiringScores() []uint64 { return slices.Collect(maps.Keys(r.recent)) }

// AtLimit returns every namespace that may be at a hard limit, or had a command refused recently. It may repeat ids.
func (r *Ranking) AtLimit() []uint64 {
	return slices.AppendSeq(r.WithExpiringScores(), maps.Keys(r.full))
}

// Top returns the ids of the first limit namespaces that match. It reports false if it has given up after reading
// budget namespaces.
func (r *Ranking) Top(limit, budget int, matches func(*atollpb.Namespace) bool) (ids []uint64, ok bool) {
	for s := range r.order.Ascend(btreemap.Min[*Score](), btreemap.Max[*Score]()) {
		if len(ids) == limit {
			break
		}
		if budget--; budget < 0 {
			return nil, false
		}
		if matches(s.Namespace) {
			ids = append(ids, s.Namespace.Id)
		}
	}
	return ids, true
}

// TopAmong returns the first limit of the given namespaces.
func (r *Ranking) TopAmong(limit int, ids []uint64) []uint64 {
	var scores []*Score
	for _, id := range ids {
		if s := r.byID[id]; s != nil {
			scores = append(scores, s)
		}
	}
	slices.SortFunc(scores, compare)
	return firstIDs(scores, limit)
}

func firstIDs(scores []*Score, limit int) (ids []uint64) {
	for _, s := range scores[:min(limit, len(scores))] {
		ids = append(ids, s.Namespace.Id)
	}
	return ids
}
