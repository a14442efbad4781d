package console

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestBrowserCluster visits the pages that need several nodes.
func TestBrowserCluster(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	g := cluster.StartGroup(t, 2)
	b := browserAsAdmin(t, g.Meta)
	browserFindLoad(b, g)
	second := g.Meta.AddGroup(t, 2, nil)
	second.AwaitInSync()
	browserMove(b, []*cluster.Group{g, second})

	replica := 1 - g.AwaitInSync()
	g.Nodes[replica].Stop()
	b.open("/data-nodes/" + g.IDs[replica])
	b.see("not reporting", "atoll node remove")
	b.checkAppearance("node-down")
}

// browserFindLoad goes from the overview to the tenants that cause the load, and from a problem to its form.
func browserFindLoad(b *browser, g *cluster.Group) {
	primary := g.AwaitInSync()
	node, id := g.Nodes[primary], g.IDs[primary]
	heavy, full := node.Redis(g.CreateNamespace("heavy")), node.Redis(g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{
		Name: "full", Labels: map[string]string{"team": "search"}, Limits: map[string]adminapi.SetLimit{"keys": {Hard: 1}},
	}))
	cache := node.Redis(g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{
		Name: "cache", Eviction: "allkeys-lru", Limits: map[string]adminapi.SetLimit{"keys": {Hard: 10}},
	}))
	cluster.Must(b.T, full.Set(b.Context(), "k", "v", 0).Err())
	ctx, stop := context.WithCancel(b.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() {
		for i, tick := 0, time.Tick(200*time.Millisecond); ctx.Err() == nil; i++ {
			heavy.Eval(ctx, "for i = 1, 1000000 do end", nil)
			cache.Set(ctx, fmt.Sprint(i), make([]byte, 1000), 0)
			<-tick
		}
	})

	b.open("/")
	b.see("is at its hard limit")
	for heading, first := range map[string]string{"Execution time": "heavy", "Logged": "cache"} {
		b.follow("Overview", heading)
		b.await(`document.querySelector("#list .name").textContent === ` + browserQuote(first))
		browserWant(b, "the sorted column", b.text("[aria-sort]"), heading)
	}
	b.checkAppearance("sorted")
	b.follow("Overview", id)
	b.await(`document.querySelector("#busiest .name")?.textContent === "heavy"`)
	b.see("processor", "slowest replica")
	b.checkAppearance("node")
	b.follow("cache")
	b.await(`/now (?!0$)/.test(document.querySelector('svg[aria-label^="Evictions"]').ariaLabel)`)
	b.await(`document.querySelector('svg[aria-label^="p99 latency"][aria-label*="now"]')`)
	b.checkAppearance("cache")

	b.follow("Connect")
	b.see("client-url")
	browserEval[bool](b, `document.getElementById("go").closest("details").open = true`)
	browserEval[bool](b, browserButton("Copy the go example")+".click(), true")
	browserWant(b, "the selection", browserEval[string](b, "getSelection().toString()"), b.text("#go"))
	b.checkAppearance("connect-without-address")

	b.follow("Overview")
	b.checkAppearance("advice")
	b.follow("Change limits")
	browserWant(b, "the form's namespace", b.text("h1"), "full")
	b.fill("Keys: hard", "", "Execution ms per second: hard", "100")
	b.follow("Save limits")
	n, err := g.Meta.Admin().Namespace(b.Context(), "full")
	cluster.Must(b.T, err)
	browserWant(b, "the limits", fmt.Sprint(n.Limits), "map[execution_ms_per_second:{0 100}]")
}
