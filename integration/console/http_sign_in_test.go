package console

import (
	"net/http"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Each step of a sign-in reaches another metadata node, as behind a balancer.
func TestHTTPSignInAcrossNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	d := cluster.Declare(t, "meta", 3, 1)
	provider := d.Metas[0].UseProvider()
	for _, p := range d.Metas[1:] {
		p.Args = append(p.Args, provider.Flags()...)
	}
	d.StartAll()
	first, data := d.Metas[0], d.Data[0]
	first.CreateNamespaceWith(adminapi.CreateNamespace{Name: "shop", Labels: map[string]string{"team": "shop"}})
	first.MustCLI("access", "set", "shop", "--claim", "groups=shop", "--role", "read-write", "--namespace-label", "team=shop")

	b := webtest.NewClient(t, "http://"+first.HTTPAddr)
	second, third := b.WithBaseURL("http://"+d.Metas[1].HTTPAddr), b.WithBaseURL("http://"+d.Metas[2].HTTPAddr)
	second.Get(provider.LogIn(b.Get("/sign-in/provider").Header.Get("Location"), oidctest.Busy).RequestURI()).WantRedirect("/")
	third.Get("/namespaces/shop/prompt").Submit("command", "FLUSHALL").Submit("confirm", "shop").Want(http.StatusOK, "OK")
	data.WaitLog("user:" + oidctest.Busy) // The audit log gets the same name a minute later.
	bearer := "Bearer " + provider.IDToken(oidctest.Busy)
	third.Get("/v1/namespaces/shop/keys", "Authorization", bearer).Want(http.StatusOK)

	first.MustCLI("access", "remove", "shop")
	for _, node := range []*webtest.Client{third, second, b} {
		node.Get("/namespaces/shop").WantRedirect("/sign-in?next=%2Fnamespaces%2Fshop")
		node.Get("/v1/namespaces/shop/keys", "Authorization", bearer).Want(http.StatusForbidden, "no sign-in rule matches")
	}
}
