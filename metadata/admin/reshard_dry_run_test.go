package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/admin/shardcheck"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestDryRunSaysHowLongItHasWatched(t *testing.T) {
	type nodes = map[string]*adminapi.RefusedCount
	type namespace = *atollpb.Namespace
	now := time.Now()
	counted := func(ms int64) *adminapi.RefusedCount {
		request := adminapi.RefusedRequest{Command: "BRPOP", Count: 2, Clients: []adminapi.RefusedClient{{Host: "app", Count: 1}}}
		return &adminapi.RefusedCount{Commands: 2, WindowMs: ms, WatchedMs: ms, Requests: []adminapi.RefusedRequest{request}}
	}
	for name, tt := range map[string]struct {
		change func(nodes, namespace)
		want   []string
	}{
		"steady":            {func(nodes, namespace) {}, []string{"last 50s: 4", "for 50s", "2 from app, 2 from other clients", "exclude search"}},
		"restarted primary": {func(c nodes, _ namespace) { c["p"] = counted(3000) }, []string{"last 50s", "for 3s"}},
		"restarted replica": {func(c nodes, _ namespace) { c["r"] = counted(3000) }, []string{"for 3s"}},
		"dead primary":      {func(c nodes, _ namespace) { delete(c, "p") }, []string{"is unknown", "leaves out the nodes [p]"}},
		"dead replica":      {func(c nodes, _ namespace) { delete(c, "r") }, []string{"for 50s", "leaves out the nodes [r]"}},
		"new namespace":     {func(_ nodes, n namespace) { n.CreatedMs = now.UnixMilli() - 4000 }, []string{"last 4s", "for 4s"}},
		"old node": {func(c nodes, _ namespace) {
			c["r"] = &adminapi.RefusedCount{Commands: 5, WindowMs: 50_000, Unlisted: []string{"r"}}
		}, []string{"is unknown", "5 more are not listed", "[r] gave only a count"}},
		"moved": {func(c nodes, n namespace) {
			c["former"] = counted(1000)
			n.Placement = &atollpb.Placement{Past: []*atollpb.PastOwner{{UntilMs: now.UnixMilli() - 7000}}}
		}, []string{"last 50s: 6", "for 7s"}},
	} {
		byNode, n := nodes{"p": counted(50_000), "r": counted(50_000)}, new(atollpb.Namespace)
		tt.change(byNode, n)
		got := strings.Join(shardcheck.Describe(sumRefusals(byNode, &atollpb.Group{Primary: "p", Replicas: []string{"r"}}, n, now)), "\n")
		for _, want := range tt.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: %q is missing from:\n%s", name, want, got)
			}
		}
	}
}
