package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// addToken creates a token in a namespace, and the namespace if it is missing. It returns the token's secret, which is
// also its id.
func (w *world) addToken(namespace string, role atollpb.Role) string {
	w.t.Helper()
	if lookUp(w.fsm.State(), namespace) == nil {
		w.must(&raftfsm.CreateNamespace{Name: namespace})
	}
	state := w.fsm.State()
	secret := fmt.Sprintf("%s-%s-%d", namespace, roleWord(role), state.Revision())
	w.must(&raftfsm.CreateToken{NamespaceID: lookUp(state, namespace).Id, Token: raftfsm.NewToken{
		ID: secret, Hash: consensus.HashSecret(state.Cluster().TokenKey, secret), Role: role,
	}})
	return secret
}

// serveAs passes a request without a body to a handler.
func serveAs(h http.Handler, secret, method, path string) *httptest.ResponseRecorder {
	r, out := httptest.NewRequest(method, "http://localhost"+path, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+secret)
	h.ServeHTTP(out, r)
	return out
}

// securedOperations returns the operations of the OpenAPI document that need a token.
func securedOperations() (all []*huma.Operation) {
	for path, item := range (&api{}).registerAll(http.NewServeMux()).Paths {
		for _, op := range []*huma.Operation{item.Get, item.Put, item.Post, item.Patch, item.Delete} {
			if op != nil && secured(path) {
				all = append(all, op)
			}
		}
	}
	slices.SortFunc(all, func(a, b *huma.Operation) int { return strings.Compare(a.OperationID, b.OperationID) })
	return all
}

// probe calls an operation with a malformed query, which is rejected right after the check of the role. It returns the
// body of a 403 response, or "" if the role is sufficient.
func (w *world) probe(secret string, op *huma.Operation, namespace string) string {
	w.t.Helper()
	path := strings.NewReplacer("{name}", namespace, "{id}", "1", "{backup}", "latest").Replace(op.Path)
	out := serveAs(w.handler, secret, op.Method, path+"?%zz")
	if out.Code == http.StatusForbidden {
		return out.Body.String()
	}
	if !strings.Contains(out.Body.String(), "the query string is malformed") {
		w.t.Fatalf("%s on %s: %d %s", op.OperationID, namespace, out.Code, out.Body)
	}
	return ""
}

// The rules of the roles, written down independently of the code that enforces them.
var (
	tenantStatus  = []string{"get-namespace", "get-history"}
	tenantData    = []string{"list-keys", "get-key", "list-largest-keys", "list-hot-keys", "count-keys", "list-commands", "run-command", "get-slowlog-arguments"}
	adminReads    = slices.Concat(tenantData, []string{"get-backup", "list-lost-writes"})
	ownerTokens   = []string{"list-tokens", "get-token", "create-token", "update-token", "rotate-token", "revoke-token", "revoke-secret", "list-namespace-audit"}
	ownerRecovery = []string{"list-flushes", "unflush-namespace", "restore-namespace", "list-namespace-restores", "stop-namespace-restore"}
	operatorOnly  = []string{
		"create-namespace", "update-namespace", "delete-namespace", "undelete-namespace", "purge-namespace", "unflush-namespace",
		"restore-namespace", "stop-restore", "stop-namespace-restore", "create-token", "update-token", "rotate-token", "revoke-token", "revoke-secret",
	}
)

type roleCase struct {
	role atollpb.Role
	home string // the token's namespace
}

func (c roleCase) may(op *huma.Operation, namespace string) bool {
	id, named := op.OperationID, strings.Contains(op.Path, "{name}")
	reads := op.Method == http.MethodGet && !slices.Contains(adminReads, id)
	switch c.role {
	case atollpb.Role_ROLE_ADMIN:
		return true
	case atollpb.Role_ROLE_OPERATOR:
		return reads || slices.Contains(operatorOnly, id) && (!named || fullName(namespace) != raftfsm.DefaultNamespace)
	case atollpb.Role_ROLE_VIEWER:
		return reads
	}
	if !named || fullName(namespace) != fullName(c.home) {
		return id == "get-caller"
	}
	owner := c.role == atollpb.Role_ROLE_OWNER
	data := slices.Contains(tenantData, id) || id == "get-slowlog" || id == "delete-keys" && c.role != atollpb.Role_ROLE_READ_ONLY ||
		owner && slices.Contains(ownerRecovery, id)
	return slices.Contains(tenantStatus, id) || owner && slices.Contains(ownerTokens, id) || data && c.home != "suspended"
}

