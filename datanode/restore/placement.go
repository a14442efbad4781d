package restore

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A restore reads one group's past, and writes to this group's store. In a group that didn't serve the source at the
// requested time, the source simply has no rows, or outdated ones, so the restore would succeed with the wrong data.
// The metadata therefore says which group to expect, and the group's own record of its copy at that time must agree.

// sourceGroup returns the group whose past the job reads.
func (o *restoreJob) sourceGroup() uint32 { return cmp.Or(o.request.GetSourceGroup(), o.group) }

// isSourceOnly reports whether this node only provides the source, for a target on another node.
func (o *restoreJob) isSourceOnly() bool {
	return o.request.GetSourceGroup() == o.group && o.request.GetOp() == atollpb.RestoreOp_RESTORE_OP_CHECK
}

// hasRemoteSource reports whether a replica, or the primary of another group, provides the source.
func (o *restoreJob) hasRemoteSource() bool {
	if o.replica != "" {
		return true
	}
	return o.sourceGroup() != o.group && !o.request.GetSourceBackups()
}

var errTargetDeleted = status.Error(codes.NotFound, "the target namespace is deleted")

// checkTarget returns a gRPC status error unless the job's shards of n, which may be nil, can take the data.
func (o *restoreJob) checkTarget(n *tenant.Namespace) error {
	switch {
	case n == nil || n.Deleted() || n.InGracePeriod():
		return errTargetDeleted
	case placement.Resharding(n.OtherSettings()):
		return refuseOwner(codes.Aborted, "namespace %s is being resharded: wait for that to finish, or have it cancelled", n.Name)
	case n.Sharded() && !o.isPart() && !o.hasParts():
		return errResharded
	}
	for _, s := range o.targetShards(n) {
		if err := o.checkTargetShard(n, s); err != nil {
			return err
		}
	}
	return o.checkShardsActive(n)
}

var errResharded = refuseOwner(codes.Aborted, "the namespace was resharded after the restore was requested: repeat the command")

// checkShardsActive fails if a shard that the request names has been split.
func (o *restoreJob) checkShardsActive(n *tenant.Namespace) error {
	if len(o.targetShards(n)) < len(o.request.GetTargetShards()) {
		return errResharded
	}
	return nil
}

func (o *restoreJob) checkTargetShard(n *tenant.Namespace, s placement.Shard) error {
	name := describeShard(n, s)
	switch {
	case s.Owner() != o.group && !o.hasParts():
		return status.Errorf(codes.FailedPrecondition, "%s is in group %d now, not in group %d: repeat the command", name, s.Owner(), o.group)
	case placement.Moving(s.Placement):
		return status.Errorf(codes.FailedPrecondition, "%s is being moved from group %d to group %d: wait for the move or cancel it, or restore into a new namespace (--into)",
			name, s.Owner(), s.Placement.GetRequest().GetTarget())
	case s.Owner() != o.group, o.request.GetMissing(): // Its own group checks the former, and Stage.BeginCopy the latter.
		return nil
	}
	rows := o.store.Shard(s.ID)
	if err := placement.Check(o.admission(s), rows.CopyState()); err != nil {
		return status.Errorf(codes.FailedPrecondition, "group %d doesn't serve %s: %v", o.group, name, err)
	}
	// A namespace that is importing from Redis would refuse the restore, but only after all rows are copied.
	if rows.IsImporting() {
		return status.Errorf(codes.FailedPrecondition, "namespace %s is importing: finish the import, or abandon it with atoll ns end-import %[1]s", n.Name)
	}
	if c := rows.Counters(); o.request.GetCopy() && c.Keys > 0 {
		return status.Errorf(codes.AlreadyExists, "%s already exists, and has %d keys: give a new name, or the name of an empty namespace", name, c.Keys)
	}
	if c := rows.Counters(); o.request.GetCopy() && c.Bytes > rows.FunctionBytes() { // Without keys, only indexes take such bytes.
		return status.Errorf(codes.AlreadyExists, "%s already exists, and has search indexes: give a new name, or the name of an empty namespace", name)
	}
	return nil
}

func describeShard(n *tenant.Namespace, s placement.Shard) string {
	if s.IsRoot() {
		return "namespace " + n.Name
	}
	return fmt.Sprintf("shard %d of namespace %s", s.ID, n.Name)
}

// admission returns what the job's view says about a shard that this group owns.
func (o *restoreJob) admission(s placement.Shard) placement.Admission {
	return placement.Admission{Group: s.Owner(), Revision: o.view.Revision(), History: placement.LineageID(o.view.Cluster()), Placement: s.Placement}
}

// needsPartsError means that the source had several shards, or the target has, but the request lists no sources. The
// metadata service can't list them if the source was purged and forgotten, so a check answers with the record.
type needsPartsError struct{ source *atollpb.Namespace }

func (needsPartsError) Error() string {
	return "the namespace has several shards, and has been renamed or purged: give its present name, or restore it on a separate server from the backups (atoll server --from)"
}

