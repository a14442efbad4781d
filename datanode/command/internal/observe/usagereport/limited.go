package usagereport

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// timedCount is a counter's value, and when it was last seen to grow, in Unix milliseconds.
type timedCount struct {
	count  uint64
	grewMS int64
}

func (c *timedCount) observe(count uint64, now time.Time) {
	if count != c.count {
		*c = timedCount{count, now.UnixMilli()}
	}
}

// limitedCounts tracks the commands that a namespace's hard limits have refused or delayed.
type limitedCounts struct{ all, quota timedCount }

func (l *limitedCounts) observe(n *Namespace, now time.Time) {
	l.all.observe(n.Counters.Load(stats.Limited), now)
	l.quota.observe(n.Counters.Load(stats.QuotaRefusals), now)
}

func (l *limitedCounts) describe(use *atollpb.NamespaceUse) {
	use.Limited = l.all.count
	use.LimitedMs = max(l.all.grewMS, l.quota.grewMS)
	use.ExhaustedMs = l.quota.grewMS
	if use.LimitedMs > use.ExhaustedMs {
		use.ThrottledMs = use.LimitedMs
	}
}
