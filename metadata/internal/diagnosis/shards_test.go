package diagnosis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestFindProblemsOfShards(t *testing.T) {
	type use = *atollpb.ShardUse
	for _, tt := range []struct {
		name  string
		fault func(c twoGroups, a, b use)
		want  string // Codes and subjects. B stands for the id of the second shard.
	}{
		{"twice the size", func(_ twoGroups, a, b use) { a.Bytes, b.Bytes = 1<<30, 2<<30 }, ""},
		{"uneven but small", func(_ twoGroups, _, b use) { b.Bytes, b.ExecutionNsPerSecond = 1<<20, 1e7 }, ""},
		{"large", func(_ twoGroups, a, b use) { a.Bytes, b.Bytes = 1<<30, 3<<30 }, "shard_large namespace wide shard B"},
		{"beside an unreported shard", func(_ twoGroups, a, b use) { a.ShardId, b.Bytes = 0, 3<<30 }, ""},
		{"one slow command", func(_ twoGroups, _, b use) { b.ExecutionNsPerSecond = 5e8 }, ""},
		{"busy", func(c twoGroups, _, b use) {
			b.ExecutionNsPerSecond, c.p2.NamespaceUses[0].ExecutionNsPerSecond = 5e8, 5e8
		}, "shard_busy namespace wide shard B"},
		{"one is full", func(_ twoGroups, _, b use) { b.Keys = 500 }, "shard_at_limit namespace wide shard B"},
		{"one has refused", func(c twoGroups, _, b use) { b.LimitedMs = c.Now.UnixMilli() }, "shard_at_limit namespace wide shard B"},
		{"a refused request", func(c twoGroups, _, _ use) {
			c.p2.NamespaceUses[0].ShardRefusals = []*atollpb.ShardRefusal{{Command: "BRPOP", LastMs: c.p2.TimeMs - 9*60_000}}
		}, "shard_refusals namespace wide"},
		{"a request that was refused long ago", func(c twoGroups, _, _ use) {
			c.p2.NamespaceUses[0].ShardRefusals = []*atollpb.ShardRefusal{{Command: "BRPOP", LastMs: c.p2.TimeMs - 11*60_000}}
		}, ""},
		{"all are full", func(_ twoGroups, a, b use) { a.Keys, b.Keys = 500, 500 }, "namespace_at_limit namespace wide"},
		{"a group is down", func(c twoGroups, _, _ use) { c.p2.Live = false }, "no_primary group 2 shard_down namespace wide node_down node p2"},
		{"a stray copy", func(c twoGroups, _, b use) {
			c.acme = b.ShardId
			c.stray(c.n1, placement.Dropped, 3, 0)
		}, "stray_copy namespace wide shard B"},
		{"an abandoned import", func(c twoGroups, _, _ use) {
			c.p2.ImportingNamespaces, c.p2.Health.ImportIdleMs = []uint64{c.index}, map[uint64]int64{c.index: 10_000}
		}, "import_stalled namespace wide"},
	} {
		c := newTwoGroups(t)
		c.apply(&raftfsm.ReserveShardID{})
		c.apply(&raftfsm.ReserveShardID{})
		a, b := &atollpb.ShardUse{ShardId: c.index - 1}, &atollpb.ShardUse{ShardId: c.index}
		c.apply(&raftfsm.CreateNamespace{
			Name: "wide", Durability: atollpb.Durability_DURABILITY_ASYNC, Limits: []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Hard: 1000}},
			Shards: []raftfsm.NewShard{{ID: placement.ShardID(a.ShardId), Group: 1}, {ID: placement.ShardID(b.ShardId), Group: 2}},
		})
		c.n1.NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: c.index, Shards: []use{a}}}
		c.p2.NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: c.index, Shards: []use{b}}}
		tt.fault(c, a, b)
		var got []string
		for _, p := range Find(c.Input) {
			got = append(got, p.Code, p.Subject)
		}
		if want := strings.ReplaceAll(tt.want, "B", fmt.Sprint(b.ShardId)); strings.Join(got, " ") != want {
			t.Errorf("%s: found %v, want %s", tt.name, got, want)
		}
	}
}
