package sharding

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// In these tests, the key b is in the first of two shards, and the keys a and d are in the second.

func TestLabelQueriesOfClusterClients(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		meta, one, two := groups[0].Meta, groups[0].Nodes[0], groups[1].Nodes[0]
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, ClusterMode: true})
		first := cluster.OpenSession(t, one, token)
		first.Expect("TS.ADD a 1 1 LABELS k v", "1", "TS.ADD b 1 9 LABELS k v only b", "1", "TS.ADD d 1 2 LABELS k v", "1")
		meta.Reshard("acme", 2, 1)
		moveFirstShard(t, meta, "acme", 2)
		for _, node := range []*cluster.Process{one, groups[0].Nodes[1], two} {
			s := cluster.OpenSession(t, node, token)
			s.Await("CLUSTER NODES", "connected 0-8191")
			if node == groups[0].Nodes[1] {
				s.Await("TS.QUERYINDEX k=v", "-MOVED 8192 "+one.RESPAddr)
				s.Expect("READONLY", "OK")
			}
			s.Await("TS.QUERYINDEX k=v", "a b d")
			s.Expect("TS.MGET FILTER k=v", "a 1 1 b 1 9 d 1 2", "TS.QUERYLABELS LABELS", "k only",
				"TS.MRANGE - + WITHLABELS FILTER k=v GROUPBY k REDUCE avg", "__source__ a,b,d 1 4", "TS.MADD a 2 2 b 2 2", "-CROSSSLOT",
				"MULTI", "OK", "TS.QUERYINDEX k=v", "because it covers all shards", "DISCARD", "OK")
		}
		two.Kill()
		first.Expect("TS.QUERYINDEX k=v", "-TRYAGAIN")
	})
}

func TestSeriesReadFollowsItsShard(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		meta, token := groups[0].Meta, groups[0].CreateNamespace("acme")
		writer, onReplica := cluster.OpenSession(t, groups[0].Nodes[0], token), cluster.OpenSession(t, groups[0].Nodes[1], token)
		writer.Expect("TS.ADD a 1 11", "1", "TS.ADD b 1 11", "1", "TS.READ a + BLOCK 300 2", "1 11")
		onReplica.Expect("TS.READ a + BLOCK 1 2", "1 11")

		// If $ were resolved again, the readers would miss the second sample.
		onPrimary := cluster.OpenSession(t, groups[0].Nodes[0], token)
		onPrimary.SendInline("TS.READ a $ BLOCK 0 2\r\n")
		onReplica.SendInline("TS.READ b $ BLOCK 0 2\r\n")
		writer.Await("INFO clients", "total_blocking_keys:2")
		writer.Expect("TS.MADD a 2 22 b 2 22", "2 2")
		meta.Reshard("acme", 2, 1)
		moveFirstShard(t, meta, "acme", 2)
		writer.Expect("TS.MADD a 3 33 b 3 33 a 4", "wrong number of arguments for 'ts.madd'", "TS.MADD a 3 33 b 3 33", "3 3")
		for _, s := range []cluster.Session{onPrimary, onReplica} {
			if got := s.ReadWithin(); got != "2 22 3 33" {
				t.Errorf("a blocked client got %q", got)
			}
			s.Expect("TS.READ a + BLOCK 300 2", "3 33", "TS.READ b + BLOCK 1 2", "3 33")
		}
	})
}
