package control

import (
	"context"
	"time"

	"github.com/atolldb/atoll/internal/retry"
)

// ReportsNow is Reports for who compares what the live nodes have: each has gathered its report since the call. That takes as long as two reports, or until a
// node that has ended isn't live any more.
func (c *Controller) ReportsNow(ctx context.Context) ([]Report, error) {
	return freshReports(ctx, c.Reports)
}

// freshReports waits for two reports of each live node. The first one may have been gathered before the call and have come after it; a node gathers the second once
// the first is answered.
func freshReports(ctx context.Context, read func(context.Context) ([]Report, error)) ([]Report, error) {
	for since, first := time.Now(), true; ; {
		asked := time.Now()
		reports, err := read(ctx)
		if err != nil {
			return nil, err
		}
		waits := false
		for _, r := range reports {
			came := asked.Add(-r.Age - time.Millisecond) // at the earliest; an age may come in whole milliseconds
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
