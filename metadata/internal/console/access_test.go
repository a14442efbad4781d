package console

import (
	"net/http"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func TestAccessPage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		provider := n.startProvider("")
		n.createNamespace("acme")
		_, err := n.admin.SetSignInRule(n.Context(), adminapi.SignInRule{Name: "bob", Claims: map[string]string{"email": oidctest.Bob}, Role: "operator", AllowUnverifiedEmail: true})
		n.must(err)
		const page = "/access?person=" + oidctest.Bob
		bob, admin := n.visitor(), n.signIn("")
		returnFromProvider(bob, provider, "", oidctest.Bob)
		admin.Get(page).Want(http.StatusOK, "ses_", "address may be unverified")
		bob.Post("/sign-out", nil).WantRedirect("/sign-in")
		admin.Get(page).Want(http.StatusOK, "has no record of")

		returnFromProvider(bob, provider, "", oidctest.Bob)
		bob.Get("/namespaces/acme/tokens/new").Submit("label", "laptop")
		admin.Get("/namespaces/acme/tokens").Want(http.StatusOK, "Created by", oidctest.Bob)
		admin.Get(page).Want(http.StatusOK, "laptop")
		admin.Get("/access/"+oidctest.Bob+"/revoke").Submit("confirm", oidctest.Bob).Follow().Want(http.StatusOK, "are revoked (2)", "has no session and no token")
		bob.Get("/namespaces").Want(http.StatusSeeOther)
	})
}

func TestWarningsAboutAccessAreShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		n.fakeReplies(map[string]string{
			"/v1/audit":         `{"dropped_before":"2030-01-02T03:04:05Z"}`,
			"/v1/sign-in-rules": `{"warnings":["the rule accepts anything"]}`,
			"/v1/people/ada":    `{"unattributed":[{"kind":"token","id":"tok_old"}]}`,
		})
		b.Get("/audit?actor=ada").Want(http.StatusOK, "no longer has the audit records from before 2030-01-02")
		b.Get("/access?person=ada").Want(http.StatusOK, "the rule accepts anything", "Unattributed", "tok_old")
	})
}
