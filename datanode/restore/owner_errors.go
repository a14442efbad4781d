package restore

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/access/person"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ownerError is an error that a namespace's owner may read. Other errors can name groups, files, backup destinations
// and other namespaces, which only operators see.
type ownerError struct {
	code codes.Code
	text string
}

func (e *ownerError) Error() string { return e.text }

// GRPCStatus lets the gRPC server send the error with its code.
func (e *ownerError) GRPCStatus() *status.Status { return status.New(e.code, e.text) }

func refuseOwner(code codes.Code, format string, args ...any) error {
	return &ownerError{code, fmt.Sprintf(format, args...)}
}

var (
	errOwnerRestoreStopped = refuseOwner(codes.Aborted, "the restore was stopped")
	errSuperseded          = refuseOwner(codes.Aborted, "an operator has begun another restore of the namespace")
)

// errorForOwner returns as much of an error as an owner may know, or nil for nil.
func errorForOwner(err error) error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[*ownerError](err); ok {
		return known
	}
	if refused, ok := errors.AsType[*job.Refusal](err); ok { // A client would get the same text.
		return refuseOwner(codes.Aborted, "%s", refused.Reason)
	}
	switch code := status.Code(err); {
	case code == codes.OutOfRange: // Further lines have the errors of the backup destination.
		reason, _, _ := strings.Cut(status.Convert(err).Message(), "\n")
		return refuseOwner(code, "%s", reason)
	case errors.Is(err, save.ErrNotRestorable):
		return refuseOwner(codes.OutOfRange, "%v", save.ErrNotRestorable)
	case code == codes.ResourceExhausted, errors.Is(err, store.ErrDiskFull):
		return refuseOwner(codes.ResourceExhausted, "the server has too little free disk space for the restore: ask an operator")
	}
	return refuseOwner(codes.Unavailable, "the server could not carry out the restore: try again, or ask an operator, who can see the reason")
}

// checkOwnerTarget refuses an owner's restore while its clients couldn't write either, or the target is changing groups.
func (o *restoreJob) checkOwnerTarget(n *tenant.Namespace) error {
	moved := func(s placement.Shard) bool {
		return placement.Moving(s.Placement) || s.Owner() != o.group && !o.hasParts()
	}
	importing := func(s placement.Shard) bool { return s.Owner() == o.group && o.store.Shard(s.ID).IsImporting() }
	var state string
	switch {
	case n == nil || !n.Active():
		state = "deleted"
	case n.Suspended:
		state = "suspended"
	case n.ReadOnly:
		state = "read-only"
	case placement.Resharding(n.OtherSettings()):
		state = "being resharded"
	case slices.ContainsFunc(o.targetShards(n), moved):
		state = "being moved"
	case slices.ContainsFunc(n.ActiveShards(), importing):
		state = "importing"
	default:
		return nil
	}
	return refuseOwner(codes.Aborted, "the namespace is %s, so its owner can't restore it now", state)
}

// checkStillAllowed checks a queued restore against the present view. The job calls it at its start, and before it changes
// the target. It returns nil for an operator's restore.
func (o *restoreJob) checkStillAllowed() error {
	if o.queued == nil {
		return nil
	}
	view := o.jobs.cfg.Views.Current()
	rules := ownerRules(view, o.request.GetTargetId())
	switch {
	case !o.queued.byToken && (len(rules) == 0 || slices.ContainsFunc(o.queued.rules, func(rule uint64) bool { return !slices.Contains(rules, rule) })): // P3
		return refuseOwner(codes.Aborted, "a sign-in rule for the namespace's owners has changed, or no longer applies, since the restore was queued: try again")
	case !o.queued.byToken && revokedSince(view, o.request.GetTokenId(), o.queued.revision): // P3
		return refuseOwner(codes.Aborted, "the access of the person who asked for the restore was revoked")
	case o.queued.byToken && view.Token(o.request.GetTokenId()) == nil: // P3
		return refuseOwner(codes.Aborted, "the token that asked for the restore was revoked")
	case view.Group(o.group).GetEpoch() != o.queued.epoch:
		return refuseOwner(codes.Aborted, "the namespace's primary has changed since the restore was queued: try again")
	}
	return o.checkOwnerTarget(view.Namespace(o.request.GetTargetId()))
}

// revokedSince reports whether the access of a person, given as the actor of a request, was revoked after a revision.
func revokedSince(view *tenant.View, actor string, revision uint64) bool {
	name := strings.TrimPrefix(actor, adminapi.PersonPrefix)
	return slices.ContainsFunc(view.Cluster().GetPersonRevocations(), func(r *atollpb.PersonRevocation) bool {
		return r.Revision > revision && person.Selector{Names: r.Names}.Matches(name, "")
	})
}

// ownerRules returns the revisions of the sign-in rules that make people owners of a namespace.
func ownerRules(view *tenant.View, namespace uint64) (revisions []uint64) {
	labels := view.Namespace(namespace).Labels()
	missing := func(want *atollpb.Label) bool {
		return !slices.ContainsFunc(labels, func(l *atollpb.Label) bool { return l.GetKey() == want.GetKey() && l.GetValue() == want.GetValue() })
	}
	for _, rule := range view.Cluster().GetSignInRules() {
		if rule.GetRole() == atollpb.Role_ROLE_OWNER && !slices.ContainsFunc(rule.GetNamespaceLabels(), missing) {
			revisions = append(revisions, rule.GetModifiedRevision())
		}
	}
	return revisions
}
