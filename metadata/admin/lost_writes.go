package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/danielgtaylor/huma/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// registerLostWrites registers the operations on writes that a failover has lost. They are forwarded to the data node that
// holds those writes. The writes are tenant data, so the operations require the admin role.
func (a *api) registerLostWrites(h huma.API) {
	const path = "/v1/nodes/{id}/lost"
	register(h, http.MethodGet, path, "list-lost-writes", "List the writes that a failover lost and that this data node still has", a.listLostWrites)
	register(h, http.MethodPost, path+"/restore", "restore-lost-writes", "Restore lost writes to the keys that have not changed since", a.restoreLostWrites)
	register(h, http.MethodDelete, path, "remove-lost-writes", "Delete a data node's record of lost writes", a.removeLostWrites)
}

type listLostInput struct {
	NodeInput
	PageParams
	Namespace string `query:"namespace" doc:"return only keys of this namespace"`
	Values    bool   `query:"values" doc:"include the beginning of each value; requires format version 3"`
}

func (a *api) listLostWrites(ctx context.Context, in *listLostInput) (*reply[adminapi.LostWrites], error) {
	return a.sendLostWritesRequest(ctx, in.ID, in.Namespace, "query.namespace", &atollpb.LostRequest{
		Op: atollpb.LostOp_LOST_OP_LIST, After: in.After, Limit: uint32(in.Limit), Values: in.Values,
	})
}

type restoreLostInput struct {
	NodeInput
	Body adminapi.RestoreLost
}

func (a *api) restoreLostWrites(ctx context.Context, in *restoreLostInput) (*reply[adminapi.LostWrites], error) {
	r := &atollpb.LostRequest{Op: atollpb.LostOp_LOST_OP_RESTORE, After: in.Body.After, Overwrite: in.Body.Overwrite}
	if in.Body.Into != "" {
		into := cmp.Or(parseLostCursor(r.After).into, callerOf(ctx).state.NamespaceByName(in.Body.Into).GetId())
		switch {
		case in.Body.Namespace == "":
			return nil, invalidAt("body.namespace", "the source namespace is missing: name the namespace whose lost writes should be restored into %q", in.Body.Into)
		case in.Body.Namespace == in.Body.Into:
			return nil, invalidAt("body.into", "%q is the namespace that lost the writes: name a different target, or omit the target to restore the writes in place", in.Body.Into)
		case into == 0:
			return nil, invalidAt("body.into", "namespace %q was not found: create it first", in.Body.Into)
		}
		r.Op, r.IntoNamespaceId = atollpb.LostOp_LOST_OP_COPY, into
	}
	return a.sendLostWritesRequest(ctx, in.ID, in.Body.Namespace, "body.namespace", r)
}

// auditRestoredWrites adds an audit record after the caller has recovered writes that a failover lost. The record has the
// number of recovered keys per namespace. The keys are already restored, so a failure is only logged.
func (a *api) auditRestoredWrites(ctx context.Context, node string, counts []*atollpb.LostCount) {
	o := a.proposeOptions(ctx, ChangeParams{})
	o.TokenID = "" // The record must be written even if the token has been revoked since.
	for some := range slices.Chunk(counts, raftfsm.WrittenBackMax) {
		c := &raftfsm.RecordWrittenBack{NodeID: node}
		for _, n := range some {
			c.Namespaces = append(c.Namespaces, raftfsm.WrittenBack{NamespaceID: n.NamespaceId, Keys: n.Keys})
		}
		if _, err := a.Consensus.Propose(ctx, c, o); err != nil {
			a.Log.Warn("lost writes were restored, but the audit record could not be written", "token_id", callerOf(ctx).tokenID, "node_id", node, "namespaces", len(counts), "err", err)
			return
		}
	}
}

func (a *api) removeLostWrites(ctx context.Context, in *NodeInput) (*reply[adminapi.LostWrites], error) {
	return a.sendLostWritesRequest(ctx, in.ID, "", "", &atollpb.LostRequest{Op: atollpb.LostOp_LOST_OP_REMOVE})
}

