package scan

import (
	"context"

	"github.com/atolldb/atoll/datanode/importer"
)

// Deprecated: Use LoadInto.
func (e Extras) Give(ctx context.Context, t *importer.Target) error { return e.LoadInto(ctx, t) }

// Deprecated: Use IsKvrocks.
func (i Info) Kvrocks() bool { return i.IsKvrocks() }

// Deprecated: Use IsReplica.
func (i Info) Replica() bool { return i.IsReplica() }

// Deprecated: Use CheckReplicaLink.
func (i Info) Stale() error { return i.CheckReplicaLink() }

// Deprecated: Use ChangeFingerprint.
func (i Info) Writes() string { return i.ChangeFingerprint() }

// Deprecated: Use CompareDatabase.
func (c *Comparison) Add(ctx context.Context, source *importer.Conn, db int, t *importer.Target, to int) error {
	return c.CompareDatabase(ctx, source, db, t, to)
}

// Deprecated: Use VisitNextPage.
func (r *Reader) Next(ctx context.Context, c *Cursor, count int, visit func(keys []string) error) error {
	return r.VisitNextPage(ctx, c, count, visit)
}

// Deprecated: Use EstimatedKeyCount.
func (i Info) Keys() (keys int64) { return i.EstimatedKeyCount() }

// Deprecated: Use CopyKeys.
func (r *Reader) Read(ctx context.Context, keys []string) error { return r.CopyKeys(ctx, keys) }

// Deprecated: Use DoWithRetry.
func (l *Link) Do(ctx context.Context, fn func(*importer.Conn) error) error {
	return l.DoWithRetry(ctx, fn)
}

// Deprecated: Use FlushToReport.
func (t *Tally) Report(target *importer.Target) { t.FlushToReport(target) }
