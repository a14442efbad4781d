package admin

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/failback"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func (a *api) registerLostChanges(h huma.API) {
	const path = "/v1/regions/lost-changes"
	register(h, http.MethodGet, path, "list-lost-changes", "List the changes of the metadata that a region's promotion has lost", a.listLostChanges)
	register(h, http.MethodDelete, path, "dismiss-lost-changes", "Empty the list of changes that a region's promotion has lost", a.dismissLostChanges)
}

func lostChangesJSON(state *raftfsm.State) adminapi.LostChanges {
	lost := state.Cluster().GetRegions().GetLostChanges()
	return adminapi.LostChanges{Changes: append([]string{}, lost.GetChanges()...), Incomplete: lost.GetIncomplete()}
}

func (a *api) listLostChanges(ctx context.Context, _ *struct{}) (*reply[adminapi.LostChanges], error) {
	return &reply[adminapi.LostChanges]{lostChangesJSON(callerOf(ctx).state)}, nil
}

func (a *api) dismissLostChanges(ctx context.Context, in *ChangeParams) (*reply[adminapi.DismissedChanges], error) {
	before := callerOf(ctx).state
	out := adminapi.DismissedChanges{LostChanges: lostChangesJSON(before)}
	result, err := a.propose(ctx, &raftfsm.DismissLostChanges{Changes: out.Changes}, *in)
	if err != nil {
		return nil, err
	}
	if result.Revision <= before.Revision() { // A retry doesn't dismiss what was reported since.
		out.LostChanges = adminapi.LostChanges{Changes: []string{}}
	}
	out.Change = a.changeResponse(ctx, result, *in)
	return &reply[adminapi.DismissedChanges]{out}, nil
}

// abandonedNamespaceID parses id:NUMBER, the name under which lost writes show a namespace whose creation a promotion has lost.
// It returns 0 for any other name.
func abandonedNamespaceID(state *raftfsm.State, name string) uint64 {
	number, isID := strings.CutPrefix(name, "id:")
	id, err := strconv.ParseUint(number, 10, 64)
	if !isID || err != nil || !failback.WasAbandoned(state.Cluster(), id) {
		return 0
	}
	return id
}

func exampleLostChanges() adminapi.LostChanges {
	return adminapi.LostChanges{Changes: []string{"in region east, sign-in rule ops was removed; it is in effect again"}}
}