// checkSourceOwnership returns a gRPC status error unless the metadata says that the source's group owned it at the requested
// time. then is a view from before that time. It is used if the present record doesn't reach back to that time.
func (o *restoreJob) checkSourceOwnership(then *tenant.View) error {
	n := cmp.Or(o.sourceRecord(o.view), o.request.GetPurgedSource())
	o.unrecorded = n == nil || mayBeForgotten(n.Placement, o.request.GetAtMs())
	record := cmp.Or(n, o.sourceRecord(then))
	o.unknown = record == nil
	if record != nil {
		if len(placement.ShardsAt(record, o.request.GetAtMs())) > 1 || o.target != nil && o.target.Sharded() {
			return needsPartsError{record}
		}
	}
	if n == nil || o.allowsUnrecordedMove() {
		n = o.sourceRecord(then)
	}
	if n == nil { // It was created after the save.
		return nil
	}
	group, placedBy := placement.OwnerAt(n.Placement, o.request.GetAtMs())
	switch {
	case group != o.sourceGroup() && o.allowsUnrecordedMove():
		placedBy++ // The copy must be from a later move.
	case group != o.sourceGroup():
		return status.Errorf(codes.FailedPrecondition, "namespace %s was in group %d %s, not in group %d: repeat the command with --group %[2]d", o.request.GetSource(), group, o.describeTime(), o.sourceGroup())
	}
	o.placedBy = placedBy
	return nil
}

// sourceRecord returns the source's id and placements according to a view, or nil.
func (o *restoreJob) sourceRecord(view *tenant.View) *atollpb.Namespace {
	n := view.Namespace(uint64(o.source))
	if n == nil {
		return nil
	}
	return &atollpb.Namespace{Id: n.ID, Placement: n.Placement, Shards: n.OtherSettings().GetShards()}
}

// mayBeForgotten reports whether a time may be that of an owner that has dropped out of the bounded list of past owners.
// A complete list begins with the group in which the namespace was created.
func mayBeForgotten(p *atollpb.Placement, atMs int64) bool {
	past := p.GetPast()
	return len(past) > 0 && past[0].GetPlacedBy() != 0 && atMs != 0 && atMs < past[0].GetUntilMs()
}

// allowsUnrecordedMove reports whether a move that no record shows may have brought the source to its group. The record is then
// that of the last save, so the operator's word and the group's own data decide.
func (o *restoreJob) allowsUnrecordedMove() bool { return o.unrecorded && o.request.GetGroupNamed() }

// checkSource fails unless rows, the data of the source's group at the requested time, has the copy of the source that
// was served then.
func (o *restoreJob) checkSource(rows *store.Store) error {
	c, group, placedBy := rows.Shard(o.source).CopyState(), o.sourceGroup(), o.placedBy
	if o.request.GetMissing() {
		c.SealedBy = 0
	}
	if o.allowsUnrecordedMove() {
		placedBy = max(placedBy, c.Move)
	}
	err := placement.Check(placement.Admission{Group: group, Placement: &atollpb.Placement{Owner: group, PlacedBy: placedBy}}, c)
	// The zero Copy also stands for a group that has never seen the namespace. Without a record, only keys tell them apart.
	recorded := o.sourceRecord(o.view) != nil || o.request.GetPurgedSource() != nil
	needsKeys := o.unknown || recorded && o.allowsUnrecordedMove()
	if needsKeys && c == (placement.Copy{}) && rows.Shard(o.source).Counters().Keys == 0 {
		err = placement.ErrNotArrived
	}
	if err == nil {
		return nil
	}
	reason := "the group had no complete copy of the namespace; choose a time at which the group was serving it"
	if errors.Is(err, placement.ErrSealed) {
		reason = "it was being switched to another group; choose a time a few seconds earlier or later"
		if s, _ := o.view.Shard(o.source); s.Placement.GetRetiredBy() == c.SealedBy {
			reason = "it was being split; choose a time a few seconds earlier or later"
		}
	}
	if o.unrecorded && !o.request.GetGroupNamed() {
		reason = "the namespace's move history no longer covers that time; find its group in the audit log (switch-move), and repeat the command with --group"
	}
	return fmt.Errorf("group %d wasn't serving namespace %s %s: %s", group, o.request.GetSource(), o.describeTime(), reason)
}

// checkMove fails if rows may lack writes that the source's later move or split has kept.
func (o *restoreJob) checkMove(rows *store.Store) error {
	shard, n := o.view.Shard(o.source)
	if n == nil {
		shard, _ = placement.FindShard(o.request.GetPurgedSource(), o.source)
	}
	err := o.pointInTime.ReplayEnd().CheckMove(shard, o.sourceGroup(), rows.Shard(o.source).CopyState())
	if err != nil {
		return refuseOwner(codes.OutOfRange, "%v: %v", save.ErrNotRestorable, err)
	}
	return nil
}

// describeTime describes the requested time.
func (o *restoreJob) describeTime() string {
	if o.at.IsZero() {
		return "when the copy began"
	}
	return "at " + o.at.UTC().Format(time.RFC3339)
}
