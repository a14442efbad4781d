package console

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestHTTPHotKeysAndAuditOfOwner(t *testing.T) {
	sizetest.MediumOrLong(t)
	p := cluster.StartServer(t)
	client := p.Redis(p.CreateNamespace("acme"))
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for ctx.Err() == nil {
			client.Get(ctx, "<img src=x>\xff")
		}
	})
	admin := httpSignIn(t, p, p.AdminToken())
	var body string
	cluster.WaitFor(t, func() bool {
		body = admin.Get("/namespaces/acme/keys/hot?duration_ms=100").Want(http.StatusOK).Body
		return !strings.Contains(body, "No key was used")
	})
	if strings.Contains(body, "<img src=x") || !strings.Contains(body, "&lt;img src=x&gt;\\xff") {
		t.Errorf("the key's name is not shown as text: %s", body)
	}

	owner := httpSignIn(t, p, httpToken(t, p, "acme", "owner").Secret)
	owner.Get("/namespaces/acme/audit?namespace=default").Want(http.StatusOK, "create-namespace", "read keys")
	owner.Get("/audit").Want(http.StatusForbidden)
}
