package admin

import (
	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// leastRole returns the lowest role that may call an operation. Operations that are not listed require admin.
func leastRole(operation string) atollpb.Role {
	switch operation {
	case "list-namespaces", "get-namespace", "list-deleted-namespaces", "get-deleted-namespace",
		"list-tokens", "list-all-tokens", "get-token", "list-nodes", "get-node", "list-groups", "get-group", "get-cluster", "list-problems", "get-authority", "list-audit", "list-invites", "watch", "events",
		"list-flushes", "list-restores", "list-moves", "get-move", "list-backups", "show-backup":
		return atollpb.Role_ROLE_VIEWER
	case "create-namespace", "update-namespace", "delete-namespace", "undelete-namespace", "purge-namespace", "unflush-namespace", "restore-namespace", "stop-restore",
		"create-token", "update-token", "rotate-token", "revoke-token":
		return atollpb.Role_ROLE_OPERATOR
	}
	return atollpb.Role_ROLE_ADMIN
}

// rank orders the API's roles by privilege. It returns 0 for a role that has no access to the API.
func rank(r atollpb.Role) int {
	switch r {
	case atollpb.Role_ROLE_VIEWER:
		return 1
	case atollpb.Role_ROLE_OPERATOR:
		return 2
	case atollpb.Role_ROLE_ADMIN:
		return 3
	}
	return 0
}

func roleWord(r atollpb.Role) string { return word(r.String(), "ROLE_") }

// describeRole lists the roles that may call an operation, for the OpenAPI document.
func describeRole(operation string) string {
	role := leastRole(operation)
	switch role {
	case atollpb.Role_ROLE_VIEWER:
		return "viewer, operator or admin"
	case atollpb.Role_ROLE_OPERATOR:
		return "operator, except on the default namespace, or admin"
	}
	return roleWord(role)
}

// requireRole returns middleware that rejects callers below the operation's role. Changes to the default namespace
// always require admin, because its tokens grant access to this API.
func requireRole(operation string) func(huma.Context, func(huma.Context)) {
	least := leastRole(operation)
	return func(ctx huma.Context, next func(huma.Context)) {
		need, where := least, ""
		if need == atollpb.Role_ROLE_OPERATOR && fullName(ctx.Param("name")) == raftfsm.DefaultNamespace {
			need, where = atollpb.Role_ROLE_ADMIN, " on the default namespace"
		}
		if role := callerOf(ctx.Context()).role; rank(role) < rank(need) {
			refuse(ctx, newProblem(adminapi.CodeForbidden, "%s%s takes a token of the role %s: this one's is %s",
				operation, where, roleWord(need), roleWord(role)))
			return
		}
		next(ctx)
	}
}
