package integration

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// An operator follows a sharded namespace through a full shard, moves, an outage and the removal of a group.
func TestOperateShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	const secret = "a-secret-of-the-tenant"
	metrics := porttest.Addr(t)
	first := cluster.StartGroup(t, 1, "--metrics-addr", metrics)
	meta := first.Meta
	awaitKeysMetric := func(value string) {
		meta.RetryUntil("exporting "+value+" keys", func(ctx context.Context) error {
			text, err := cluster.HTTPGet(ctx, "http://"+metrics+"/metrics")
			if err == nil && !strings.Contains(text, `atoll_control_sharded_keys{namespace="acme"} `+value+"\n") {
				err = errors.New("the metric is missing or has another value")
			}
			return err
		})
	}
	second := meta.AddGroup(t, 1, nil)
	meta.MustCLI("ns", "create", "acme", "--shards", "4", "--group", "2", "--cluster-mode", "--limit", "keys=40:10", "--secret", secret, "--wait", "30s")
	shard := untilOutput(meta, `shard (\d+) +slots 0-4095, group 2, keys 0`, "ns", "show", "acme")[1]

	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{second.Nodes[0].RESPAddr}, Password: secret, ReadTimeout: time.Minute})
	defer client.Close()
	cluster.Must(t, client.Set(t.Context(), "a", "v", 0).Err()) // in slot 15495
	for i := range 10 {
		cluster.Must(t, client.Set(t.Context(), fmt.Sprint("{b}", i), "v", 0).Err()) // in slot 3300
	}
	awaitProblems(meta, "shard_at_limit namespace acme shard "+shard+": .* 10 of 10 keys")

	// Group 2 keeps a stale copy, which must not count.
	untilOutput(meta, "acme/"+shard+" +2 +1 +done", "ns", "move", "acme", "--shard", shard, "--to", "1")
	untilOutput(meta, `(?s)keys +11 of 40.*over soft limits +keys.*slots 0-4095, group 1, keys 10`, "ns", "show", "acme")
	awaitKeysMetric("11")

	second.Nodes[0].Kill()
	awaitProblems(meta, "shard_down namespace acme: has 3 of its 4 shards in group 2")
	untilOutput(meta, `acme +active +- +- `, "top", "--once")
	awaitKeysMetric("NaN")
	second.Nodes[0].Start()
	untilOutput(meta, `acme +active +11 `, "top", "--once")

	if _, stderr, _ := meta.CLI("group", "remove", "2"); !strings.Contains(stderr, `owns namespace "acme"`) {
		t.Errorf("removing a group with shards: %s", stderr)
	}
	untilOutput(meta, "acme/", "group", "drain", "2")
	second.Nodes[0].Stop()
	meta.RetryUntil("removing the stopped node", func(ctx context.Context) error {
		_, err := meta.Admin().RemoveNode(ctx, second.IDs[0])
		return err
	})
	meta.MustCLI("group", "remove", "2")
	untilValue(first.Nodes[0], secret, "a", "v")
	untilOutput(meta, `acme +active +11 `, "top", "--once")
}
