package admin

import (
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// anyNamespace stands for a namespace other than the default one. No namespace can have this name.
const anyNamespace = "*"

// principal holds the facts about a token that decide what it may do.
type principal struct {
	role      atollpb.Role
	tenant    string // name of the token's namespace; empty for a viewer, operator or admin
	suspended bool   // The tenant's namespace is suspended.
}

// principalOf describes a token of the state. Read-only and read-write tokens are tenants, also those of the default
// namespace.
func principalOf(state *raftfsm.State, t *atollpb.Token) principal {
	if rank(t.Role) > 0 && t.NamespaceId == state.Cluster().GetDefaultNamespaceId() {
		return principal{role: t.Role}
	}
	n := state.Namespace(t.NamespaceId)
	if n.GetState() != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE { // Another namespace may have taken its name.
		return principal{}
	}
	return principal{role: t.Role, tenant: n.Name, suspended: n.Suspended}
}

// isTenant reports whether the token is confined to one namespace. A response to it must not mention nodes, groups or
// other namespaces.
func (p principal) isTenant() bool { return p.tenant != "" }

// allowed reports whether a token may call an operation. namespace is the name in the request's path, or "" if the path
// has none. The middleware, get-caller and the OpenAPI document all ask this function.
//
// It compares names and never looks one up, so its answer doesn't reveal whether a namespace exists.
func allowed(p principal, operation, namespace string) bool {
	if !p.isTenant() {
		return rank(p.role) >= rank(leastRoleOn(operation, namespace))
	}
	own, writes := fullName(namespace) == p.tenant, p.role == atollpb.Role_ROLE_READ_WRITE
	if !writes && p.role != atollpb.Role_ROLE_READ_ONLY {
		return false
	}
	switch operation {
	case "get-caller":
		return true
	case "get-namespace", "get-history":
		return own
	case "list-keys", "get-key", "list-largest-keys", "count-keys", "list-commands", "get-slowlog", "get-slowlog-arguments",
		"run-command": // The data node checks each command against the token's role.
		return own && !p.suspended
	case "delete-keys":
		return own && !p.suspended && writes
	}
	return false
}

// leastRole returns the lowest of the roles viewer, operator and admin that may call an operation. Operations that are
// not listed require admin.
func leastRole(operation string) atollpb.Role {
	switch operation {
	case "list-namespaces", "get-namespace", "list-deleted-namespaces", "get-deleted-namespace",
		"list-tokens", "list-all-tokens", "get-token", "list-nodes", "get-node", "list-groups", "get-group", "get-cluster", "list-problems", "get-authority", "list-audit", "list-invites", "watch", "events",
		"list-flushes", "list-restores", "list-moves", "get-move", "list-backups", "show-backup",
		"get-caller", "get-history", "get-slowlog":
		return atollpb.Role_ROLE_VIEWER
	case "create-namespace", "update-namespace", "delete-namespace", "undelete-namespace", "purge-namespace", "unflush-namespace", "restore-namespace", "stop-restore",
		"create-token", "update-token", "rotate-token", "revoke-token", "revoke-secret":
		return atollpb.Role_ROLE_OPERATOR
	}
	return atollpb.Role_ROLE_ADMIN
}

// leastRoleOn is leastRole for an operation on a namespace. Changes to the default namespace always require admin,
// because its tokens grant access to this API.
func leastRoleOn(operation, namespace string) atollpb.Role {
	role := leastRole(operation)
	if role == atollpb.Role_ROLE_OPERATOR && fullName(namespace) == raftfsm.DefaultNamespace {
		return atollpb.Role_ROLE_ADMIN
	}
	return role
}

// rank orders the roles that manage the cluster by privilege. It returns 0 for the roles of tenants.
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

// namespaceIn returns name if an operation's path names a namespace, and otherwise "".
func namespaceIn(path, name string) string {
	if strings.HasPrefix(path, "/v1/namespaces/{name}") {
		return name
	}
	return ""
}

// describeRoles says which tokens may call an operation, for the OpenAPI document.
func describeRoles(operation, path string) string {
	may := func(role atollpb.Role, tenant, namespace string) bool {
		return allowed(principal{role: role, tenant: tenant}, operation, namespaceIn(path, namespace))
	}
	text := "Takes a token of the role "
	switch {
	case may(atollpb.Role_ROLE_VIEWER, "", anyNamespace):
		text += "viewer, operator or admin."
	case may(atollpb.Role_ROLE_OPERATOR, "", anyNamespace):
		text += "operator, except on the default namespace, or admin."
	default:
		text += "admin."
	}
	switch {
	case may(atollpb.Role_ROLE_READ_ONLY, anyNamespace, ""):
		text += " Any tenant's token may call it too."
	case may(atollpb.Role_ROLE_READ_ONLY, anyNamespace, anyNamespace):
		text += " A read-only or read-write token may call it on its own namespace."
	case may(atollpb.Role_ROLE_READ_WRITE, anyNamespace, anyNamespace):
		text += " A read-write token may call it on its own namespace."
	}
	return text
}

// requireRole returns middleware that rejects callers who may not call the operation.
func requireRole(operation string) func(huma.Context, func(huma.Context)) {
	return func(ctx huma.Context, next func(huma.Context)) {
		p, namespace := callerOf(ctx.Context()).principal, namespaceIn(ctx.Operation().Path, ctx.Param("name"))
		if !allowed(p, operation, namespace) {
			refuse(ctx, forbidden(p, operation, namespace))
			return
		}
		next(ctx)
	}
}

// forbidden explains why a token may not call an operation. A tenant gets the same text for every foreign name.
func forbidden(p principal, operation, namespace string) *problem {
	if p.isTenant() {
		switch {
		case allowed(principal{role: p.role, tenant: p.tenant}, operation, namespace):
			return newProblem(adminapi.CodeForbidden, "%s is not possible while the namespace is suspended", operation)
		case allowed(principal{role: atollpb.Role_ROLE_READ_WRITE, tenant: p.tenant}, operation, namespace):
			return newProblem(adminapi.CodeForbidden, "%s requires a token with the role read-write, but this token's role is %s", operation, roleWord(p.role))
		case allowed(principal{role: atollpb.Role_ROLE_READ_WRITE, tenant: p.tenant}, operation, p.tenant):
			return newProblem(adminapi.CodeForbidden, "this token is valid only for the namespace %q", p.tenant)
		}
		return newProblem(adminapi.CodeForbidden, "the token's role, %s, is for Redis clients and their own namespace: %s requires a token of the default namespace with the role %s",
			roleWord(p.role), operation, roleWord(leastRole(operation)))
	}
	need, where := leastRoleOn(operation, namespace), ""
	if need != leastRole(operation) {
		where = " on the default namespace"
	}
	return newProblem(adminapi.CodeForbidden, "%s%s requires a token with the role %s, but this token's role is %s", operation, where, roleWord(need), roleWord(p.role))
}
