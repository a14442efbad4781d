package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestRotation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		old, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{Role: "read-only", Label: "app"})
		if err != nil {
			t.Fatal(err)
		}
		key := adminapi.WithIdempotencyKey("a-key-of-16-bytes")
		var first adminapi.CreatedTokenReply
		for i := range 2 {
			next, err := w.client.RotateToken(ctx, "acme", old.Token.ID, adminapi.RotateToken{OverlapMs: 60_000}, key)
			if err != nil || next.Token.Role != "read-only" || next.Token.Label != "app" || next.Token.Secret == "" || next.Token.ID == old.Token.ID {
				t.Fatalf("rotated %+v, %v", next, err)
			}
			if i == 1 && (!next.Repeated || next.Token.ID != first.Token.ID || next.Token.Secret != first.Token.Secret) {
				t.Errorf("a retry answers %+v, the first time %+v", next, first)
			}
			first = next
		}
		was, err := w.client.Token(ctx, "acme", old.Token.ID)
		if err != nil || was.ReplacedBy != first.Token.ID || was.ExpiresAt == nil || time.Until(*was.ExpiresAt) > time.Minute {
			t.Errorf("the old token %+v, %v", was, err)
		}
		if _, err := w.client.RotateToken(ctx, "acme", old.Token.ID, adminapi.RotateToken{}); codeOf(err) != adminapi.CodePrecondition || !strings.Contains(err.Error(), first.Token.ID) {
			t.Errorf("rotated twice: %v", err)
		}
		if _, err := w.client.RotateToken(ctx, raftfsm.DefaultNamespace, first.Token.ID, adminapi.RotateToken{}); codeOf(err) != adminapi.CodeNotFound {
			t.Errorf("another namespace's token: %v", err)
		}
		chosen, err := w.client.RotateToken(ctx, "acme", first.Token.ID, adminapi.RotateToken{Secret: "0123456789abcdef", Label: "new"})
		if err != nil || chosen.Token.Secret != "0123456789abcdef" || chosen.Token.Label != "new" {
			t.Errorf("rotated to a chosen secret %+v, %v", chosen, err)
		}
		if _, err := w.client.Token(ctx, "acme", first.Token.ID); codeOf(err) != adminapi.CodeNotFound {
			t.Errorf("without an overlap the old token is there: %v", err)
		}
	})
}

// The last admin can rotate its own token, and continue with the new one.
func TestAdminRotatesItself(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		next, err := w.client.RotateToken(t.Context(), raftfsm.DefaultNamespace, "root", adminapi.RotateToken{})
		if err != nil || next.Token.Role != "admin" {
			t.Fatalf("rotated %+v, %v", next, err)
		}
		if _, err := w.client.Cluster(t.Context()); codeOf(err) != adminapi.CodeUnauthorized {
			t.Errorf("the old token: %v", err)
		}
		c := w.clientFor(next.Token.Secret)
		if _, err := c.Cluster(t.Context()); err != nil {
			t.Errorf("the new token: %v", err)
		}
		if _, err := c.RevokeToken(t.Context(), raftfsm.DefaultNamespace, next.Token.ID); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("revoked the last admin: %v", err)
		}
		if _, err := c.UpdateToken(t.Context(), raftfsm.DefaultNamespace, next.Token.ID, adminapi.UpdateToken{ExpiresAt: "2100-01-01T00:00:00Z"}); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("an end for the last admin: %v", err)
		}
	})
}

func TestUpdateToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		made, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{Label: "one"})
		if err != nil {
			t.Fatal(err)
		}
		out, err := w.client.UpdateToken(ctx, "acme", made.Token.ID, adminapi.UpdateToken{ExpiresAt: "2100-01-01T00:00:00Z"})
		if err != nil || out.Token.Label != "one" || out.Token.ExpiresAt.Year() != 2100 {
			t.Errorf("updated %+v, %v", out, err)
		}
		out, err = w.client.UpdateToken(ctx, "acme", made.Token.ID, adminapi.UpdateToken{ExpiresAt: "never", Label: new("")}, adminapi.WithIfMatch(out.Token.ModifiedRevision))
		if err != nil || out.Token.Label != "" || out.Token.ExpiresAt != nil {
			t.Errorf("updated %+v, %v", out, err)
		}
		for _, at := range []string{"soon", "2001-01-01T00:00:00Z", "1901-01-01T00:00:00Z"} {
			if _, err := w.client.UpdateToken(ctx, "acme", made.Token.ID, adminapi.UpdateToken{ExpiresAt: at}); codeOf(err) != adminapi.CodeInvalid || !strings.Contains(err.Error(), "expires_at") {
				t.Errorf("expires_at %q: %v", at, err)
			}
		}
	})
}

// encoding/json can encode years up to 9999. Every operation refuses a later expiry. If an earlier release has stored
// one, it is shown as the latest possible time.
func TestExpiryBeyondJSON(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		acme := w.must(&raftfsm.CreateNamespace{Name: "acme"})
		made, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{})
		if err != nil {
			t.Fatal(err)
		}
		gone := w.must(&raftfsm.CreateNamespace{Name: "gone"})
		w.must(&raftfsm.DeleteNamespace{ID: gone.NamespaceID, PurgeAtMs: 1 << 60})
		before := w.State().Revision()
		const late, last = "9999-12-31T23:59:59-01:00", "9999-12-31T23:59:59.999Z"
		for _, c := range []struct{ method, path, body, at string }{
			{"POST", "/v1/namespaces/acme/tokens", `{"expires_at":"` + late + `"}`, "body.expires_at"},
			{"PATCH", "/v1/namespaces/acme/tokens/" + made.Token.ID, `{"expires_at":"` + late + `"}`, "body.expires_at"},
			{"POST", "/v1/namespaces", `{"name":"x","token":{"expires_at":"` + late + `"}}`, "body.token.expires_at"},
			{"POST", fmt.Sprintf("/v1/deleted-namespaces/%d/undelete", gone.NamespaceID), `{"token":{"expires_at":"` + late + `"}}`, "body.token.expires_at"},
		} {
			_, p := w.request(c.method, c.path, c.body)
			if p.Status != 422 || len(p.Errors) != 1 || p.Errors[0].Location != c.at || !strings.Contains(p.Detail, last) {
				t.Errorf("%s %s: %+v", c.method, c.path, p)
			}
		}
		if now := w.State().Revision(); now != before {
			t.Errorf("a refused request changed the state: revision %d, was %d", now, before)
		}
		if out, err := w.client.UpdateToken(ctx, "acme", made.Token.ID, adminapi.UpdateToken{ExpiresAt: last}); err != nil || out.Token.ExpiresAt.Year() != 9999 {
			t.Errorf("the last time that it takes: %+v, %v", out, err)
		}

		old := raftfsm.NewToken{ID: "old", Hash: make([]byte, raftfsm.HashBytes), Role: atollpb.Role_ROLE_READ_ONLY, ExpiresMs: 1 << 60}
		w.must(&raftfsm.CreateToken{NamespaceID: acme.NamespaceID, Token: old})
		if list, err := w.client.Tokens(ctx, "acme"); err != nil || len(list) != 2 || list[0].ExpiresAt.Format(time.RFC3339Nano) != last {
			t.Errorf("tokens %+v, %v", list, err)
		}
		if list, err := w.client.DeletedNamespaces(ctx); err != nil || len(list) != 1 || list[0].PurgeAt.Format(time.RFC3339Nano) != last {
			t.Errorf("deleted namespaces %+v, %v", list, err)
		}
		err = w.client.WatchChanges(ctx, before, func(c adminapi.StateChange) error {
			if len(c.Tokens) == 1 && c.Tokens[0].ID == "old" {
				return errEnough
			}
			return nil
		})
		if !errors.Is(err, errEnough) {
			t.Errorf("watch: %v", err)
		}
	})
}