// TestP6EveryOperationWithEveryRole calls each operation of the OpenAPI document with each kind of token, on its own
// namespace, on foreign ones and on a missing one. get-caller must predict each outcome.
func TestP6EveryOperationWithEveryRole(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, operations := newWorld(t), securedOperations()
		w.must(&raftfsm.CreateNamespace{Name: "other"})
		w.must(&raftfsm.UpdateNamespace{ID: w.must(&raftfsm.CreateNamespace{Name: "suspended"}).NamespaceID, Suspended: raftfsm.On})
		for _, c := range sizetest.Sample(t, 2, []roleCase{
			{atollpb.Role_ROLE_READ_WRITE, "rules"},
			{atollpb.Role_ROLE_READ_ONLY, "acme"}, {atollpb.Role_ROLE_READ_WRITE, "acme"}, {atollpb.Role_ROLE_READ_WRITE, "suspended"},
			{atollpb.Role_ROLE_OWNER, "acme"}, {atollpb.Role_ROLE_OWNER, "suspended"},
			{atollpb.Role_ROLE_READ_ONLY, "default"}, {atollpb.Role_ROLE_READ_WRITE, "default"},
			{atollpb.Role_ROLE_VIEWER, "default"}, {atollpb.Role_ROLE_OPERATOR, "default"}, {atollpb.Role_ROLE_ADMIN, "default"},
		}) {
			secret := w.addToken(c.home, c.role)
			if c.home == "rules" { // The data node applies them. They grant no operation.
				w.must(&raftfsm.UpdateToken{TokenRef: raftfsm.TokenRef{ID: secret}, SetRules: true, Rules: "+@all ~* &*"})
			}
			for _, namespace := range []string{"acme", "ACME", "rules", "other", "suspended", "missing", "default", raftfsm.DefaultNamespace, anyNamespace} {
				w.serve(0) // with a full bucket
				caller, err := w.clientFor(secret).Caller(t.Context(), namespace)
				if err != nil || caller.Token.ID != secret || caller.Token.Namespace != fullName(c.home) || !slices.IsSorted(caller.Operations) {
					t.Fatalf("%s: %+v, %v", secret, caller, err)
				}
				for _, op := range operations {
					refusal, want := w.probe(secret, op, namespace), c.may(op, namespace)
					if listed := slices.Contains(caller.Operations, op.OperationID); (refusal == "") != want || listed != want {
						t.Errorf("%s with %s on %s: want allowed %v, but listed is %v, and the refusal %q", op.OperationID, secret, namespace, want, listed, refusal)
					}
					if rank(c.role) == 0 && fullName(namespace) != fullName(c.home) && refusal != w.probe(secret, op, "missing") {
						t.Errorf("%s with %s tells %s from a missing namespace: %s", op.OperationID, secret, namespace, refusal)
					}
				}
			}
		}
	})
}

func TestDescriptionsOfRoles(t *testing.T) {
	for _, op := range securedOperations() {
		for text, c := range map[string]roleCase{
			"viewer": {atollpb.Role_ROLE_VIEWER, "default"}, "operator": {atollpb.Role_ROLE_OPERATOR, "default"},
			"read-only": {atollpb.Role_ROLE_READ_ONLY, "acme"}, "read-write": {atollpb.Role_ROLE_READ_WRITE, "acme"}, "owner": {atollpb.Role_ROLE_OWNER, "acme"},
		} {
			if said := strings.Contains(op.Description, text) || strings.Contains(op.Description, "Any tenant"); said != c.may(op, "acme") {
				t.Errorf("%s is wrong about %s: %s", op.OperationID, text, op.Description)
			}
		}
	}
}

