package admin

import (
	"encoding/json"
	"slices"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/metadata/consensus"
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
// The check would let others than operators test guesses of secrets, without the delay that follows a wrong token. So an
// owner's request is only checked for the form of generated secrets, and those who can't store anything are not checked.
func refuseMisplacedSecrets(ctx huma.Context, next func(huma.Context)) {
	c, op := callerOf(ctx.Context()), ctx.Operation()
	isSecret := func(text string) bool { return consensus.IsSecret(c.state, text) }
	if c.role == atollpb.Role_ROLE_OWNER {
		isSecret = secrettext.Contains
	} else if rank(c.role) < rank(atollpb.Role_ROLE_OPERATOR) {
		next(ctx)
		return
	}
	var body any
	_ = json.Unmarshal(c.body, &body) // Huma reports a syntax error later.
	location := secretIn(isSecret, op.OperationID, "body", body)
	u := ctx.URL()
	query := u.Query()
	for _, p := range op.Parameters {
		values := query[p.Name]
		if p.In == "path" {
			values = []string{ctx.Param(p.Name)}
		}
		if !mayHoldSecret(op.OperationID, p.Name) && slices.ContainsFunc(values, isSecret) {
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
func secretIn(isSecret func(string) bool, operation, location string, value any) string {
	switch v := value.(type) {
	case string:
		if isSecret(v) {
			return location
		}
	case []any:
		for _, element := range v {
			if at := secretIn(isSecret, operation, location, element); at != "" {
				return at
			}
		}
	case map[string]any:
		for key, field := range v {
			if field != nil && isSecret(key) { // null removes a label
				return location
			}
			if !hasFreeKeys(location) && mayHoldSecret(operation, key) {
				continue
			}
			if at := secretIn(isSecret, operation, location+"."+key, field); at != "" {
				return at
			}
		}
	}
	return ""
}
