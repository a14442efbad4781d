package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const progressEvery = 4 << 20 // The bytes of rows that are copied between updates of the status.

// restoreJob is one restore.
type restoreJob struct {
	jobs    *Jobs
	store   *store.Store // The primary's live store. It is nil on a replica that provides the source.
	group   uint32       // The ID of this node's group.
	view    *tenant.View
	request *atollpb.RestoreRequest
	status  *restoreStatus
	queued  *ownerRestore // Nil unless the job carries out an owner's restore.
	at      time.Time     // The time to restore to. The zero value means now.

	pointInTime *save.PointInTime
	replica     string            // The node of this group that provides the source, if this node can't.
	source      placement.ShardID // The shard to copy from.
	placedBy    uint64            // The move that had brought the source to its group at that time, or 0.
	unrecorded  bool              // The metadata can't tell for sure which group that was.
	unknown     bool              // Neither the metadata nor the save has a record of the source.
	target      *tenant.Namespace
	staged      stagedData // The result of a part.
}

// resolveRequest validates the request, and locates the point in time and the two namespaces. It returns gRPC status errors.
func (o *restoreJob) resolveRequest(ctx context.Context) error {
	if err := o.checkRequest(); err != nil {
		return err
	}
	return o.findSource(ctx)
}

// checkRequest is the part of resolveRequest that may run beside another restore.
func (o *restoreJob) checkRequest() error {
	if now := o.jobs.cfg.Now(); o.at.After(now) { // Checked here, because a backup would appear to cover any future time.
		return statusError(fmt.Errorf("%w: it is in the future according to the primary's clock, which shows %s", save.ErrNotRestorable, now.UTC().Format(time.RFC3339)))
	}
	return o.findTarget()
}

// findSource locates the point in time. If it succeeds, the job must be run or closed.
func (o *restoreJob) findSource(ctx context.Context) error {
	switch {
	case o.hasRemoteSource(), o.hasParts():
		return nil
	case o.request.GetSourceBackups() && o.request.GetByOwner():
		return o.requireCoveringBackup(ctx, fmt.Errorf("%w: no backup reaches back to it", save.ErrNotRestorable))
	case o.request.GetSourceBackups():
		return o.requireCoveringBackup(ctx, fmt.Errorf("%w: group %d owned the namespace at that time, but is down or has been removed, and the backup destination has no earlier backup of that group",
			save.ErrNotRestorable, o.sourceGroup()))
	}
	pointInTime, err := o.jobs.cfg.Past(ctx, o.at)
	if errors.Is(err, save.ErrNotRestorable) && o.store != nil {
		if offer, ok := o.askReplicas(ctx); ok {
			return o.useReplica(offer)
		}
		return o.requireCoveringBackup(ctx, err)
	}
	if err != nil {
		return statusError(err)
	}
	if err := o.useSource(pointInTime); err != nil {
		return errors.Join(err, pointInTime.Close())
	}
	return nil
}

// findTarget locates the target, and checks that it can take the data.
func (o *restoreJob) findTarget() error {
	if o.request.GetTargetId() == 0 { // The request only checks a restore into a namespace that will be created afterwards.
		return nil
	}
	if o.target = o.view.Namespace(o.request.GetTargetId()); o.target == nil || !o.target.Active() {
		return errTargetDeleted
	}
	if o.isSourceOnly() {
		return o.checkShardsActive(o.target)
	}
	if o.request.GetByOwner() {
		if err := o.checkOwnerTarget(o.target); err != nil {
			return err
		}
	}
	return o.checkTarget(o.target)
}

// requireCoveringBackup refuses the restore with the given reason, unless a backup covers the time. Its download may be slow, so
// that is left to the background job.
func (o *restoreJob) requireCoveringBackup(ctx context.Context, reason error) error {
	stored, err := o.jobs.cfg.Backups.HasBackupBefore(ctx, o.sourceGroup(), o.at)
	if err != nil || !stored {
		return statusError(errors.Join(reason, err))
	}
	return nil
}

// useSource makes pointInTime the job's source, if the namespace was in its group at that time.
func (o *restoreJob) useSource(pointInTime *save.PointInTime) (err error) {
	if part := o.request.GetPart(); part != nil {
		if err := o.checkSameBranch(part.GetShard(), pointInTime.View()); err != nil {
			return err
		}
		o.source, o.placedBy, o.pointInTime = placement.ShardID(part.GetShard()), part.GetPlacedBy(), pointInTime
		return nil
	}
	id, err := o.sourceID(pointInTime.View())
	if err != nil {
		return err
	}
	if err := o.checkSameBranch(id, pointInTime.View()); err != nil {
		return err
	}
	o.source = placement.ShardID(id) // The root shard.
	if err = o.checkSourceOwnership(pointInTime.View()); err == nil {
		o.pointInTime = pointInTime
	}
	return err
}

