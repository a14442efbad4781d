package admin

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const finishUpgradeID = "finish-upgrade"

func (a *api) registerUpgrade(h huma.API) {
	register(h, http.MethodGet, "/v1/cluster/upgrade", "get-upgrade", "Show the nodes' releases, and whether the upgrade is held", a.getUpgrade)
	register(h, http.MethodPost, "/v1/cluster/upgrade/finish", finishUpgradeID, "Finish a held upgrade, which can't be undone", a.finishUpgrade)
}

func (a *api) getUpgrade(ctx context.Context, _ *struct{}) (*reply[adminapi.Upgrade], error) {
	out, err := a.describeUpgrade(ctx)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Upgrade]{out}, nil
}

// describeUpgrade works whichever release the leader runs, because that passes on the unknown fields of reports.
func (a *api) describeUpgrade(ctx context.Context) (adminapi.Upgrade, error) {
	state := callerOf(ctx).state
	out := adminapi.Upgrade{FormatVersion: state.Format(), Nodes: []adminapi.NodeProgram{}}
	reports, err := a.reports(ctx)
	if err != nil {
		return out, err
	}
	if a.VoterPrograms != nil {
		out.Nodes = append(out.Nodes, a.VoterPrograms(ctx)...)
	}
	for n := range state.Nodes() {
		report := reports[n.Id]
		out.Nodes = append(out.Nodes, adminapi.NodeProgram{ID: n.Id, Role: "data", Version: n.Version, Live: report.Live, Holds: report.GetUpgradeHold()})
	}
	out.Held = state.Format() < rpc.FormatNewest && slices.ContainsFunc(out.Nodes, func(n adminapi.NodeProgram) bool { return n.Holds })
	return out, nil
}

func (a *api) finishUpgrade(ctx context.Context, in *struct{ ChangeParams }) (*reply[adminapi.UpdatedCluster], error) {
	state := callerOf(ctx).state
	var out adminapi.UpdatedCluster
	if state.Format() >= rpc.FormatNewest {
		if _, err := a.auditRequest(ctx, finishUpgradeID, onCluster(ctx, "upgrade", "already finished")); err != nil {
			return nil, err
		}
		out.Revision = state.Revision()
		out.Cluster = a.describeCluster(ctx, state)
		return &reply[adminapi.UpdatedCluster]{out}, nil
	}
	if err := a.checkAllUpgraded(ctx); err != nil {
		return nil, err
	}
	result, state, err := a.proposeAndRead(ctx, control.RaiseFormatCommand(state), in.ChangeParams)
	if err != nil {
		return nil, err
	}
	a.Log.Warn("the upgrade is finished: earlier programs can't run the cluster's nodes any more", "format_version", state.Format())
	out.Change = a.changeResponse(ctx, result, in.ChangeParams)
	out.Cluster = a.describeCluster(ctx, state)
	return &reply[adminapi.UpdatedCluster]{out}, nil
}

// checkAllUpgraded refuses unless every node is live and runs this node's release. Control.Behind is not enough: for some seconds
// after a node has returned to the earlier release, the leader still has the report of its previous process.
func (a *api) checkAllUpgraded(ctx context.Context) error {
	behind, err := a.Control.Behind(ctx)
	if err != nil {
		return a.toProblem(err)
	}
	upgrade, err := a.describeUpgrade(ctx)
	if err != nil {
		return err
	}
	var ids []string
	for _, b := range behind {
		ids = append(ids, b.NodeID)
	}
	for _, n := range upgrade.Nodes {
		if !n.Live || n.Version != a.Version {
			ids = append(ids, n.ID)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	slices.Sort(ids)
	return newProblem(adminapi.CodeUpgradePending, "the upgrade can't be finished, because these nodes are down or have not reported Atoll %s: %s; upgrade, start or remove them",
		a.Version, strings.Join(slices.Compact(ids), ", "))
}

// explainHold is a huma.Transformer that names the hold in every refusal that it causes. It names no node, so tenants get it too.
func (a *api) explainHold(ctx huma.Context, _ string, body any) (any, error) {
	refusal, ok := body.(*problem)
	if !ok || refusal.Code() != adminapi.CodeUpgradePending {
		return body, nil
	}
	if op := ctx.Operation(); !secured(op.Path) || op.OperationID == finishUpgradeID {
		return body, nil
	}
	explained := *refusal
	if upgrade, err := a.describeUpgrade(ctx.Context()); err == nil && upgrade.Held {
		const hold = "; the upgrade is held (ATOLL_UPGRADE_HOLD) until an admin runs atoll upgrade finish"
		explained.Detail += hold
		explained.Errors = slices.Clone(explained.Errors)
		for i := range explained.Errors { // Clients show a field's message instead of the detail.
			explained.Errors[i].Message += hold
		}
	}
	return &explained, nil
}