// A retry returns the secret again, even on a metadata node that has only the replicated state. Yet the secret can't be
// derived from the log or the state, although they contain the cluster's key.
func TestMadeSecretsAreShownAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		const key = "a-key-that-nobody-can-guess"
		one, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{Label: "x"}, adminapi.WithIdempotencyKey(key))
		if err != nil || one.Token.Secret == "" {
			t.Fatalf("made %+v, %v", one, err)
		}
		w.serve(0) // another node, over the same state
		other := w.clientFor(adminSecret)
		two, err := other.CreateToken(ctx, "acme", adminapi.CreateToken{Label: "x"}, adminapi.WithIdempotencyKey(key))
		if err != nil || !two.Repeated || two.Token.Secret != one.Token.Secret || two.Token.ID != one.Token.ID {
			t.Fatalf("a retry answers %+v, the first time %+v: %v", two, one, err)
		}
		if _, err := other.CreateToken(ctx, "acme", adminapi.CreateToken{Label: "y"}, adminapi.WithIdempotencyKey(key)); codeOf(err) != adminapi.CodeRequestReused {
			t.Errorf("another request with the key: %v", err)
		}
		fresh, err := other.CreateToken(ctx, "acme", adminapi.CreateToken{Label: "x"}, adminapi.WithIdempotencyKey(key+"2"))
		if err != nil || fresh.Token.Secret == one.Token.Secret {
			t.Errorf("another key made %+v, %v", fresh, err)
		}
		var snapshot bytes.Buffer
		if err := w.fsm.State().WriteSnapshot(&snapshot); err != nil {
			t.Fatal(err)
		}
		proposed := fmt.Sprintf("%+v", w.proposed)
		for _, leak := range []string{key, one.Token.Secret, strings.TrimPrefix(one.Token.Secret, "atoll_")} {
			if bytes.Contains(snapshot.Bytes(), []byte(leak)) || strings.Contains(proposed, leak) {
				t.Errorf("%q is in the state or the log", leak)
			}
		}
		// The stored request id doesn't yield the secret.
		for _, p := range w.proposed {
			if p.RequestID != "" && consensus.DeriveSecret(w.fsm.State().Cluster().TokenKey, "root", p.RequestID, one.Token.ID) == one.Token.Secret {
				t.Error("the request id makes the secret")
			}
		}
		// A secret that the caller chose is returned again too, because the retry has the same body.
		const secret = "0123456789abcdef"
		for range 2 {
			out, err := other.CreateToken(ctx, "acme", adminapi.CreateToken{Secret: secret}, adminapi.WithIdempotencyKey(key+"3"))
			if err != nil || out.Token.Secret != secret {
				t.Errorf("a chosen secret: %+v, %v", out, err)
			}
		}
	})
}

// Two callers that use the same Idempotency-Key get different secrets.
func TestMadeSecretsAreOfTheirCaller(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		a := &api{Config: Config{Consensus: w}}
		secrets := map[string]bool{}
		for _, id := range []string{"root", "other", "root"} {
			ctx := context.WithValue(t.Context(), callerKey{}, caller{state: w.State(), tokenID: id})
			made, refusal := a.newToken(ctx, &adminapi.CreateToken{}, ChangeParams{IdempotencyKey: "a-key-of-16-bytes"})
			if refusal != nil {
				t.Fatal(refusal)
			}
			secrets[made.secret("id")] = true
		}
		if len(secrets) != 2 {
			t.Errorf("%d secrets of two callers", len(secrets))
		}
	})
}

// A secret is returned only if it matches the token's hash.
func TestAnotherSecretIsNotShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		state := w.State()
		n, result := state.NamespaceByName(raftfsm.DefaultNamespace), raftfsm.Result{TokenIDs: []string{"root"}}
		for secret, want := range map[string]string{adminSecret: adminSecret, "another": ""} {
			made := pendingToken{secret: func(string) string { return secret }}
			if got := createdToken(state, n, result, made); got.ID != "root" || got.Secret != want {
				t.Errorf("%q: %+v", secret, got)
			}
		}
	})
}

