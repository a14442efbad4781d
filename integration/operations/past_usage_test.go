package operations

import (
	"context"
	"fmt"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestPastUsageFollowsANamespace checks that every read and every refusal counts once, whichever node receives it, and
// across a switchover, a restart and a move.
func TestPastUsageFollowsANamespace(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 2, 1)
		g, meta, admin := groups[0], groups[0].Meta, groups[0].Meta.Admin()
		primary := g.AwaitInSync()
		token := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "acme", Group: 1, Limits: map[string]adminapi.SetLimit{"keys": {Hard: 2}}})

		var want adminapi.HistoryPoint
		use := func(p *cluster.Process) {
			t.Helper()
			client := p.Redis(token)
			p.RetryUntil("writing", func(ctx context.Context) error { return client.MSet(ctx, "a", 1, "b", 2).Err() })
			cluster.Must(t, client.MGet(t.Context(), "a", "b", "a", "missing").Err())
			if client.Set(t.Context(), "c", 3, 0).Err() == nil {
				t.Fatal("a third key was accepted")
			}
			want.Hits, want.Misses, want.Limited, want.Keys = want.Hits+3, want.Misses+1, want.Limited+1, 2
			meta.RetryUntil("the past usage having the commands", func(ctx context.Context) error {
				h, err := admin.UsageHistory(ctx, "acme")
				var got adminapi.HistoryPoint
				hasRates := false
				for _, p := range h.Points {
					got.Hits, got.Misses, got.Limited, got.Keys = got.Hits+p.Hits, got.Misses+p.Misses, got.Limited+p.Limited, p.Keys
					hasRates = hasRates || p.CommandsPerSecond > 0 && p.LatencyP99Us > 0 && p.LoggedBytesPerSecond > 0
				}
				if err == nil && (got != want || !hasRates) {
					err = fmt.Errorf("the sums are %+v, want %+v, in %+v", got, want, h.Points)
				}
				return err
			})
		}
		use(g.Nodes[primary])
		use(g.Nodes[1-primary])
		meta.SwitchOverTo(g.IDs[1-primary])
		use(g.Nodes[1-primary])
		g.Nodes[primary].Stop()
		g.Nodes[primary].Restart()
		g.AwaitInSync()
		use(g.Nodes[primary])
		meta.MoveAndWait("acme", 2, "--force")
		use(groups[1].Nodes[0])

		page, err := admin.NamespacePage(t.Context(), adminapi.NamespaceQuery{Sort: adminapi.SortPressure, Limit: 1})
		cluster.Must(t, err)
		if first := page.Namespaces[0]; first.Name != "acme" || first.Usage.LimitedAt == nil || page.Total != 2 || page.Next != "" {
			t.Errorf("the page by pressure is %+v", page)
		}
	})
}
