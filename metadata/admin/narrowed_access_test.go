package admin

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const narrowsAccess = `"narrows_access":true`

func (w *world) change(method, path, body, idempotencyKey string) (response string) {
	w.t.Helper()
	r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+adminSecret)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set(adminapi.IdempotencyKey, idempotencyKey)
	out := httptest.NewRecorder()
	w.handler.ServeHTTP(out, r)
	if out.Code != http.StatusOK {
		w.t.Fatalf("%s %s %s: %d %s", method, path, body, out.Code, out.Body)
	}
	return out.Body.String()
}

func TestP3EveryOperationReportsNarrowedAccess(t *testing.T) {
	simulate(t, func(t *testing.T) {
		// The operations whose examples end or narrow access.
		narrowing := []string{
			"revoke-token", "revoke-secret", "rotate-token", "update-token", "update-namespace", "delete-namespace", "update-cluster", "remove-sign-in-rule", "revoke-person",
		}
		for _, op := range sizetest.Sample(t, 6, auditedOperations(t)) {
			w := newWorld(t)
			status, body := w.send(op, w.prepareAudited(op))
			if status != http.StatusOK || strings.Contains(string(body), narrowsAccess) != slices.Contains(narrowing, op.OperationID) {
				t.Errorf("%s answered %d %.200q", op.OperationID, status, body)
			}
		}
	})
}

func TestP3OnlyNarrowingChangesAreReported(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.setTeam("acme", "shop")
		const namespace, rule = "PATCH /v1/namespaces/acme", "POST /v1/sign-in-rules"
		token := namespace + "/tokens/" + w.tokenBy(adminSecret, "acme", adminapi.CreateToken{}).ID
		for i, step := range []struct {
			request, body string
			narrows       bool
		}{
			{token, `{"label":"a","user":"a","rules":"+@all"}`, false},
			{token, `{"rules":"-get -set"}`, true},
			{token, `{"rules":"-get -set"}`, false},
			{token, `{"rules":"-set"}`, false},
			{token, `{"rules":"~a:b ~a:c*"}`, true},
			{token, `{"rules":"~a:* ~b?"}`, false},
			{token, `{"rules":"~b? ~a:* ~c"}`, false},
			{token, `{"rules":"~b? %R~a:* ~c"}`, true},
			{token, `{"rules":"&a*"}`, true},
			{token, `{"rules":"&a* &b"}`, false},
			{token, `{"rules":"&b"}`, true},
			{token, `{"rules":""}`, false},
			{token, `{"expires_at":"2100-01-01T00:00:00Z"}`, true},
			{token, `{"expires_at":"2200-01-01T00:00:00Z"}`, false},
			{token, `{"expires_at":"2150-01-01T00:00:00Z"}`, true},
			{token, `{"expires_at":"never"}`, false},
			{namespace, `{"suspended":true}`, true},
			{namespace, `{"suspended":false}`, false},
			{namespace, `{"read_only":true}`, true},
			{namespace, `{"labels":{"team":"blog"},"limits":{"keys":{"hard":1}}}`, false},
			{rule, `{"name":"a","claims":{"a":"b"},"role":"read-only","namespace_labels":{"team":"blog"}}`, false},
			{rule, `{"name":"a","claims":{"a":"b"},"role":"owner","namespace_labels":{"team":"blog"}}`, false},
			{rule, `{"name":"a","claims":{"a":"b"},"role":"read-write","namespace_labels":{"team":"blog"}}`, true},
			{namespace, `{"labels":{"other":"label"}}`, false},
			{namespace, `{"labels":{"team":null}}`, true},
			{rule, `{"name":"a","claims":{"a":"b"},"role":"read-write","namespace_labels":{"team":"shop"}}`, true},
			{rule, `{"name":"b","claims":{"email":"b","c":"d"},"role":"admin"}`, false},
			{rule, `{"name":"b","claims":{"email":"b"},"role":"admin","allow_unverified_email":true}`, false},
			{rule, `{"name":"b","claims":{"email":"b"},"role":"admin"}`, true},
			{rule, `{"name":"b","claims":{"email":"c"},"role":"admin"}`, true},
			{"PATCH /v1/cluster", `{"require_token":true}`, true},
			{"PATCH /v1/cluster", `{"require_token":false}`, false},
		} {
			method, path, _ := strings.Cut(step.request, " ")
			for _, attempt := range []string{"request", "retry"} {
				response := w.change(method, path, step.body, strings.Repeat("k", adminapi.IdempotencyKeyBytesMin+i))
				if strings.Contains(response, narrowsAccess) != step.narrows {
					t.Errorf("the %s of %s was answered %.100s", attempt, step.body, response)
				}
			}
		}
	})
}

func TestP3SignOutReportsItsTemporaryTokens(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		w.setTeam("acme", "shop")
		w.setRule("shop", "groups=shop", "operator")
		w.lag.Nodes = []string{"n2"}
		idle, prompting := w.sessionOf(p, oidctest.Bob), w.sessionOf(p, oidctest.Bob)
		w.tokenBy(prompting, "acme", adminapi.CreateToken{Label: clitoken.LabelCLI, ExpiresAt: new(time.Now().Add(time.Hour))})
		for _, session := range []string{idle, prompting} {
			response := w.change(http.MethodPost, adminapi.EndSignInPath, `{"token":"`+session+`"}`, "")
			if strings.Contains(response, "some live data nodes") != (session == prompting) {
				t.Errorf("got %s", response)
			}
		}
	})
}

func TestP3TokensDatedAhead(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		w.setRule("all", "sub=subject", "admin")
		now := time.Now()
		var err error
		w.signIn, err = signin.New(w.signIn.Config, func() time.Time { return now })
		w.succeeds(err)
		w.serve(time.Hour)
		dated := func(ahead time.Duration) string {
			return p.Token(oidctest.Claims{"iat": now.Add(ahead).Unix(), "exp": now.Add(ahead + time.Hour).Unix()})
		}
		for _, ahead := range []time.Duration{2 * time.Minute, 365 * 24 * time.Hour} {
			w.wantGet(dated(ahead), "/v1/caller", 401, "in the future")
		}
		skewed := dated(time.Minute)
		w.wantGet(skewed, "/v1/caller", 200, "")
		w.succeeds(errorOf(w.client.RevokePerson(t.Context(), "subject")))
		w.wantGet(skewed, "/v1/caller", 401, "revoked")
		now = now.Add(30 * time.Minute)
		w.wantGet(skewed, "/v1/caller", 401, "revoked")
		w.wantGet(dated(time.Minute), "/v1/caller", 200, "")
	})
}
