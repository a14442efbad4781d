package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
)

// writesShard reports whether the request covers an active shard of its target.
func (o *restoreJob) writesShard(s placement.Shard) bool {
	ids := o.request.GetTargetShards()
	return len(ids) == 0 || slices.Contains(ids, uint64(s.ID))
}

// targetShards returns the shards of the target n that the request covers.
func (o *restoreJob) targetShards(n *tenant.Namespace) []placement.Shard {
	return slices.DeleteFunc(slices.Clone(n.ActiveShards()), func(s placement.Shard) bool { return !o.writesShard(s) })
}

// shardOfKey returns the target's shard for a key.
func (o *restoreJob) shardOfKey(key []byte) placement.Shard {
	if !o.target.Sharded() { // This saves the hash.
		return o.target.ShardOfSlot(0)
	}
	return o.target.ShardOfSlot(hashslot.Of(key))
}

// selects reports whether the job restores a key of its source. pattern is the request's.
func (o *restoreJob) selects(pattern, key []byte) bool {
	return (len(pattern) == 0 || matches(pattern, key)) && (len(o.request.GetTargetShards()) == 0 || o.writesShard(o.shardOfKey(key)))
}

// targetShare returns how much of an amount of the source the job is expected to restore, judged by slots.
func (o *restoreJob) targetShare(amount uint64) uint64 {
	if !o.isPart() {
		return amount
	}
	slots, all := 0, slotsOf(o.request.GetPart()).Len()
	if s, n := o.view.Shard(o.source); n != nil { // A part may name only some of its shard's slots.
		all = s.Slots.Len()
	}
	for _, s := range o.targetShards(o.target) {
		slots += s.Slots.Len()
	}
	return amount / uint64(all) * uint64(min(slots, all))
}

// checkLimits fails if the restored data would exceed the target's hard limits. The target's function libraries always
// count. The source's libraries count only in a restore into a new namespace, which copies them.
func (o *restoreJob) checkLimits(rows *store.Store) error {
	from := rows.Shard(o.source)
	had := from.Counters()
	had.Bytes -= from.FunctionBytes()
	return o.checkShardLimits(placement.RootShard(o.target.ID, nil), had, rows)
}

// checkShardLimits is like checkLimits for one shard, whose databases would have the given size.
func (o *restoreJob) checkShardLimits(s placement.Shard, had store.Counters, rows *store.Store) error {
	l := o.target.Limits
	if l == nil || o.request.GetMissing() {
		return nil
	}
	if s.IsRoot() != o.target.Sharded() { // A retired root's libraries don't count.
		had.Bytes += o.store.Shard(s.ID).FunctionBytes()
	}
	if o.request.GetCopy() {
		had.Bytes += rows.Shard(o.source).FunctionBytes()
	}
	return cmp.Or(checkLimit(s, "keys", uint64(had.Keys), l.Keys.Hard), checkLimit(s, "bytes", uint64(had.Bytes), l.Bytes.Hard))
}

// checkLimit fails if an amount exceeds a shard's share of a limit. A limit of 0 means no limit.
func checkLimit(s placement.Shard, unit string, amount, limit uint64) error {
	switch limit = s.Slots.Share(limit); {
	case limit == 0 || amount <= limit:
		return nil
	case s.IsRoot():
		return refuseOwner(codes.Aborted, "the data to restore has %d %s, but the namespace's limit is %d: have the limit raised first", amount, unit, limit)
	}
	return refuseOwner(codes.Aborted, "the data to restore has %d %s in shard %d, but that shard's share of the namespace's limit is %d: have the limit raised first", amount, unit, s.ID, limit)
}

// stagedData is what a job has copied into staged keyspaces, which are key ranges that clients can't see yet.
type stagedData struct {
	stages    map[placement.ShardID]*store.Stage
	functions []*atollpb.PastFunction
}

