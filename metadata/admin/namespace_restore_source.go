package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/tenancy/pastname"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// restoreSource is the namespace that a restore reads.
type restoreSource struct {
	id     uint64
	record *atollpb.Namespace // Nil if it was purged, and the past names don't have its placements.
}

// addTo names the source in a restore's command and request, as far as the cluster's format version allows.
func (s restoreSource) addTo(state *raftfsm.State, c *raftfsm.RestoreNamespace, ask *atollpb.RestoreRequest) {
	ask.SourceId = s.id
	if feature.RequestAudit.EnabledAt(state.Format()) {
		c.SourceID = s.id
	}
	if !feature.PastNames.EnabledAt(state.Format()) { // Earlier releases go by the name, and try the present one first.
		c.Source = cmp.Or(presentName(state, s.id), c.Source)
		ask.Source = c.Source
	} else if presentName(state, s.id) == "" { // Its record may leave the view at any time.
		ask.PurgedSource = s.record
	}
}

// resolveRestoreSource is the one place where the name of a restore's source becomes an id.
func (a *api) resolveRestoreSource(ctx context.Context, c *raftfsm.RestoreNamespace, in adminapi.RestoreNamespace) (restoreSource, error) {
	state := callerOf(ctx).state
	present := state.NamespaceByName(c.Source)
	if c.AtMs == 0 || callerOf(ctx).isTenant() { // An owner always means its own namespace, whatever it was called.
		if present == nil {
			return restoreSource{}, newProblem(adminapi.CodeNotFound, "namespace %q was not found", c.Source)
		}
		if in.SourceID != 0 && in.SourceID != present.Id {
			return restoreSource{}, invalidAt("body.source_id", "source_id is not the id of namespace %s", c.Source)
		}
		return restoreSource{present.Id, present}, nil
	}
	then := pastname.At(state, c.AtMs)
	inPlace := present != nil && c.ID == present.Id
	id := in.SourceID
	var err error
	if id == 0 {
		id, err = then.Resolve(c.Source)
	}
	if errors.Is(err, pastname.ErrForgotten) && inPlace && then.Existed(present.Id) { // It can only get its own data.
		id, err = present.Id, nil
	}
	if err != nil || !then.Existed(id) {
		return restoreSource{}, a.explainMissingSource(ctx, c, in, err)
	}
	if inPlace && id != present.Id {
		advice := "restore into a new namespace (--into)"
		if then.Existed(present.Id) {
			advice += fmt.Sprintf(", or give --source-id %d for the data that today's %s had then", present.Id, c.Source)
		}
		return restoreSource{}, newProblem(adminapi.CodePrecondition, "the name %s belonged to a different namespace at that time: %s", c.Source, advice)
	}
	source := restoreSource{id, then.Record(id)}
	return source, checkRestoreSourceName(state, then, source, c)
}

// checkRestoreSourceName refuses a source that doesn't go with the command's name.
func checkRestoreSourceName(state *raftfsm.State, then pastname.Moment, source restoreSource, c *raftfsm.RestoreNamespace) error {
	name := c.Source
	holders := then.Holders(name)
	// Roles are checked by name, so an id must not lead to the default namespace, and a mistyped one not to another tenant.
	if source.record != nil && !slices.Contains(holders, source.id) {
		return invalidAt("body.source_id", "source_id is that of a namespace that is not known by the name %s: check the id, or give that namespace's latest name", name)
	}
	if feature.PastNames.EnabledAt(state.Format()) || presentName(state, source.id) != "" {
		return nil
	}
	// A primary of an earlier release ignores the id, and looks the name up in a save. It never picks a namespace that was created later.
	holders = slices.DeleteFunc(holders, func(id uint64) bool { return then.Record(id).GetCreatedMs() > c.AtMs })
	if !slices.Equal(holders, []uint64{source.id}) {
		return newProblem(adminapi.CodeUpgradePending,
			"namespace %d is deleted, and others may have had the name %s too: upgrade all nodes, or first run atoll ns undelete %[1]d --as NEW", source.id, name)
	}
	return nil
}

// presentName returns the name of an active namespace, or "".
func presentName(state *raftfsm.State, id uint64) string {
	if n := state.Namespace(id); n.GetState() == atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return n.Name
	}
	return ""
}

// explainMissingSource returns the problem for a name that can't be resolved. It asks a primary, because a time outside of the
// restore window is the more useful error, and because a save may know an id that the metadata has forgotten.
func (a *api) explainMissingSource(ctx context.Context, c *raftfsm.RestoreNamespace, in adminapi.RestoreNamespace, reason error) error {
	state := callerOf(ctx).state
	group := cmp.Or(state.Group(in.Group), state.OwnerGroup(state.NamespaceByName(c.Source)))
	ask := &atollpb.RestoreRequest{Op: atollpb.RestoreOp_RESTORE_OP_CHECK, Source: c.Source, AtMs: c.AtMs, Revision: state.Revision()}
	saved, err := a.sendRestoreRequest(ctx, group, ask)
	switch {
	case isCode(err, adminapi.CodeInvalid):
		return err
	case in.SourceID != 0:
		return newProblem(adminapi.CodeNotFound,
			"there was no namespace %s with the id %d at that time: for an earlier namespace of that name, run atoll ns restore with --into and without --source-id", c.Source, in.SourceID)
	case !errors.Is(reason, pastname.ErrForgotten):
		return newProblem(adminapi.CodeNotFound, "there was no namespace %s at that time: for a deleted one, choose a time before its deletion", c.Source)
	}
	advice := "give its id with --source-id"
	if id := cmp.Or(saved.GetSourceId(), saved.GetSourceRecord().GetId(), state.NamespaceByName(c.Source).GetId()); id != 0 {
		advice += fmt.Sprintf("; namespace %d has had that name at some time", id)
	}
	return newProblem(adminapi.CodePrecondition, "it is no longer recorded which namespace had the name %s at that time: %s", c.Source, advice)
}
