package control

import (
	"context"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
)

// ReportsNow is like Reports, but each live node's report was collected after the call began. Use it to compare the
// nodes' logs. It waits for two reports of each node, or until the node no longer counts as live. It doesn't wait for standbys.
func (c *Controller) ReportsNow(ctx context.Context) ([]Report, error) {
	state := c.node.State()
	return freshReports(ctx, c.Reports, func(id string) bool { return !isStandbyReplica(state.GroupOfNode(id), id) })
}

// freshReports waits for two reports of each live node. The first may have been collected before the call and arrived
// after it. A node collects the second only after the first was answered, so the second is fresh.
func freshReports(ctx context.Context, read func(context.Context) ([]Report, error), awaits func(node string) bool) ([]Report, error) {
	for since, first := time.Now(), true; ; {
		asked := time.Now()
		reports, err := read(ctx)
		if err != nil {
			return nil, err
		}
		waits := false
		for _, r := range reports {
			if !awaits(r.NodeId) {
				continue
			}
			// The earliest possible arrival time: Age may have been rounded down to milliseconds.
			came := asked.Add(-r.Age - time.Millisecond)
			waits = waits || r.Live && !came.After(since)
		}
		switch {
		case !waits && !first:
			return reports, nil
		case !waits:
			since, first = time.Now(), false
		}
		if !retry.Sleep(ctx, pollInterval) {
			return nil, ctx.Err()
		}
	}
}