// newStages returns an empty stage for each of the job's shards.
func (o *restoreJob) newStages(rows *store.Store) (staged stagedData, err error) {
	staged.stages = map[placement.ShardID]*store.Stage{}
	for _, s := range o.targetShards(o.target) {
		stage := o.store.NewRestoreStage(uint64(s.ID), rows.Applied().Versions, o.view.Revision())
		if staged.stages[s.ID] = stage; o.request.GetMissing() {
			if err := stage.BeginCopy(placement.Copy{Move: s.Placement.GetPlacedBy(), History: placement.LineageID(o.view.Cluster()), Origin: s.Origin()}); err != nil {
				return staged, err
			}
		}
	}
	staged.functions, err = o.functionsToCopy(rows)
	return staged, err
}

// copyRows stages each of the source's rows in the shard that has its slot, if that is one of the job's shards.
func (o *restoreJob) copyRows(ctx context.Context, rows *store.Store) (stagedData, error) {
	staged, err := o.newStages(rows)
	if err != nil {
		return staged, err
	}
	copied, told := uint64(0), uint64(0)
	err = o.eachSourceRow(ctx, rows, func(db int, row, value []byte) error {
		if copied += uint64(len(row) + len(value)); copied-told >= progressEvery {
			told = copied
			o.status.update(func(r *atollpb.RestoreResponse) { r.Done = copied })
			if len(staged.stages) > 1 { // Otherwise each stage would buffer a full batch.
				if err := staged.flush(); err != nil {
					return err
				}
			}
		}
		if stage := staged.stages[o.shardOfKey(store.KeyOfRow(row)).ID]; stage != nil {
			return stage.Add(db, row, value)
		}
		return nil
	})
	if err == nil {
		err = staged.flush()
	}
	if err != nil {
		return staged, fmt.Errorf("copy rows: %w", err)
	}
	return staged, nil
}

// flush commits the buffered rows, and keeps the stages from counting as abandoned.
func (d stagedData) flush() error {
	for _, stage := range d.stages {
		if err := stage.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// checkStaged checks each shard against its share of the limits, and sets the number of keys in the status.
func (o *restoreJob) checkStaged(staged stagedData, rows *store.Store) error {
	var keys int64
	for _, s := range o.targetShards(o.target) {
		had := staged.stages[s.ID].Counters()
		if err := o.checkShardLimits(s, had, rows); err != nil {
			return err
		}
		keys += had.Keys
	}
	o.status.update(func(r *atollpb.RestoreResponse) { r.Keys = uint64(keys) })
	return nil
}

// commitStaged makes the copied rows visible. In each shard, one log entry switches all databases over to the staged key
// ranges. flush is nil unless the target is sharded.
func (o *restoreJob) commitStaged(staged stagedData, flush *store.SharedFlush) (err error) {
	defer recoverTx(&err)
	for _, s := range o.targetShards(o.target) {
		stage := staged.stages[s.ID]
		attach := func(tx *store.Tx) error {
			defer tx.UseStoreListeners()() // Invalidates the caches of clients that use tracking.
			putFunctions(tx, staged.functions)
			if err := tx.AttachRestoreStage(stage); err != nil {
				return err
			}
			return tx.Commit(durabilityOf(o.target))
		}
		if o.request.GetMissing() {
			err = stage.CompleteCopy(attach)
		} else {
			err = o.withShardLocked(s, flush, attach)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (o *restoreJob) withShardLocked(s placement.Shard, flush *store.SharedFlush, f func(*store.Tx) error) error {
	in := o.store.Enter()
	if in == nil {
		return store.ErrClosed
	}
	defer in.Leave()
	var tx store.Tx
	options := store.TxOptions{Write: true, Exclusive: true, Revision: o.view.Revision(), Patient: true, Admission: new(o.admission(s)), Flush: flush}
	if !o.store.Shard(s.ID).Begin(&tx, options) { // A move has sealed the target since the restore began.
		return fmt.Errorf("group %d no longer serves %s: %w", o.group, describeShard(o.target, s), tx.PlacementError())
	}
	defer tx.End()
	return f(&tx)
}
