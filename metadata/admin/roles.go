package admin

import (
	"slices"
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

// principalOf describes a token of the state. Owner, read-write and read-only tokens are tenants. That includes those of
// the default namespace, which has no owners.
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
	least, whileSuspended := leastTenantRole(operation)
	if least == atollpb.Role_ROLE_UNSPECIFIED || tenantRank(p.role) < tenantRank(least) {
		return false
	}
	return operation == "get-caller" || fullName(namespace) == p.tenant && (whileSuspended || !p.suspended)
}

// leastTenantRole returns the lowest of the roles read-only, read-write and owner that may call an operation on its own
// namespace, and whether it may while that is suspended. The role is unspecified if no tenant may call the operation.
func leastTenantRole(operation string) (least atollpb.Role, whileSuspended bool) {
	switch operation {
	case "get-caller", "get-namespace", "get-history":
		return atollpb.Role_ROLE_READ_ONLY, true
	case "list-keys", "get-key", "list-largest-keys", "list-hot-keys", "count-keys", "list-commands", "get-slowlog", "get-slowlog-arguments",
		"run-command": // The data node checks each command against the token's role.
		return atollpb.Role_ROLE_READ_ONLY, false
	case "delete-keys":
		return atollpb.Role_ROLE_READ_WRITE, false
	// A leaked token is a common reason for a suspension. owners.go has the checks that depend on the request.
	case "list-tokens", "get-token", "create-token", "update-token", "rotate-token", "revoke-token", "revoke-secret", "list-namespace-audit":
		return atollpb.Role_ROLE_OWNER, true
	case "list-flushes", "unflush-namespace", "restore-namespace", "list-namespace-restores", "stop-namespace-restore":
		return atollpb.Role_ROLE_OWNER, false
	}
	return atollpb.Role_ROLE_UNSPECIFIED, false
}

// tenantRank orders the roles of tenants by privilege. It returns 0 for the other roles.
func tenantRank(r atollpb.Role) int {
	return 1 + slices.Index([]atollpb.Role{atollpb.Role_ROLE_READ_ONLY, atollpb.Role_ROLE_READ_WRITE, atollpb.Role_ROLE_OWNER}, r)
}

// leastRole returns the lowest of the roles viewer, operator and admin that may call an operation. Operations that are
// not listed require admin.
func leastRole(operation string) atollpb.Role {
	switch operation {
	case "list-namespaces", "get-namespace", "list-deleted-namespaces", "get-deleted-namespace",
		"list-tokens", "list-all-tokens", "get-token", "list-nodes", "get-node", "list-groups", "get-group", "get-cluster", "list-problems", "list-regions", "get-authority", "list-audit", "list-invites", "watch", "events",
		"get-upgrade", "list-flushes", "list-restores", "list-namespace-restores", "list-moves", "get-move", "get-reshard", "list-backups", "show-backup", "list-namespace-audit",
		"get-caller", "get-history", "get-node-history", "get-cluster-history", "get-slowlog", "list-lost-changes", "list-sign-in-rules", "get-person":
		return atollpb.Role_ROLE_VIEWER
	case "create-namespace", "update-namespace", "delete-namespace", "undelete-namespace", "purge-namespace", "unflush-namespace", "restore-namespace", "stop-restore",
		"stop-namespace-restore", "create-token", "update-token", "rotate-token", "revoke-token", "revoke-secret":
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
		text += " A read-only, read-write or owner token may call it on its own namespace."
	case may(atollpb.Role_ROLE_READ_WRITE, anyNamespace, anyNamespace):
		text += " A read-write or owner token may call it on its own namespace."
	case may(atollpb.Role_ROLE_OWNER, anyNamespace, anyNamespace):
		text += " An owner token may call it on its own namespace."
	}
	return text
}

// requireRole returns middleware that rejects callers who may not call the operation, and gives a person the principal
// that may.
func requireRole(operation string) func(huma.Context, func(huma.Context)) {
	return func(ctx huma.Context, next func(huma.Context)) {
		namespace := namespaceIn(ctx.Operation().Path, ctx.Param("name"))
		switch c, ok := callerOf(ctx.Context()).actingOn(operation, namespace); {
		case ok:
			next(huma.WithValue(ctx, callerKey{}, c))
		case c.person != nil:
			refuse(ctx, forbiddenToPerson(c, operation, namespace))
		default:
			refuse(ctx, forbidden(c.principal, operation, namespace))
		}
	}
}

// forbidden explains why a token may not call an operation. A tenant gets the same text for every foreign name.
func forbidden(p principal, operation, namespace string) *problem {
	if p.isTenant() {
		switch least, _ := leastTenantRole(operation); {
		case allowed(principal{role: p.role, tenant: p.tenant}, operation, namespace):
			return newProblem(adminapi.CodeForbidden, "%s is not possible while the namespace is suspended", operation)
		case allowed(principal{role: least, tenant: p.tenant}, operation, namespace):
			return newProblem(adminapi.CodeForbidden, "%s requires a token with the role %s, but this token's role is %s", operation, roleWord(least), roleWord(p.role))
		case least != atollpb.Role_ROLE_UNSPECIFIED:
			return newProblem(adminapi.CodeForbidden, "this token is valid only for the namespace %q", p.tenant)
		}
		return newProblem(adminapi.CodeForbidden, "the token's role, %s, is limited to its own namespace: %s requires a token of the default namespace with the role %s",
			roleWord(p.role), operation, roleWord(leastRole(operation)))
	}
	need, where := leastRoleOn(operation, namespace), ""
	if need != leastRole(operation) {
		where = " on the default namespace"
	}
	return newProblem(adminapi.CodeForbidden, "%s%s requires a token with the role %s, but this token's role is %s", operation, where, roleWord(need), roleWord(p.role))
}
