package admin

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// registerTenantData registers the operations on a namespace's keys, commands and slow log. The primary of the
// namespace's group executes them.
func (a *api) registerTenantData(h huma.API) {
	registerAccess(h, http.MethodGet, "/keys", "list-keys", "List a page of a namespace's keys", a.listKeys)
	registerAccess(h, http.MethodGet, "/keys/value", "get-key", "Show a page of a key's value", a.getKey)
	registerAccess(h, http.MethodGet, "/keys/largest", "list-largest-keys", "List the largest keys of a sample", a.listLargestKeys)
	registerAccess(h, http.MethodGet, "/keys/hot", "list-hot-keys", "Count the uses of keys for a while, and list the most used", a.listHotKeys)
	registerAccess(h, http.MethodGet, "/keys/count", "count-keys", "Count the keys with a prefix or a pattern, in steps", a.countKeys)
	registerAccess(h, http.MethodPost, "/keys/delete", "delete-keys", "Delete the keys with a prefix or a pattern, in steps", a.deleteKeys)
	registerAccess(h, http.MethodPost, "/commands", "run-command", "Run a Redis command in a namespace", a.runCommand)
	registerAccess(h, http.MethodGet, "/commands", "list-commands", "List the commands that the caller can run", a.listCommands)
	registerAccess(h, http.MethodGet, "/slowlog", "get-slowlog", "Show a namespace's slow log without arguments", a.getSlowLog)
	registerAccess(h, http.MethodGet, "/slowlog/arguments", "get-slowlog-arguments", "Show a namespace's slow log with arguments", a.getSlowLogArguments)
	for _, record := range []string{"Key", "DeleteKeys"} {
		kind := h.OpenAPI().Components.Schemas.Map()[record].Properties["type"]
		kind.Enum = keyType("").Schema(nil).Enum
		kind.PrecomputeMessages()
	}
}

// keyType is the name of a data type. Its schema lists the names in the table of types.
type keyType string

// Schema implements huma.SchemaProvider.
func (keyType) Schema(huma.Registry) *huma.Schema {
	s := &huma.Schema{Type: huma.TypeString}
	for _, name := range keytype.APINames() {
		s.Enum = append(s.Enum, name)
	}
	return s
}

// registerAccess is like register for a path below a namespace, and documents the errors that access adds.
func registerAccess[I, O any](h huma.API, method, path, id, summary string, f func(context.Context, *I) (*O, error)) {
	op := operation(method, "/v1/namespaces/{name}"+path, id, summary)
	op.Errors = append(op.Errors, http.StatusConflict, http.StatusTooManyRequests)
	if method != http.MethodGet {
		op.Middlewares = append(op.Middlewares, refuseIdempotencyKey)
	}
	registerOperation(h, op, f)
}

// refuseIdempotencyKey rejects the header, because data nodes don't remember requests: a retry would run again.
func refuseIdempotencyKey(ctx huma.Context, next func(huma.Context)) {
	if ctx.Header(adminapi.IdempotencyKey) != "" {
		refuse(ctx, refuseAt("header."+adminapi.IdempotencyKey, "this operation doesn't support idempotency keys: a retry would run it again"))
		return
	}
	next(ctx)
}

// auditReadKeys is the audit log's description of every request that shows keys or values.
const auditReadKeys = "read keys"

// DatabaseInput selects a database of a namespace.
type DatabaseInput struct {
	NamespaceInput
	DB uint32 `query:"db" maximum:"15" doc:"the database's number; must be 0 if the namespace is in cluster mode or ignores SELECT"`
}

// PrefixInput selects a step of a scan of a database.
type PrefixInput struct {
	DatabaseInput
	Prefix string `query:"prefix" doc:"only keys that begin with this text, in which \\xHH stands for one byte; it is not a pattern"`
	After  string `query:"after" doc:"the next value of the previous response; omit it to start from the beginning"`
}

func (in *PrefixInput) accessRequest(op atollpb.AccessOp) *atollpb.AccessRequest {
	return &atollpb.AccessRequest{Op: op, Db: in.DB, Subject: []byte(adminapi.Unescape(in.Prefix)), After: adminapi.Escape(in.After)}
}

// SelectionInput selects a step of a scan of the keys that meet all its conditions.
type SelectionInput struct {
	PrefixInput
	Pattern string  `query:"pattern" maxLength:"1024" doc:"only keys whose whole name matches this pattern, as in SCAN MATCH; \\xHH stands for one byte, and is never a wildcard"`
	Type    keyType `query:"type" doc:"only keys of this type"`
}

func (in *SelectionInput) accessRequest(op atollpb.AccessOp) *atollpb.AccessRequest {
	r := in.PrefixInput.accessRequest(op)
	r.Pattern, r.Type = unescapePattern(in.Pattern), string(in.Type)
	return r
}

// unescapePattern is like adminapi.Unescape, but a byte that was written as \xHH matches only itself.
func unescapePattern(text string) (pattern []byte) {
	for text != "" {
		size := len(`\xHH`)
		c := adminapi.Unescape(text[:min(size, len(text))])
		if len(text) < size || len(c) > 1 {
			if size = 1; strings.HasPrefix(text, `\\`) { // The second backslash begins nothing.
				size = 2
			}
			c = text[:size]
		} else if strings.Contains(`*?[]\^-`, c) {
			pattern = append(pattern, '\\')
		}
		pattern, text = append(pattern, c...), text[size:]
	}
	return pattern
}

