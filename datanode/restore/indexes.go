package restore

import (
	"cmp"
	"context"

	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
	"google.golang.org/grpc/codes"
)

// restoresIndexes reports whether the job copies the rows of the source's search indexes. A restore of selected keys doesn't: it
// writes them as a client would, so the target's own indexes take them in.
func (o *restoreJob) restoresIndexes() bool {
	return o.request.GetOnly() == "" && !o.target.Sharded() && feature.Search.EnabledAt(o.view.FormatVersion())
}

// checkIndexes refuses to restore whole databases with search indexes into a target that can't have any.
func (o *restoreJob) checkIndexes(rows *store.Store) error {
	const advice = "or restore only the keys (--only '*')"
	switch {
	case o.restoresIndexes(), o.request.GetOnly() != "", !rows.Shard(o.source).HasIndexes():
		return nil
	case !o.target.Sharded():
		return refuseOwner(codes.Aborted, "the data to restore has search indexes, which need the cluster's format version %d: upgrade all nodes, %s", feature.Search.Format(), advice)
	case o.request.GetMissing(): // A lost shard is recovered from its parent, whose indexes were dropped before the split.
		return nil
	}
	return refuseOwner(codes.Aborted, "the data to restore has search indexes, which a namespace with several shards can't have: restore into a namespace with one shard, %s", advice)
}

// checkFormat refuses to copy the rows of a value that some of the cluster's nodes may not read.
func (o *restoreJob) checkFormat(row *store.Row) error {
	if format, plural := store.FormatOfValue(row); format > o.view.FormatVersion() {
		return refuseOwner(codes.Aborted, "the data to restore has %s, which need the cluster's format version %d: upgrade all nodes, "+
			"or restore only the other keys (--only)", plural, format)
	}
	return nil
}

// checkPending refuses to copy the marker of a pending index update while some of the cluster's nodes may ignore it.
func (o *restoreJob) checkPending(row []byte) error {
	isMarker := store.IsIndexRow(row) && len(row) > 1 && row[1] == store.PendingPrefix
	if isMarker && !feature.PendingIndexUpdates.EnabledAt(o.view.FormatVersion()) {
		return refuseOwner(codes.Aborted, "the data to restore has unfinished updates of search indexes, which need the cluster's format "+
			"version %d: upgrade all nodes and end any hold with atoll upgrade finish, or restore only the keys (--only '*')", feature.PendingIndexUpdates.Format())
	}
	return nil
}

// checkDefinition refuses to copy the definition of an index that some of the cluster's nodes may not read.
func (o *restoreJob) checkDefinition(row, value []byte) error {
	if !store.IsIndexDefinition(row) || o.view.FormatVersion() >= index.FormatOf(value) {
		return nil
	}
	return refuseOwner(codes.Aborted, "the data to restore has search indexes that need the cluster's format version %d: "+
		"upgrade all nodes and end any hold with atoll upgrade finish, or restore only the keys (--only '*')", index.FormatOf(value))
}

// eachSourceRow is like Store.EachRow for the job's source, but leaves out the index rows that the job doesn't restore.
func (o *restoreJob) eachSourceRow(ctx context.Context, rows *store.Store, yield func(db int, row, value []byte) error) error {
	if err := o.checkIndexes(rows); err != nil {
		return err
	}
	_, err := rows.EachRow(ctx, uint64(o.source), func(db int, row, value []byte) error {
		if store.IsIndexRow(row) && !o.restoresIndexes() {
			return nil
		}
		if err := cmp.Or(o.checkPending(row), o.checkDefinition(row, value)); err != nil {
			return err
		}
		// A database's key rows precede its sub rows and tags, so no row of a refused value reaches the log.
		if r, ok := store.DecodeKeyRow(row, value); ok && o.request.GetOnly() == "" {
			if err := o.checkFormat(&r); err != nil {
				return err
			}
		}
		// A restore of selected keys drops and reports such rules, and the parent of a lost shard has passed this check.
		if err := store.CheckRowDivisible(row); err != nil && o.target.Sharded() && o.request.GetOnly() == "" && !o.request.GetMissing() {
			return refuseOwner(codes.Aborted, "the data to restore has a compaction rule from %s to a key in another slot, which a namespace with "+
				"several shards can't have: restore into a namespace with one shard, or restore only the keys (--only '*')", quoteKey(store.KeyOfRow(row)))
		}
		return yield(db, row, value)
	})
	return err
}
