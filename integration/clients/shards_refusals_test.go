package clients

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Each request counts once, before and after the split, whether its client is on the primary, on a replica or in another group.
func TestShardRefusalsOnEveryRoute(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		meta, token := groups[0].Meta, groups[0].CreateNamespace("shop")
		primary := groups[0].AwaitInSync()
		nodes := []*cluster.Process{groups[0].Nodes[primary], groups[0].Nodes[1-primary], groups[1].Primary()}
		const requests = 6
		send := func() {
			for i, node := range nodes {
				ctx := t.Context()
				c := node.Redis(token, func(o *redis.Options) { o.ClientName = fmt.Sprint("app", i) })
				c.SUnion(ctx, "a", "b")
				c.SUnionStore(ctx, "a", "b")
				c.Do(ctx, "BRPOP", "a", "b", 0.01)
				c.Eval(ctx, "return redis.call('del', 'a')", []string{"b"})
				c.Eval(ctx, "return redis.call('del', 'b')", []string{"a"})
				_, _ = c.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Del(ctx, "a", "b").Err() })
				c.Close()
			}
		}
		check := func(lastGap time.Time) {
			t.Helper()
			meta.RetryUntil("listing the requests", func(ctx context.Context) error {
				out, err := meta.Admin().ReshardNamespace(ctx, "shop", adminapi.ReshardNamespace{Shards: 2, Force: true}, adminapi.DryRun())
				if err != nil {
					return err
				}
				r := out.Refused
				listed := r.Commands == uint64(requests*len(nodes))
				for i := range nodes {
					listed = listed && strings.Count(fmt.Sprint(r.Requests), fmt.Sprint(" app", i)) == requests
				}
				if !listed || r.WatchedMs == 0 || r.WatchedMs > time.Since(lastGap).Milliseconds()+1 {
					return fmt.Errorf("%+v", r)
				}
				return nil
			})
		}
		send()
		check(time.Time{})
		began := time.Now()
		meta.SwitchOverTo(meta.AwaitNodeID(nodes[1]))
		check(began)
		began = time.Now()
		meta.MustCLI("ns", "move", "shop", "--to", "2", "--force")
		check(began)

		meta.Reshard("shop", 2, 1, 2)
		send()
		for _, node := range nodes {
			awaitInfo(node, token, "errorstats", fmt.Sprint("errorstat_CROSSSLOT:count=", requests*len(nodes)))
		}
		awaitOutput(meta, `don't work on shards.*name "app2"`, "status")

		// A cluster client stays on its node, even if that has none of its slots.
		token = meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "clustered", Group: 1, ClusterMode: true})
		for _, node := range nodes {
			_, _ = node.Do(t.Context(), token, "MGET", "a", "b")
			awaitInfo(node, token, "errorstats", "errorstat_CROSSSLOT:count=1")
		}
	})
}
