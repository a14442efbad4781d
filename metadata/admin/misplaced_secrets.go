package admin

import (
	"encoding/json"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// mayHoldSecret reports whether a parameter or a body field is meant for a secret, or holds a tenant's data. Neither is
// stored in the metadata.
func mayHoldSecret(operation, name string) bool {
	switch name {
	case "secret", "command", "key", "prefix", "after":
		return true
	case "id":
		return operation == "revoke-token"
	case "token":
		return operation == "revoke-secret"
	}
	return false
}

// refuseMisplacedSecrets rejects a request that has a secret in place of a name, an id or a label. The secret would
// otherwise reach the Raft log, the audit log or an error message.
//
// Tenants and viewers are not checked. They can't store anything, and the check would let them test guesses of secrets
// without the delay that follows a wrong token.
func refuseMisplacedSecrets(ctx huma.Context, next func(huma.Context)) {
	c, op := callerOf(ctx.Context()), ctx.Operation()
	if rank(c.role) < rank(atollpb.Role_ROLE_OPERATOR) {
		next(ctx)
		return
	}
	var body any
	_ = json.Unmarshal(c.body, &body) // Huma reports a syntax error later.
	location := secretIn(c.state, op.OperationID, "body", body)
	u := ctx.URL()
	query := u.Query()
	for _, p := range op.Parameters {
		values := query[p.Name]
		if p.In == "path" {
			values = []string{ctx.Param(p.Name)}
		}
		if !mayHoldSecret(op.OperationID, p.Name) && slices.ContainsFunc(values, func(v string) bool { return consensus.IsSecret(c.state, v) }) {
			location = p.In + "." + p.Name
		}
	}
	if location != "" {
		refuse(ctx, refuseAt(location, consensus.MisplacedSecret))
		return
	}
	next(ctx)
}

// secretIn returns the location of a secret in a decoded JSON value, or "".
func secretIn(state *raftfsm.State, operation, location string, value any) string {
	switch v := value.(type) {
	case string:
		if consensus.IsSecret(state, v) {
			return location
		}
	case []any:
		for _, element := range v {
			if at := secretIn(state, operation, location, element); at != "" {
				return at
			}
		}
	case map[string]any:
		labels := location == "body.labels" || location == "body.group_selector" // The caller chooses their keys.
		for key, field := range v {
			if field != nil && consensus.IsSecret(state, key) { // null removes a label
				return location
			}
			if !labels && mayHoldSecret(operation, key) {
				continue
			}
			if at := secretIn(state, operation, location+"."+key, field); at != "" {
				return at
			}
		}
	}
	return ""
}
