package metadata

import (
	"context"
	"path/filepath"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/usage/pastusage"
)

// Finding is a problem that Verify found in a metadata directory.
type Finding = consensus.Finding

// Verified counts the log entries and snapshots that Verify has read.
type Verified = consensus.Verified

// Begun reports whether dir belongs to a metadata node that has ever been part of a cluster.
func Begun(dir string) bool { return consensus.Begun(dir) }

// Verify checks the directory of a stopped metadata node without changing it, and calls report for each problem. An
// error means that the check itself failed.
func Verify(ctx context.Context, dir, nodeID string, report func(Finding)) (Verified, error) {
	pastusage.Verify(filepath.Join(dir, consensus.UsageHistoryDir), func(name string, err error) {
		report(Finding{File: filepath.Join(consensus.UsageHistoryDir, name), Offset: -1, What: err.Error()})
	})
	return consensus.Verify(ctx, dir, nodeID, report)
}
