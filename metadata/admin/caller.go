package admin

import (
	"context"
	"net/http"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/rpc/adminapi"
)

type getCallerInput struct {
	Namespace string `query:"namespace" maxLength:"255" doc:"the namespace that operations on a namespace refer to, whether or not it exists; the default is a tenant's own, and for other tokens any but the default namespace"`
}

func (a *api) registerCaller(h huma.API) {
	register(h, http.MethodGet, "/v1/caller", "get-caller", "Show the request's token or person, and the operations that it may call",
		func(ctx context.Context, in *getCallerInput) (*reply[adminapi.Caller], error) {
			return &reply[adminapi.Caller]{a.describeCaller(callerOf(ctx), h.OpenAPI(), in.Namespace)}, nil
		})
}

// describeCaller returns the caller's token or person, and those operations of the document that it may call.
func (a *api) describeCaller(c caller, doc *huma.OpenAPI, namespace string) adminapi.Caller {
	out := adminapi.Caller{Operations: []string{}}
	if c.person != nil {
		out.Person, out.Token = a.describePerson(c, namespace)
	} else {
		token := c.state.Token(c.tokenID)
		out.Token = tokenJSON(token, c.state.Namespace(token.NamespaceId).GetName())
	}
	if c.isTenant() {
		out.Token.ModifiedRevision = 0 // see tenantView
	}
	if namespace == "" {
		namespace = c.tenant
	}
	for path, item := range doc.Paths {
		for _, op := range []*huma.Operation{item.Get, item.Put, item.Post, item.Patch, item.Delete} {
			if op == nil || !secured(path) {
				continue
			}
			if _, ok := c.actingOn(op.OperationID, namespaceIn(path, namespace)); ok {
				out.Operations = append(out.Operations, op.OperationID)
			}
		}
	}
	slices.Sort(out.Operations)
	return out
}

// tenantView returns the fields of a namespace that its own tokens may see. Labels and placement belong to the
// operator, and a revision would tell how busy the cluster is. New fields stay hidden until they are listed here,
// or their row in the table of settings allows it.
func tenantView(n *adminapi.Namespace) adminapi.Namespace {
	out := adminapi.Namespace{
		ID: n.ID, Name: n.Name, State: n.State, Importing: n.Importing, CreatedAt: n.CreatedAt, ModifiedAt: n.ModifiedAt, Usage: n.Usage, ClientURL: n.ClientURL,
	}
	for s := range setting.All() {
		if field := setting.FieldIn(s, &out); s.Tenant && field.IsValid() {
			field.Set(setting.FieldIn(s, n))
		}
	}
	out.Shards = slices.Clone(out.Shards)
	for i := range out.Shards {
		out.Shards[i].Group, out.Shards[i].Move = 0, nil
	}
	return out
}
