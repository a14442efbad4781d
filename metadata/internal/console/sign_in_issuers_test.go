package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestSignInWithNamedIssuer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		partner := n.startIssuer("partner", "")
		rule := &raftfsm.SetSignInRule{Name: "shop", Issuer: partner.Issuer, Claims: []raftfsm.SetLabel{{Key: "groups", Value: "shop"}}, Role: atollpb.Role_ROLE_VIEWER}
		_, err := n.raft.Propose(n.Context(), rule, consensus.ProposeOptions{})
		n.must(err)
		b := n.visitor()
		b.Get("/sign-in/provider?issuer=other").Want(http.StatusUnprocessableEntity, "is unknown")
		link := webtest.Attr(b.Get("/sign-in").ByID("provider-partner"), "href")
		logIn := func() string {
			return partner.LogIn(b.Get(link).Want(http.StatusSeeOther).Header.Get("Location"), oidctest.Bob).RequestURI()
		}
		b.Get(strings.Replace(logIn(), "/partner", "", 1)).Want(http.StatusUnauthorized, "from another issuer")
		b.Get(logIn()).Want(http.StatusSeeOther)
		b.Get("/access").Want(http.StatusOK, "partner~bob@example.com", "Rule and issuer")
	})
}
