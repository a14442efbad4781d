package speed

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// testSpeedShards compares a primary's processor time for the commands of cluster clients in a sharded and an unsharded namespace.
// One node has all shards, so that pipelines alternate between them. That is the worst case: with one shard in each group, a
// primary's batches are those of an unsharded namespace.
//
//	go test ./integration/speed -run 'TestSpeed$/^shards$' -speed -speed.run 1s -v
func testSpeedShards(t *testing.T) {
	for _, shards := range []uint32{2, 4, 16} {
		t.Run(fmt.Sprint(shards), func(t *testing.T) {
			sharded, whole := cluster.StartServer(t), cluster.StartServer(t)
			compareCommands(t, sharded, whole,
				sharded.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", ClusterMode: true, Shards: shards}),
				whole.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", ClusterMode: true}),
				fmt.Sprintf("%d shards, 1 shard", shards), "cpu_us at most 1.1")
		})
	}
}
