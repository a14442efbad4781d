package console

import (
	"context"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// An open page follows the loss of the active region, a restart of the standby, and its promotion with the command that it shows.
func TestBrowserStandby(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	r := cluster.StartRegions(t, cluster.Shape{Groups: []int{1}, Servers: true})
	east, west := r.East.Metas[0], r.West.Metas[0]
	token := east.CreateNamespace("shop")
	cluster.Must(t, east.Redis(token).Set(t.Context(), "greeting", "hello", 0).Err())
	west.RetryUntil("having the key", func(ctx context.Context) error {
		_, err := west.Do(ctx, token, "GET", "greeting")
		return err
	})
	b := browserAsAdmin(t, west)
	b.see("standby")

	west.Kill()
	east.CreateNamespace("blog")
	east.Kill()
	west.Start()
	b.see("The last writes in region west", "Has every write up to")
	b.checkAppearance("standby")
	west.RequireExit(strings.TrimPrefix(b.text("#promote-command"), "atoll "), 0, "region west is active")
	b.see("Namespaces to watch")

	east.Start()
	west.AwaitOutput("blog", "region", "lost-changes")
	for path, want := range map[string]string{"history": "Promotion of region west", "audit": "in region east, namespace blog was created"} {
		b.open("/" + path)
		browserEval[bool](b, `(document.querySelectorAll("details").forEach(e => e.open = true), true)`)
		b.see(want)
		b.checkAppearance(path + "-after-a-promotion")
	}
}