// checkSameBranch refuses a source whose id may have belonged to another namespace in then, the view of a save or backup.
func (o *restoreJob) checkSameBranch(id uint64, then *tenant.View) error {
	if lineage.SameIDs(o.view.Claim(), then.Claim(), id) && !namesOtherNamespace(o.view, then, placement.ShardID(id)) {
		return nil
	}
	return status.Error(codes.FailedPrecondition, "the data of that time belongs to another branch of the metadata, which didn't have this namespace: choose another time")
}

// namesOtherNamespace reports whether two views give an id to different namespaces. Their claims don't show that if a recovery has kept
// a namespace of a losing branch, under an id that the continued branch had used too.
func namesOtherNamespace(now, then *tenant.View, id placement.ShardID) bool {
	_, present := now.Shard(id)
	_, past := then.Shard(id)
	return present != nil && past != nil && present.CreatedMS != past.CreatedMS
}

// fetchFromBackup downloads the point in time from a backup.
func (o *restoreJob) fetchFromBackup(ctx context.Context) error {
	o.setStep("fetch the backup")
	pointInTime, err := o.jobs.cfg.Backups.FetchPointInTime(ctx, o.sourceGroup(), o.at, func(done, total uint64) {
		o.status.update(func(r *atollpb.RestoreResponse) { r.Done, r.Most = done, total })
	})
	if err != nil {
		return fmt.Errorf("fetch the backup: %w", err)
	}
	if err := o.useSource(pointInTime); err != nil {
		return errors.Join(errors.New(status.Convert(err).Message()), pointInTime.Close())
	}
	return nil
}

// sourceID returns the ID of the namespace to restore from, which the metadata service has resolved.
//
// Metadata nodes of earlier releases send only a name. That means the namespace that has it today, if it existed at the
// requested time, and otherwise the one that had it in then, the view of the preceding save.
func (o *restoreJob) sourceID(then *tenant.View) (uint64, error) {
	if o.request.GetByOwner() { // Another namespace may have taken its name while the restore was queued.
		return o.request.GetTargetId(), nil
	}
	if id := o.request.GetSourceId(); id != 0 {
		return id, o.checkNotShard(id, then)
	}
	name := o.request.GetSource()
	if n := o.view.NamespaceByName(name); n != nil && (o.at.IsZero() || n.CreatedMS <= o.at.UnixMilli()) {
		return n.ID, nil
	}
	n := then.NamespaceByName(name)
	switch {
	case n == nil:
		return 0, status.Errorf(codes.NotFound, "there was no namespace %s at that time", name)
	case o.target != nil && o.target.Name == name && o.target.ID != n.ID:
		return 0, status.Errorf(codes.FailedPrecondition, "the name %s belonged to a different namespace at that time: restore into a new namespace (--into)", name)
	case o.mayHaveLostName(n):
		return 0, status.Errorf(codes.FailedPrecondition, "the name %s may have passed to another namespace by that time: give its present name, or upgrade the metadata nodes", name)
	}
	return n.ID, nil
}

// mayHaveLostName reports whether a save's namespace may have been renamed or replaced between the save and the requested time.
func (o *restoreJob) mayHaveLostName(saved *tenant.Namespace) bool {
	if n := o.view.Namespace(saved.ID); n != nil && n.Name != saved.Name {
		return true
	}
	return slices.ContainsFunc(o.view.NamespaceIDs(), func(id uint64) bool {
		n := o.view.Namespace(id)
		return id > saved.ID && n.Name == saved.Name && n.CreatedMS <= o.at.UnixMilli()
	})
}

// checkNotShard refuses an ID that an operator has given, if it is that of a shard.
func (o *restoreJob) checkNotShard(id uint64, then *tenant.View) error {
	for _, view := range []*tenant.View{o.view, then} {
		if _, n := view.Shard(placement.ShardID(id)); n != nil && n.ID != id {
			return status.Errorf(codes.NotFound, "%d is the id of a shard, and not of a namespace", id)
		}
	}
	return nil
}