// A retried creation gets the original reply, even if the namespace has been renamed or deleted since.
func TestCreateTokenIsRetried(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		key := adminapi.WithIdempotencyKey("a-key-of-16-bytes")
		first, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{}, key)
		if err != nil {
			t.Fatal(err)
		}
		w.must(&raftfsm.UpdateNamespace{ID: id, Name: "new"})
		again, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{}, key)
		if err != nil || !again.Repeated || again.Token.ID != first.Token.ID || again.Token.Secret != first.Token.Secret || again.Token.Namespace != "new" {
			t.Errorf("after a renaming: %+v, %v", again, err)
		}
		w.must(&raftfsm.DeleteNamespace{ID: id})
		if _, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{}, key); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("after the deletion: %v", err)
		}
		if _, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{}, adminapi.WithIdempotencyKey("another-16-byte-key")); codeOf(err) != adminapi.CodeNotFound {
			t.Errorf("a first request for what is gone: %v", err)
		}
	})
}

// TestRolesOfTheAPI sends every operation with every role, and checks which roles are allowed.
func TestRolesOfTheAPI(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve(time.Hour)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		dead := w.must(&raftfsm.CreateNamespace{Name: "dead"}).NamespaceID
		w.must(&raftfsm.DeleteNamespace{ID: dead, PurgeAtMs: time.Now().Add(time.Hour).UnixMilli()})
		secrets := map[string]string{}
		for _, role := range []string{"viewer", "operator"} {
			made, err := w.client.CreateToken(t.Context(), raftfsm.DefaultNamespace, adminapi.CreateToken{Role: role})
			if err != nil {
				t.Fatal(err)
			}
			secrets[role] = made.Token.Secret
			if _, err := w.client.CreateToken(t.Context(), "acme", adminapi.CreateToken{Role: role}); codeOf(err) != adminapi.CodeInvalid {
				t.Errorf("a tenant's %s: %v", role, err)
			}
		}
		// Method and path, and the least role.
		for _, tt := range []struct{ request, role string }{
			{"GET /v1/namespaces", "viewer"}, {"GET /v1/namespaces/acme", "viewer"}, {"GET /v1/deleted-namespaces", "viewer"},
			{fmt.Sprintf("GET /v1/deleted-namespaces/%d", dead), "viewer"}, {"GET /v1/namespaces/__namespace/tokens", "viewer"},
			{"GET /v1/namespaces/__namespace/tokens/root", "viewer"}, {"GET /v1/nodes", "viewer"}, {"GET /v1/nodes/n1", "viewer"},
			{"GET /v1/groups", "viewer"}, {"GET /v1/cluster", "viewer"},
			{"POST /v1/namespaces", "operator"}, {"PATCH /v1/namespaces/acme", "operator"}, {"DELETE /v1/namespaces/nobody", "operator"},
			{fmt.Sprintf("POST /v1/deleted-namespaces/%d/undelete", id), "operator"}, {fmt.Sprintf("POST /v1/deleted-namespaces/%d/purge", id), "operator"},
			{"POST /v1/namespaces/acme/tokens", "operator"}, {"PATCH /v1/namespaces/acme/tokens/x", "operator"},
			{"POST /v1/namespaces/acme/tokens/x/rotate", "operator"}, {"DELETE /v1/namespaces/acme/tokens/x", "operator"},
			{"PATCH /v1/namespaces/__namespace", "admin"}, {"DELETE /v1/namespaces/__namespace", "admin"}, {"POST /v1/namespaces/%5F_namespace/tokens", "admin"},
			{"PATCH /v1/namespaces/default", "admin"}, {"POST /v1/namespaces/default/tokens", "admin"},
			{"PATCH /v1/namespaces/__namespace/tokens/x", "admin"}, {"POST /v1/namespaces/__namespace/tokens/x/rotate", "admin"},
			{"DELETE /v1/namespaces/__namespace/tokens/x", "admin"}, {"DELETE /v1/nodes/n9", "admin"}, {"POST /v1/groups/9/promote", "admin"},
		} {
			method, path, _ := strings.Cut(tt.request, " ")
			for _, role := range []string{"viewer", "operator"} {
				revision, body := w.fsm.State().Revision(), ""
				if method == "PATCH" || method == "POST" && !strings.HasSuffix(path, "/purge") {
					body = `{"bogus":1}`
				}
				resp, p := w.request(method, path, body, "Authorization: Bearer "+secrets[role])
				may := tt.role == "viewer" || tt.role == role
				if (resp.StatusCode == 403) == may || resp.StatusCode == 401 {
					t.Errorf("%s as %s: %d %s", tt.request, role, resp.StatusCode, p.Detail)
				}
				if !may && (!strings.Contains(p.Detail, "role "+tt.role) || p.Code() != adminapi.CodeForbidden || w.fsm.State().Revision() != revision) {
					t.Errorf("%s as %s: %+v", tt.request, role, p)
				}
			}
		}
		operator := w.clientFor(secrets["operator"])
		if _, err := operator.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "of-the-operator", Token: &adminapi.CreateToken{}}); err != nil {
			t.Errorf("an operator creates a namespace: %v", err)
		}
		if _, err := operator.CreateToken(t.Context(), "of-the-operator", adminapi.CreateToken{}); err != nil {
			t.Errorf("an operator creates a token: %v", err)
		}
		if resp, p := w.request("GET", "/v1/namespaces/__namespace/tokens", "", "Authorization: Bearer "+secrets["viewer"]); resp.StatusCode != 200 {
			t.Errorf("a viewer lists tokens: %+v", p)
		}
	})
}

