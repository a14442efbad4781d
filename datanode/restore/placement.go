package restore

import (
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

// A restore reads this group's past, and writes to this group's store. In a group that didn't serve the source at the
// requested time, the source simply has no rows, or outdated ones, so the restore would succeed with the wrong data.
// The metadata therefore says which group to expect, and the group's own record of its copy at that time must agree.

// checkTarget returns a gRPC status error unless this group owns the target, and no move of the target is under way.
func (o *restoreJob) checkTarget(n *tenant.Namespace) error {
	switch {
	case n.Owner() != o.group:
		return status.Errorf(codes.FailedPrecondition, "namespace %s is in group %d, and the data to restore is in group %d: restore into a new namespace (--into)", n.Name, n.Owner(), o.group)
	case placement.Moving(n.Placement):
		return status.Errorf(codes.FailedPrecondition, "namespace %s is being moved from group %d to group %d: wait for the move or cancel it, or restore into a new namespace (--into)",
			n.Name, o.group, n.Placement.GetRequest().GetTarget())
	}
	if err := placement.Check(o.admission(n), o.store.Copy(n.ID)); err != nil {
		return status.Errorf(codes.FailedPrecondition, "group %d doesn't serve namespace %s: %v", o.group, n.Name, err)
	}
	return nil
}

// admission returns what the job's view says about a namespace that this group owns.
func (o *restoreJob) admission(n *tenant.Namespace) placement.Admission {
	return placement.Admission{Group: n.Owner(), Revision: o.view.Revision(), History: o.view.Cluster().GetMetadataHistoryId(), Placement: n.Placement}
}

// locateSource returns a gRPC status error unless the metadata says that this group owned the source at the requested
// time. then is a view from before that time. It is used if the source has been purged since.
func (o *restoreJob) locateSource(then *tenant.View) error {
	n := o.view.Namespace(o.source)
	if n == nil {
		n = then.Namespace(o.source)
	}
	group, placedBy := placement.OwnerAt(n.Placement, o.request.GetAtMs())
	switch {
	case group != o.group && o.mayHaveMovedHere():
		placedBy++ // The copy must be from a later move.
	case group != o.group:
		return status.Errorf(codes.FailedPrecondition, "namespace %s was in group %d %s, not in group %d: repeat the command with --group %[2]d", o.request.GetSource(), group, o.when(), o.group)
	case o.target != nil && o.target.ID == o.source && placedBy != n.Placement.GetPlacedBy():
		return status.Errorf(codes.FailedPrecondition, "namespace %s has left group %d and returned since that time, so it can't be restored in place: restore into a new namespace (--into)", n.Name, group)
	}
	o.placedBy = placedBy
	return nil
}

// mayHaveMovedHere reports whether a later move than the record shows may have brought the source to this group. The
// record of a purged source is that of the last save, so the operator's word and the group's own data decide.
func (o *restoreJob) mayHaveMovedHere() bool {
	return o.request.GetGroupNamed() && o.view.Namespace(o.source) == nil
}

// checkSource fails unless rows, the group's data at the requested time, has the copy of the source that was served
// then.
func (o *restoreJob) checkSource(rows *store.Store) error {
	c, placedBy := rows.Copy(o.source), o.placedBy
	if o.mayHaveMovedHere() {
		placedBy = max(placedBy, c.Move)
	}
	err := placement.Check(placement.Admission{Group: o.group, Placement: &atollpb.Placement{Owner: o.group, PlacedBy: placedBy}}, c)
	if err == nil {
		return nil
	}
	reason := "the group had no complete copy of it; choose a time at which it was served"
	if errors.Is(err, placement.ErrSealed) {
		reason = "it was being switched to another group; choose a time a few seconds earlier or later"
	}
	if o.view.Namespace(o.source) == nil && !o.request.GetGroupNamed() {
		reason = "the record of its moves was purged with it; find its group at that time in the audit log (switch-move), and repeat the command with --group"
	}
	return fmt.Errorf("group %d wasn't serving namespace %s %s: %s", o.group, o.request.GetSource(), o.when(), reason)
}

// when describes the requested time.
func (o *restoreJob) when() string {
	if o.at.IsZero() {
		return "when the copy began"
	}
	return "at " + o.at.UTC().Format(time.RFC3339)
}
