package admin

import (
	"strconv"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// checkNamespacePin is the server's side of package namepin. It runs after requireRole, so that a tenant learns nothing about
// other namespaces. Handlers look the name up in the same state.
func checkNamespacePin(ctx huma.Context, next func(huma.Context)) {
	c := callerOf(ctx.Context())
	name := namespaceIn(ctx.Operation().Path, ctx.Param("name"))
	if ctx.Operation().Path == "/v1/audit" {
		name = ctx.Query("namespace")
	}
	n := lookUp(c.state, name)
	if n == nil {
		next(ctx)
		return
	}
	id := strconv.FormatUint(n.Id, 10)
	if pinned := ctx.Header(namepin.Header); pinned != "" && pinned != id {
		// A retry changes nothing, and must get the first attempt's result.
		if _, retry := c.state.LookupRequest(requestID(ctx.Header(adminapi.IdempotencyKey)), c.digest); !retry {
			refuse(ctx, newProblem(adminapi.CodeNotFound, "namespace %q was renamed or deleted meanwhile, and another one has its name now: this request was not executed", name))
			return
		}
	}
	ctx.SetHeader(namepin.Header, id)
	next(ctx)
}