// laterOption names an option of the request that a data node without feature.TenantDataOptions would ignore, or returns "".
func laterOption(r *atollpb.AccessRequest) string {
	switch {
	case len(r.Pattern) > 0:
		return "selecting keys by a pattern"
	case r.Folders:
		return "listing folders"
	case r.Type != "" && r.Op != atollpb.AccessOp_ACCESS_OP_LIST_KEYS:
		return "counting or deleting keys by type"
	}
	return ""
}

type listKeysInput struct {
	SelectionInput
	Folders bool `query:"folders" doc:"list the keys that have a colon after the prefix as one folder for each name up to that colon"`
}

func (a *api) listKeys(ctx context.Context, in *listKeysInput) (*reply[adminapi.KeyList], error) {
	r := in.accessRequest(atollpb.AccessOp_ACCESS_OP_LIST_KEYS)
	r.Folders = in.Folders
	return access[adminapi.KeyList](ctx, a, in.Name, auditReadKeys, r)
}

type getKeyInput struct {
	DatabaseInput
	Key   string `query:"key" doc:"the key's name, in which \\xHH stands for one byte"`
	After string `query:"after" doc:"the next value of the previous page; omit it to start from the beginning"`
}

func (a *api) getKey(ctx context.Context, in *getKeyInput) (*reply[adminapi.KeyValue], error) {
	page := PrefixInput{in.DatabaseInput, in.Key, in.After}
	return access[adminapi.KeyValue](ctx, a, in.Name, auditReadKeys, page.accessRequest(atollpb.AccessOp_ACCESS_OP_GET_KEY))
}

func (a *api) listLargestKeys(ctx context.Context, in *DatabaseInput) (*reply[adminapi.LargestKeys], error) {
	return access[adminapi.LargestKeys](ctx, a, in.Name, auditReadKeys, &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS, Db: in.DB})
}

func (a *api) countKeys(ctx context.Context, in *SelectionInput) (*reply[adminapi.KeyCount], error) {
	return access[adminapi.KeyCount](ctx, a, in.Name, auditReadKeys, in.accessRequest(atollpb.AccessOp_ACCESS_OP_COUNT_KEYS))
}

type deleteKeysInput struct {
	NamespaceInput
	Body adminapi.DeleteKeys
}

func (a *api) deleteKeys(ctx context.Context, in *deleteKeysInput) (*reply[adminapi.KeyCount], error) {
	step := SelectionInput{PrefixInput{DatabaseInput{DB: in.Body.DB}, in.Body.Prefix, in.Body.After}, in.Body.Pattern, keyType(in.Body.Type)}
	r := step.accessRequest(atollpb.AccessOp_ACCESS_OP_DELETE_KEYS)
	if len(r.Subject) == 0 && strings.Trim(string(r.Pattern), "*") == "" {
		return nil, refuseAt("body.prefix", "give a prefix, or a pattern other than *; to delete all keys, run FLUSHDB")
	}
	r.MayWrite = mayWrite(ctx)
	return access[adminapi.KeyCount](ctx, a, in.Name, "delete keys", r)
}

type runCommandInput struct {
	NamespaceInput
	Body adminapi.RunCommand
}

// runCommand first asks the data node for the command's name, because the audit record must precede the command and
// must not contain text that the caller has chosen. A tenant's commands are not audited, so they skip that step.
func (a *api) runCommand(ctx context.Context, in *runCommandInput) (*reply[adminapi.Reply], error) {
	r := &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_NAME_COMMAND, Db: in.Body.DB, Subject: []byte(in.Body.Command)}
	var name string
	if !callerOf(ctx).isTenant() {
		named, err := access[adminapi.CommandHelp](ctx, a, in.Name, "", r)
		if err != nil {
			return nil, err
		}
		name = named.Body.Name
	}
	r.Op, r.MayWrite = atollpb.AccessOp_ACCESS_OP_RUN_COMMAND, mayWrite(ctx)
	return access[adminapi.Reply](ctx, a, in.Name, "run "+cmp.Or(name, "unknown command"), r)
}

func (a *api) listCommands(ctx context.Context, in *NamespaceInput) (*reply[adminapi.CommandList], error) {
	return access[adminapi.CommandList](ctx, a, in.Name, "", &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_LIST_COMMANDS, MayWrite: mayWrite(ctx)})
}

func (a *api) getSlowLog(ctx context.Context, in *NamespaceInput) (*reply[adminapi.SlowLog], error) {
	return access[adminapi.SlowLog](ctx, a, in.Name, "", &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_SLOWLOG})
}

func (a *api) getSlowLogArguments(ctx context.Context, in *NamespaceInput) (*reply[adminapi.SlowLog], error) {
	return access[adminapi.SlowLog](ctx, a, in.Name, "read slow log", &atollpb.AccessRequest{Op: atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS})
}

// mayWrite reports whether the caller's role may change a namespace's data.
func mayWrite(ctx context.Context) bool {
	role := callerOf(ctx).role
	return role == atollpb.Role_ROLE_READ_WRITE || role == atollpb.Role_ROLE_OWNER || role == atollpb.Role_ROLE_ADMIN
}
