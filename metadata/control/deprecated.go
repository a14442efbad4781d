package control

import (
	"context"

	"github.com/atolldb/atoll/metadata/internal/nameindex"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Deprecated: Use NameIndex.
func (c *Controller) Names() *nameindex.Index { return c.NameIndex() }

// Deprecated: Use UsageHistory.
func (c *Controller) History(ctx context.Context, namespaceID uint64) ([]*atollpb.UsagePoint, error) {
	return c.UsageHistory(ctx, namespaceID)
}
