package restore

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A restore reads one group's past, and writes to this group's store. In a group that didn't serve the source at the
// requested time, the source simply has no rows, or outdated ones, so the restore would succeed with the wrong data.
// The metadata therefore says which group to expect, and the group's own record of its copy at that time must agree.

// sourceGroup returns the group whose past the job reads.
func (o *restoreJob) sourceGroup() uint32 { return cmp.Or(o.request.GetSourceGroup(), o.group) }

// isSourceOnly reports whether this node only provides the source, for a target in another group.
func (o *restoreJob) isSourceOnly() bool {
	return o.request.GetSourceGroup() == o.group && o.request.GetOp() == atollpb.RestoreOp_RESTORE_OP_CHECK
}

// hasRemoteSource reports whether the primary of another group provides the source.
func (o *restoreJob) hasRemoteSource() bool {
	return o.sourceGroup() != o.group && !o.request.GetSourceBackups()
}

// checkTarget returns a gRPC status error unless this group owns the target, and no move of the target is under way.
func (o *restoreJob) checkTarget(n *tenant.Namespace) error {
	switch {
	case n.OwnerGroupID() != o.group:
		return status.Errorf(codes.FailedPrecondition, "namespace %s is in group %d now, not in group %d: repeat the command", n.Name, n.OwnerGroupID(), o.group)
	case placement.Moving(n.Placement):
		return status.Errorf(codes.FailedPrecondition, "namespace %s is being moved from group %d to group %d: wait for the move or cancel it, or restore into a new namespace (--into)",
			n.Name, o.group, n.Placement.GetRequest().GetTarget())
	}
	if err := placement.Check(o.namespacePlacement(n), o.store.CopyState(n.ID)); err != nil {
		return status.Errorf(codes.FailedPrecondition, "group %d doesn't serve namespace %s: %v", o.group, n.Name, err)
	}
	return nil
}

// namespacePlacement returns what the job's view says about a namespace that this group owns.
func (o *restoreJob) namespacePlacement(n *tenant.Namespace) placement.Admission {
	return placement.Admission{Group: n.OwnerGroupID(), Revision: o.view.Revision(), History: o.view.Cluster().GetMetadataHistoryId(), Placement: n.Placement}
}

// checkSourceOwnership returns a gRPC status error unless the metadata says that the source's group owned it at the requested
// time. then is a view from before that time. It is used if the present record doesn't reach back to that time.
func (o *restoreJob) checkSourceOwnership(then *tenant.View) error {
	n := o.view.Namespace(o.source)
	o.unrecorded = n == nil || mayBeForgotten(n.Placement, o.request.GetAtMs())
	if n == nil || o.allowsUnrecordedMove() {
		n = then.Namespace(o.source)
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
	c, group, placedBy := rows.CopyState(o.source), o.sourceGroup(), o.placedBy
	if o.allowsUnrecordedMove() {
		placedBy = max(placedBy, c.Move)
	}
	err := placement.Check(placement.Admission{Group: group, Placement: &atollpb.Placement{Owner: group, PlacedBy: placedBy}}, c)
	// The zero Copy also stands for a group that has never seen the namespace. Without a record, only keys tell them apart.
	if o.allowsUnrecordedMove() && c == (placement.Copy{}) && rows.Usage(o.source).Keys == 0 && o.view.Namespace(o.source) != nil {
		err = placement.ErrNotArrived
	}
	if err == nil {
		return nil
	}
	reason := "the group had no complete copy of the namespace; choose a time at which the group was serving it"
	if errors.Is(err, placement.ErrSealed) {
		reason = "it was being switched to another group; choose a time a few seconds earlier or later"
	}
	if o.unrecorded && !o.request.GetGroupNamed() {
		reason = "the namespace's move history no longer covers that time; find its group in the audit log (switch-move), and repeat the command with --group"
	}
	return fmt.Errorf("group %d wasn't serving namespace %s %s: %s", group, o.request.GetSource(), o.describeTime(), reason)
}

// describeTime describes the requested time.
func (o *restoreJob) describeTime() string {
	if o.at.IsZero() {
		return "when the copy began"
	}
	return "at " + o.at.UTC().Format(time.RFC3339)
}
