package admin

import (
	"context"

	"github.com/atolldb/atoll/metadata/internal/tenancy/tenantaudit"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/audit"
)

type listNamespaceAuditInput struct {
	NamespaceInput
	AuditParams
}

// listNamespaceAudit redacts a tenant's records before it filters them. Otherwise a filter could test guesses of hidden actors.
func (a *api) listNamespaceAudit(ctx context.Context, in *listNamespaceAuditInput) (*reply[adminapi.AuditList], error) {
	n, err := namespaceNamed(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	c := callerOf(ctx)
	if !c.isTenant() {
		return a.listAudit(ctx, &listAuditInput{AuditParams: in.AuditParams, Namespace: n.Name})
	}
	confined := func(r *audit.Record) bool { return !mayOmitNamespace(r, unlistedNamespace) }
	log := tenantaudit.Read(c.state, n.Id, c.tokenID, confined)
	return in.page(ctx, auditRecords(log.Records), n.Id, &tokenLabels{only: log.TokenLabels})
}
