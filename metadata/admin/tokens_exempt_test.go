package admin

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestOnlyOperatorsGrantExemptions(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		provider := w.startProvider()
		w.setTeam("acme", "shop")
		w.setRule("shop", "groups=shop", "owner", "team=shop")
		exempt := adminapi.CreateToken{Role: "read-only", Exempt: true}
		operator := w.tokenBy(adminSecret, "default", adminapi.CreateToken{Role: "operator"})
		granted := w.tokenBy(operator.Secret, "acme", exempt)
		if !granted.Exempt {
			t.Fatalf("an operator has created %+v", granted)
		}
		for _, bearer := range []string{w.addToken("acme", atollpb.Role_ROLE_OWNER), w.sessionOf(provider, oidctest.Bob), granted.Secret} {
			tenant := w.clientFor(bearer)
			for i, err := range []error{
				errorOf(tenant.CreateToken(ctx, "acme", exempt)),
				errorOf(tenant.RotateToken(ctx, "acme", granted.ID, adminapi.RotateToken{})),
				errorOf(tenant.UpdateToken(ctx, "acme", granted.ID, adminapi.UpdateToken{ExpiresAt: "never"})),
			} {
				if codeOf(err) != adminapi.CodeForbidden {
					t.Errorf("request %d of a tenant: %v", i, err)
				}
			}
		}
		owner := w.addToken("acme", atollpb.Role_ROLE_OWNER)
		labelled := adminapi.CreateToken{Role: "read-only", Label: clitoken.LabelExport, ExpiresAt: new(time.Now().Add(time.Hour))}
		if w.tokenBy(owner, "acme", labelled).Exempt {
			t.Error("a label has given the exemption")
		}
		w.succeeds(errorOf(w.clientFor(owner).RevokeToken(ctx, "acme", granted.ID)))

		for i, err := range []error{
			errorOf(w.client.CreateToken(ctx, "acme", adminapi.CreateToken{Exempt: true})),
			errorOf(w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "new", Token: &exempt})),
		} {
			if codeOf(err) != adminapi.CodeInvalid {
				t.Errorf("request %d of an admin: %v", i, err)
			}
		}
	})
}

func TestExemptionWaitsForTheUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, 5)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		_, err := w.client.CreateToken(t.Context(), "acme", adminapi.CreateToken{Role: "read-only", Exempt: true})
		if codeOf(err) != adminapi.CodeUpgradePending {
			t.Errorf("got %v", err)
		}
	})
}