// sendLostWritesRequest sends a request to a data node about the writes that only this node had when a failover happened.
func (a *api) sendLostWritesRequest(ctx context.Context, id, namespace, field string, r *atollpb.LostRequest) (*reply[adminapi.LostWrites], error) {
	state := callerOf(ctx).state
	n := state.Node(id)
	if n == nil {
		return nil, newProblem(adminapi.CodeNotFound, "node %q was not found", id)
	}
	if (r.Values || r.IntoNamespaceId != 0) && !feature.LostValues.EnabledAt(state.Format()) {
		return nil, newProblem(adminapi.CodeUpgradePending, "the values of lost writes can't be shown or copied until every node is upgraded")
	}
	cursor := parseLostCursor(r.After)
	r.After = cursor.onNode
	if namespace != "" {
		r.NamespaceId = cmp.Or(cursor.namespace, state.NamespaceByName(namespace).GetId(), abandonedNamespaceID(state, namespace))
		if r.NamespaceId == 0 {
			return nil, invalidAt(field, "namespace %q was not found", namespace)
		}
	}
	r.ClusterId, r.ToNodeId, r.WireVersion, r.TokenId = state.Cluster().GetClusterId(), id, rpc.WireVersion, callerOf(ctx).tokenID
	r.Revision = state.Revision()
	conn, err := a.DataConn(n.ClusterAddr)
	if err != nil {
		return nil, a.toProblem(err)
	}
	if err := a.auditLostWritesRequest(ctx, r); err != nil {
		return nil, err
	}
	got, err := atollpb.NewReplicationClient(conn).Lost(ctx, r)
	if status.Code(err) == codes.Unimplemented { // an earlier release, which doesn't record lost writes
		got, err = &atollpb.LostResponse{}, nil
	}
	if err != nil {
		return nil, newProblem(adminapi.CodeUnavailable, "the request for lost writes to node %q failed: %s", id, status.Convert(err).Message())
	}
	a.auditRestoredWrites(context.WithoutCancel(ctx), id, got.WrittenBack)
	if r.Op == atollpb.LostOp_LOST_OP_LIST {
		if err := a.auditLostKeyAccess(ctx, got.Keys, r.Values); err != nil {
			return nil, err
		}
	}
	out := lostJSON(state, got)
	out.Next = nextLostCursor(state, r, got.Next)
	return &reply[adminapi.LostWrites]{out}, nil
}

// auditLostWritesRequest writes the audit record of a request that restores or deletes lost writes.
func (a *api) auditLostWritesRequest(ctx context.Context, r *atollpb.LostRequest) error {
	operation, details := "restore-lost-writes", []raftfsm.RequestDetail{onCluster(ctx, "node", r.ToNodeId)}
	switch r.Op {
	case atollpb.LostOp_LOST_OP_LIST:
		return nil
	case atollpb.LostOp_LOST_OP_REMOVE:
		operation = "remove-lost-writes"
	case atollpb.LostOp_LOST_OP_COPY:
		details = append(details, onNamespace(r.NamespaceId, "copied_to", callerOf(ctx).state.Namespace(r.IntoNamespaceId).GetName()))
	}
	_, err := a.auditRequest(ctx, operation, details...)
	return err
}

// auditLostKeyAccess records an access to each namespace whose keys a response is about to show.
func (a *api) auditLostKeyAccess(ctx context.Context, keys []*atollpb.LostKey, values bool) error {
	if !feature.LostValues.EnabledAt(callerOf(ctx).state.Format()) { // The cluster can't store the record, and shows no values.
		return nil
	}
	what := "read lost keys"
	if values {
		what = "read lost values"
	}
	for _, k := range keys {
		// The namespace may have been purged, and an admin's access needs only its id.
		if err := a.auditDataAccess(ctx, &atollpb.Namespace{Id: k.NamespaceId}, what); err != nil {
			return err
		}
	}
	return nil
}

func lostJSON(s *raftfsm.State, r *atollpb.LostResponse) adminapi.LostWrites {
	out := adminapi.LostWrites{Lists: []adminapi.LostList{}, Keys: []adminapi.LostKey{}, Restored: r.Restored}
	name := func(id uint64) string {
		if ns := s.Namespace(id); ns != nil {
			return ns.Name
		}
		return fmt.Sprintf("id:%d", id)
	}
	for _, l := range r.Lists {
		list := adminapi.LostList{
			MadeAt: time.UnixMilli(l.MadeMs).UTC(), Reason: l.Reason, Keys: l.Keys, Bytes: l.Bytes, Unchanged: l.Unchanged, Changed: l.Changed,
			Unknown: l.Unknown, Restored: l.Restored, Namespaces: []adminapi.LostNamespace{}, Save: l.Save,
			Unacknowledged: l.Keys - min(l.Keys, l.Unchanged+l.Changed+l.Unknown+l.Restored),
		}
		for _, c := range l.Namespaces {
			list.Namespaces = append(list.Namespaces, adminapi.LostNamespace{Name: name(c.NamespaceId), Keys: c.Keys})
		}
		out.Lists = append(out.Lists, list)
	}
	for _, k := range r.Keys {
		out.Keys = append(out.Keys, adminapi.LostKey{
			Namespace: name(k.NamespaceId), DB: k.Db, Key: k.Key, What: k.What, Type: k.Type, Bytes: k.Bytes, At: time.UnixMilli(k.TimeMs).UTC(),
			State: k.State, Value: k.Value, Refused: k.Refused,
		})
	}
	return out
}
