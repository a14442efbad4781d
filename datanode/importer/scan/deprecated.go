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

// Deprecated: Use WriteFingerprint.
func (i Info) Writes() string { return i.WriteFingerprint() }
