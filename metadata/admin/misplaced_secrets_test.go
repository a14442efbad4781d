package admin

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// Each operation refuses a secret in each parameter of its path and in each text of its body, without quoting it.
func TestNoOperationTakesAMisplacedSecret(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, sent := newWorld(t), 0
		w.proposed = nil
		parameter, text := regexp.MustCompile(`\{\w+\}`), regexp.MustCompile(`"(\w+)":"([^"]*)"`)
		for _, secret := range []string{adminSecret, consensus.NewSecret(), mtls.JoinToken{InviteID: "0123456789abcdef"}.String()} {
			for _, op := range securedOperations() {
				body := ""
				if op.RequestBody != nil {
					data, err := json.Marshal(op.RequestBody.Content["application/json"].Example)
					if err != nil {
						t.Fatal(err)
					}
					body = string(data)
				}
				try := func(path, body string) {
					sent++
					_, p := w.request(op.Method, parameter.ReplaceAllString(path, "1"), body)
					if !strings.Contains(p.Detail, consensus.MisplacedSecret) || strings.Contains(p.Detail, secret) {
						t.Errorf("%s %s %s: %+v", op.OperationID, path, body, p)
					}
				}
				for _, name := range parameter.FindAllString(op.Path, -1) {
					if op.OperationID != "revoke-token" || name != "{id}" {
						try(strings.Replace(op.Path, name, secret, 1), body)
					}
				}
				for _, at := range text.FindAllStringSubmatchIndex(body, -1) {
					if !mayHoldSecret(op.OperationID, body[at[2]:at[3]]) {
						try(op.Path, body[:at[4]]+secret+body[at[5]:])
					}
				}
			}
		}
		if sent < 200 || len(w.proposed) > 0 {
			t.Errorf("%d requests, %d proposals", sent, len(w.proposed))
		}
	})
}

// A token can't make the name of a namespace unusable by having that name as its secret.
func TestSecretThatIsAName(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const name = "the-name-of-a-namespace"
		w := newWorld(t)
		for _, secret := range []string{name, "read-only"} {
			w.must(&raftfsm.CreateToken{NamespaceID: w.must(&raftfsm.CreateNamespace{Name: secret}).NamespaceID, Token: raftfsm.NewToken{
				ID: "of-" + secret, Hash: consensus.HashSecret(w.State().Cluster().TokenKey, secret), Role: atollpb.Role_ROLE_READ_WRITE,
			}})
		}
		if _, err := w.client.CreateToken(t.Context(), name, adminapi.CreateToken{Role: "read-only"}); err != nil {
			t.Error(err)
		}
	})
}

// The secret in place of the id revokes the token too, and an unknown text is never proposed.
func TestRevokeBySecretInThePath(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		made, err := w.client.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: "acme", Token: &adminapi.CreateToken{}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.client.RevokeToken(t.Context(), "acme", made.Token.Secret); err != nil || w.State().Token(made.Token.ID) != nil {
			t.Errorf("the token is not revoked: %v", err)
		}
		w.proposed = nil
		_, p := w.request(http.MethodDelete, "/v1/namespaces/acme/tokens/a-revoked-secret", "", adminapi.IdempotencyKey+": the-key-of-a-request")
		if p.Code() != adminapi.CodeNotFound || strings.Contains(p.Detail, "a-revoked-secret") || len(w.proposed) > 0 {
			t.Errorf("%+v, %d proposals", p, len(w.proposed))
		}
	})
}