// An operation that leastRole doesn't list requires admin. Among GET operations, that applies only to those that expose
// private keys or tenant data.
func TestRoleOfEveryOperation(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		var doc struct {
			Paths map[string]map[string]struct {
				OperationID string `json:"operationId"`
				Description string `json:"description"`
			} `json:"paths"`
		}
		w.get("/openapi.json", &doc)
		confidential := []string{"get-backup", "list-lost-writes", "list-keys", "get-key", "list-largest-keys", "list-hot-keys", "count-keys", "list-commands", "get-slowlog-arguments"}
		for path, methods := range doc.Paths {
			for method, op := range methods {
				if !secured(path) {
					continue
				}
				if role := leastRole(op.OperationID); (method == "get" && !slices.Contains(confidential, op.OperationID)) != (rank(role) == 1) {
					t.Errorf("%s %s takes the role %v", method, path, role)
				}
				if !strings.Contains(op.Description, "admin") {
					t.Errorf("%s %s says nothing of roles: %q", method, path, op.Description)
				}
			}
		}
		if leastRole("what-comes-next") != leastRole("promote") {
			t.Error("an unknown operation is open to others than admins")
		}
	})
}

func TestSecretBytesMin(t *testing.T) {
	if err := checkSecret("abc", 3); err != nil {
		t.Error(err)
	}
	if err := checkSecret("ab", 3); err == nil || !strings.Contains(err.Message, "3 to 512 bytes") {
		t.Errorf("a short secret: %v", err)
	}
}

// An admin may allow a short secret, for clients that bring theirs from another server.
func TestShortSecretFromElsewhere(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.serve(time.Hour)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		ctx, short := t.Context(), adminapi.CreateToken{Secret: "foo"}
		if _, err := w.client.CreateToken(ctx, "acme", short); codeOf(err) != adminapi.CodeInvalid {
			t.Errorf("a short secret: %v", err)
		}
		short.AllowShort = true
		if made, err := w.client.CreateToken(ctx, "acme", short); err != nil || made.Token.Secret != "foo" {
			t.Errorf("one that is allowed: %+v, %v", made, err)
		}
		operator, err := w.client.CreateToken(ctx, raftfsm.DefaultNamespace, adminapi.CreateToken{Role: "operator"})
		if err != nil {
			t.Fatal(err)
		}
		short.Secret = "bar"
		if _, err := w.clientFor(operator.Token.Secret).CreateToken(ctx, "acme", short); codeOf(err) != adminapi.CodeForbidden {
			t.Errorf("an operator's: %v", err)
		}
	})
}
