package control

import (
	"context"
	"maps"
	"math"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// ShardLoads returns the last hour's work of the active shards of some namespaces. It omits the namespaces without
// past usage, and returns nothing if the leader runs an earlier release.
func (c *Controller) ShardLoads(ctx context.Context, namespaceIDs []uint64) ([]*atollpb.ShardLoad, error) {
	response, err := c.requestReportsFromLeader(ctx, &atollpb.ReportsRequest{LoadsOf: namespaceIDs})
	return response.GetLoads(), err
}

func (c *Controller) localShardLoads(namespaceIDs []uint64) (loads []*atollpb.ShardLoad) {
	state := c.node.State()
	for _, id := range namespaceIDs {
		var total atollpb.ShardLoad
		for _, point := range c.localPastUsage(id) {
			total.Commands += point.Activity.GetCommands()
			total.ExecutionNs += point.Activity.GetExecutionNs()
			total.CoveredMs += uint64(point.CoveredMs)
		}
		n := state.Namespace(id)
		if n == nil || total.CoveredMs == 0 {
			continue
		}
		c.mu.Lock()
		loads = append(loads, c.shardRates.divide(&total, placement.ActiveShards(n), time.Now())...)
		c.mu.Unlock()
	}
	return loads
}

// shardRates holds moving averages of the load of the shards of sharded namespaces. The past usage covers only whole namespaces,
// and these averages say how their work is divided. The zero value is ready for use.
type shardRates struct {
	byShard map[placement.ShardID]shardWork
	sweptAt time.Time
}

// shardWork holds exponentially decayed sums.
type shardWork struct {
	commands, executionNs float64
	since, at             time.Time // The start of the first report, and the time of the sums.
}

// decay returns the weight of work of a given age. The mean age is then the same as in the past usage.
func decay(age time.Duration) float64 { return math.Exp(-2 * age.Seconds() / pastusage.Span.Seconds()) }

// add records the rates that one node has measured over the given time, which must be positive.
func (s *shardRates) add(uses []*atollpb.ShardUse, covered time.Duration, now time.Time) {
	if s.byShard == nil {
		s.byShard = map[placement.ShardID]shardWork{}
	}
	if now.Sub(s.sweptAt) > pastusage.Span {
		maps.DeleteFunc(s.byShard, func(_ placement.ShardID, work shardWork) bool { return now.Sub(work.at) > pastusage.Span })
		s.sweptAt = now
	}
	for _, use := range uses {
		work, found := s.byShard[placement.ShardID(use.ShardId)]
		if !found {
			work.since = now.Add(-covered)
		}
		kept := decay(now.Sub(work.at))
		work.commands = kept*work.commands + float64(use.CommandsPerSecond)*covered.Seconds()
		work.executionNs = kept*work.executionNs + float64(use.ExecutionNsPerSecond)*covered.Seconds()
		work.at = now
		s.byShard[placement.ShardID(use.ShardId)] = work
	}
}

// weights returns numbers that are proportional to a shard's mean rates, however recently a split has made the shard.
func (s *shardRates) weights(id placement.ShardID, now time.Time) (commands, executionNs float64) {
	work, found := s.byShard[id]
	if !found {
		return 0, 0
	}
	scale := decay(now.Sub(work.at)) / (1 - decay(now.Sub(work.since)))
	return scale * work.commands, scale * work.executionNs
}

// divide divides a namespace's work among its shards by their rates or, if they have none, by their slots.
func (s *shardRates) divide(total *atollpb.ShardLoad, shards []placement.Shard, now time.Time) (loads []*atollpb.ShardLoad) {
	var allCommands, allExecution float64
	for _, shard := range shards {
		commands, execution := s.weights(shard.ID, now)
		allCommands += commands
		allExecution += execution
	}
	for _, shard := range shards {
		part := func(amount uint64, weight, allWeights float64) uint64 {
			if allWeights == 0 {
				weight, allWeights = float64(shard.Slots.Len()), hashslot.Count
			}
			return uint64(math.Round(float64(amount) * weight / allWeights))
		}
		commands, execution := s.weights(shard.ID, now)
		loads = append(loads, &atollpb.ShardLoad{
			ShardId: uint64(shard.ID), CoveredMs: total.CoveredMs,
			Commands: part(total.Commands, commands, allCommands), ExecutionNs: part(total.ExecutionNs, execution, allExecution),
		})
	}
	return loads
}
