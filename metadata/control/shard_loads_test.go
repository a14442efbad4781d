package control

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Neither the last second nor the age of a shard decides its part.
func TestWorkIsDividedByMeanRates(t *testing.T) {
	var rates shardRates
	now := time.Now()
	report := func(seconds int, uses ...*atollpb.ShardUse) {
		for range seconds {
			now = now.Add(time.Second)
			rates.add(uses, time.Second, now)
		}
	}
	old := &atollpb.ShardUse{ShardId: 1, CommandsPerSecond: 100, ExecutionNsPerSecond: 9}
	report(3000, old)
	report(600, old, &atollpb.ShardUse{ShardId: 2, CommandsPerSecond: 300, ExecutionNsPerSecond: 1})
	report(1, old)
	loads := rates.divide(&atollpb.ShardLoad{Commands: 100, ExecutionNs: 100}, []placement.Shard{{ID: 1}, {ID: 2}}, now)
	if loads[0].Commands != 25 || loads[1].Commands != 75 || loads[0].ExecutionNs != 90 {
		t.Errorf("the loads are %v", loads)
	}
	report(7300, old)
	if len(rates.byShard) != 1 {
		t.Errorf("a shard that is no longer reported stays: %v", rates.byShard)
	}
}