// run carries out the restore, and closes the job.
func (o *restoreJob) run(ctx context.Context) error {
	r := o.request
	o.jobs.cfg.Logger.Info("restore began", "id", cmp.Or(o.status.get().GetId(), r.GetId()), "namespace", r.GetSource(), "at", o.at.UTC(), "source_group", o.sourceGroup(),
		"into_id", r.GetTargetId(), "only", r.GetOnly(), "token_id", r.GetTokenId())
	if o.hasParts() {
		return o.runParts(ctx)
	}
	return o.withSourceStore(ctx, o.restoreFrom)
}

// withSourceStore calls use with a temporary store that has the source's data of the requested time, and then closes the job.
func (o *restoreJob) withSourceStore(ctx context.Context, use func(context.Context, *store.Store) error) (err error) {
	defer func() {
		err = errors.Join(err, o.close())
		if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
			err = errors.Join(cause, err)
		}
	}()
	open := o.rebuildStore
	if o.hasRemoteSource() {
		open = o.receiveSourceRows
	}
	rows, err := open(ctx)
	if err != nil {
		return err
	}
	return use(ctx, rows)
}

// close removes the job's temporary files.
func (o *restoreJob) close() error {
	if o.pointInTime == nil {
		return nil
	}
	return o.pointInTime.Close()
}

// rebuildStore returns a temporary store that it rebuilds from a save or a backup, and the log after that.
func (o *restoreJob) rebuildStore(ctx context.Context) (*store.Store, error) {
	if o.pointInTime == nil {
		if err := o.fetchFromBackup(ctx); err != nil {
			return nil, err
		}
	}
	o.setStep("bring the save up to the point in time")
	rows, err := o.pointInTime.Open(ctx, uint64(o.source), func(uint64) {
		o.status.update(func(r *atollpb.RestoreResponse) { r.Done, r.Most = o.pointInTime.ReplayProgress() })
	})
	if err != nil {
		return nil, err
	}
	if err := o.checkSource(rows); err != nil {
		return nil, err
	}
	return rows, o.checkMove(rows)
}

// recoverTx is deferred by functions that use transactions. Those fail by panicking, and there is no executor here to
// recover.
func recoverTx(err *error) {
	switch r := recover().(type) {
	case nil:
	case store.Damage:
		*err = fmt.Errorf("read rows: %w", r.Err)
	case store.Refusal:
		*err = r.Err
	default:
		panic(r)
	}
}

// restoreFrom copies the requested data from the temporary store to the target.
func (o *restoreJob) restoreFrom(ctx context.Context, rows *store.Store) (err error) {
	defer recoverTx(&err)
	if o.request.GetOnly() != "" {
		o.setStep("write the keys")
		return o.writeKeys(ctx, rows)
	}
	had := rows.Shard(o.source).Counters()
	if err := o.checkLimits(rows); err != nil {
		return err
	}
	if err := o.pointInTime.CheckDiskSpace(o.bytesToRestore(rows)); err != nil {
		return err
	}
	o.setStep("copy the rows")
	o.status.update(func(r *atollpb.RestoreResponse) { r.Keys, r.Most = uint64(had.Keys), uint64(had.Bytes) })
	if o.staged, err = o.copyRows(ctx, rows); err != nil {
		return err
	}
	if o.isPart() {
		return o.checkStaged(o.staged, rows)
	}
	if err := o.checkStillAllowed(); err != nil {
		return err
	}
	o.setStep("change places")
	return o.commitStaged(o.staged, nil)
}

// bytesToRestore estimates how many of the source's bytes in the temporary store go to the target.
func (o *restoreJob) bytesToRestore(rows *store.Store) uint64 {
	size := uint64(rows.Shard(o.source).Counters().Bytes)
	if o.hasRemoteSource() { // It has sent only the rows to restore.
		return size
	}
	return o.targetShare(size)
}

func (o *restoreJob) setStep(name string) {
	o.status.update(func(r *atollpb.RestoreResponse) { r.Step, r.Done, r.Most = name, 0, 0 })
}

// durabilityOf returns the durability level for the log entry that completes a restore. It is the namespace's own
// level, so a restore survives a failover if ordinary writes do.
func durabilityOf(n *tenant.Namespace) store.Durability {
	switch n.Durability {
	case atollpb.Durability_DURABILITY_REPLICATED:
		return store.Replicated
	case atollpb.Durability_DURABILITY_DURABLE:
		return store.Durable
	}
	return store.Local
}
