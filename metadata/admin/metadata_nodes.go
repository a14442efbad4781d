package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (a *api) registerMetadataNodes(h huma.API) {
	register(h, http.MethodDelete, "/v1/metadata-nodes/{id}", "remove-metadata-node", "Remove a stopped metadata node", a.removeMetadataNode)
	register(h, http.MethodPost, "/v1/metadata-nodes/transfer", "transfer-leadership", "Transfer the leadership to another metadata node", a.transferLeadership)
	register(h, http.MethodPost, recoverMetadataPath, "recover-metadata", "Continue from the newest metadata that any node has", a.recoverMetadata)
}

type removeMetadataNodeInput struct {
	ID string `path:"id"`
}

func (a *api) removeMetadataNode(ctx context.Context, in *removeMetadataNodeInput) (*reply[adminapi.Change], error) {
	if _, err := a.auditRequest(ctx, "remove-metadata-node", onCluster(ctx, "metadata_node", in.ID)); err != nil {
		return nil, err
	}
	if err := a.Consensus.RemoveVoter(ctx, in.ID, a.proposeOptions(ctx, ChangeParams{})); err != nil {
		return nil, a.writeErrorToProblem(err)
	}
	state, err := a.Consensus.Read(ctx)
	if err != nil {
		return nil, a.writeErrorToProblem(errors.Join(consensus.ErrIndeterminate, err))
	}
	return &reply[adminapi.Change]{adminapi.Change{Revision: state.Revision()}}, nil
}

type transferInput struct {
	Body adminapi.Transfer
}

func (a *api) transferLeadership(ctx context.Context, in *transferInput) (*reply[adminapi.Change], error) {
	state, err := a.auditRequest(ctx, "transfer-leadership", onCluster(ctx, "target", cmp.Or(in.Body.Target, "any")))
	if err != nil {
		return nil, err
	}
	if err := a.Consensus.Transfer(ctx, in.Body.Target); err != nil {
		return nil, a.writeErrorToProblem(err)
	}
	return &reply[adminapi.Change]{adminapi.Change{Revision: state.Revision()}}, nil
}

const recoverMetadataPath = "/v1/metadata-nodes/recover"

type recoverMetadataInput struct {
	Body adminapi.RecoverMetadata
}

func (a *api) recoverMetadata(ctx context.Context, in *recoverMetadataInput) (*reply[adminapi.MetadataRecovery], error) {
	if a.Recover == nil {
		return nil, a.toProblem(&raftfsm.Error{Code: raftfsm.CodePrecondition, Message: "this node can't recover the metadata"})
	}
	c := callerOf(ctx)
	request := &atollpb.RecoverRequest{From: in.Body.From, AcceptLoss: in.Body.AcceptLoss, DryRun: in.Body.DryRun, Actor: c.tokenID, Source: c.source}
	out, err := a.runRecovery(ctx, c, request)
	if err != nil {
		return nil, a.writeErrorToProblem(err)
	}
	if out.Refused != "" {
		return nil, a.toProblem(&raftfsm.Error{Code: raftfsm.CodePrecondition, Message: out.Refused})
	}
	return &reply[adminapi.MetadataRecovery]{adminapi.MetadataRecovery{
		From: out.From, FromRevision: out.FromRevision, Revision: out.Revision, Notes: out.Notes, Losses: out.Losses, Absent: out.Absent,
	}}, nil
}

func (a *api) runRecovery(ctx context.Context, c caller, r *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
	if a.hasRollback() { // The new lineage begins with the audit record.
		return a.Rollbacks.Recover(ctx, r, func(recovered *raftfsm.State) error { return a.authorizePromotion(c, recovered) })
	}
	var err error
	if len(lineage.Witnesses(c.state.Cluster())) > 0 { // The service refuses audit records too. The recovered state has one.
		_, err = a.checkTokenAgain(ctx)
	} else {
		_, err = a.auditRequest(ctx, "request-recovery", onCluster(ctx, "from", cmp.Or(r.From, "any")))
	}
	if err != nil {
		return nil, err
	}
	return a.Recover(ctx, r)
}