func TestTenantOutsideOfOperations(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		secret := w.addToken("acme", atollpb.Role_ROLE_READ_WRITE)
		for path, want := range map[string]int{
			"/v1/pprof/heap": 403, "/v1/pprof/cmdline": 403, "/v1/pprof/missing": 403, "/v1/watch": 403, "/v1/events": 403,
			"/v1/namespaces/acme/../default": 404, "/v1/namespaces/acme%2Ftokens": 403, "/v1/namespaces/default/nothing": 404,
			"/v1/namespaces/missing/nothing": 404, "/v1/namespaces/%61cme": 200,
		} {
			if out := serveAs(w.handler, secret, http.MethodGet, path); out.Code != want {
				t.Errorf("%s: %d %s, want %d", path, out.Code, out.Body, want)
			}
		}
	})
}

func TestTenantSeesNothingOfTheOperator(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		disk := []raftfsm.SetLabel{{Key: "disk", Value: "nvme"}}
		w.must(&raftfsm.ConfigureGroup{GroupID: 1, Labels: &disk})
		w.must(&raftfsm.CreateNamespace{Name: "acme", Labels: []raftfsm.SetLabel{{Key: "pays", Value: "late"}}, GroupSelector: disk, Group: 1})
		if _, err := w.client.UpdateNamespace(t.Context(), "acme", adminapi.UpdateNamespace{Limits: map[string]*adminapi.SetLimit{"keys": {Hard: 7}}}); err != nil {
			t.Fatal(err)
		}
		secret := w.addToken("acme", atollpb.Role_ROLE_READ_ONLY)
		out := serveAs(w.handler, secret, http.MethodGet, "/v1/namespaces/acme")
		var n adminapi.Namespace
		if err := json.Unmarshal(out.Body.Bytes(), &n); err != nil || n.Name != "acme" || n.Limits["keys"].Hard != 7 {
			t.Fatalf("%s: %v", out.Body, err)
		}
		if n.Labels != nil || n.Group != 0 || n.GroupSelector != nil || n.ModifiedRevision != 0 || out.Header().Get("ETag") != "" {
			t.Errorf("a tenant sees %s, and the headers %v", out.Body, out.Header())
		}
		if tenantView(&adminapi.Namespace{Move: &adminapi.Move{}}).Move != nil {
			t.Error("a tenant sees its move")
		}
		caller, err := w.clientFor(secret).Caller(t.Context(), "")
		if err != nil || !slices.Contains(caller.Operations, "get-namespace") || caller.Token.ModifiedRevision != 0 {
			t.Errorf("%+v, %v", caller, err)
		}
	})
}

// A token follows its namespace through a rename, and doesn't reach the next namespace that takes the old name.
func TestTenantAfterRenameAndDeletion(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		tenant := w.clientFor(w.addToken("acme", atollpb.Role_ROLE_READ_WRITE))
		id := lookUp(w.fsm.State(), "acme").Id
		w.must(&raftfsm.UpdateNamespace{ID: id, Name: "renamed"})
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		if _, err := tenant.Namespace(t.Context(), "acme"); codeOf(err) != adminapi.CodeForbidden {
			t.Errorf("the old name: %v", err)
		}
		if _, err := tenant.Namespace(t.Context(), "renamed"); err != nil {
			t.Errorf("the new name: %v", err)
		}
		w.must(&raftfsm.DeleteNamespace{ID: id, PurgeAtMs: time.Now().Add(time.Hour).UnixMilli()})
		if _, err := tenant.Caller(t.Context(), ""); codeOf(err) != adminapi.CodeUnauthorized {
			t.Errorf("after the deletion: %v", err)
		}
	})
}

func TestTenantsDontDisplaceLastUses(t *testing.T) {
	a := &api{Config: Config{Now: time.Now}}
	a.recordTokenUse(caller{tokenID: "root"})
	for i := range usesMax + 1 {
		a.recordTokenUse(caller{principal: principal{tenant: "acme"}, tokenID: fmt.Sprint(i)})
	}
	if uses := a.localTokenUsage(); uses["root"] == nil || uses[fmt.Sprint(usesMax)] == nil || len(uses) > usesMax+1 {
		t.Errorf("%d uses; the admin's is %v", len(uses), uses["root"])
	}
}
