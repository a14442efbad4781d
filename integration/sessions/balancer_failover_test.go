package sessions

import (
	"strings"
	"syscall"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// A frozen primary is replaced. New clients wait for its successor, and its own clients never read its old data.
func TestP12FrozenPrimary(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := startBalanced(t)
		old := g.primary
		stale := g.open(t, old)
		stale.Expect("SET k old", "OK")
		g.Nodes[old].Signal(syscall.SIGSTOP)
		waiting := map[int]cluster.Session{}
		for i, n := range g.Nodes {
			if i != old {
				waiting[i] = cluster.OpenSession(t, &cluster.Process{RESPAddr: n.BalancerAddr}, "")
				waiting[i].SendInline("AUTH " + g.token + "\r\nSET k new\r\n")
			}
		}
		g.primary = g.Await("replacing the primary", func(s adminapi.GroupStatus) bool { return s.Primary != g.IDs[old] })
		for _, s := range waiting {
			s.RequireNext("OK", "OK")
		}
		waiting[g.primary].Expect("INFO namespace", "connection_proxies:0")

		stale.SendInline(strings.Repeat("GET k\r\n", 20))
		g.Nodes[old].Signal(syscall.SIGCONT)
		for range 20 {
			if got := stale.Next(); got != "new" && !strings.HasPrefix(got, "-TRYAGAIN") && !strings.HasPrefix(got, "-LOADING") {
				t.Errorf("a client of the former primary got %q", got)
			}
		}
		stale.Await("GET k", "new")
	})
}

// A TLS client enters through one group, and follows its namespace into another, and there through a switchover.
func TestBalancedTLSClientFollowsAMove(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 2)
		tlsArgs, trusted := respCertificate(t)
		addr := porttest.Addr(t)
		groups[0].Join(append(tlsArgs, "--balancer-tls-addr", addr)...)
		groups[0].AwaitInSync()
		groups[1].AwaitInSync()
		token := groups[0].CreateNamespace("acme")
		c := groups[0].Nodes[1].Redis(token, func(o *redis.Options) { o.Addr, o.TLSConfig = addr, trusted })
		subscriber := c.Subscribe(t.Context(), "news")
		defer subscriber.Close()
		_, err := subscriber.Receive(t.Context())
		cluster.Must(t, err)
		id := c.ClientID(t.Context()).Val()
		for step, change := range []func(){
			func() {},
			func() { groups[0].Meta.MoveAndWait("acme", 2) },
			func() { groups[0].Meta.SwitchOverTo(groups[1].IDs[1]) },
		} {
			change()
			cluster.Must(t, c.Incr(t.Context(), "n").Err())
			cluster.Must(t, c.Publish(t.Context(), "news", step).Err())
			_, err := subscriber.ReceiveTimeout(t.Context(), cluster.ReadyWait)
			if info := c.Info(t.Context(), "replication").Val(); err != nil || !strings.Contains(info, "role:master") || c.ClientID(t.Context()).Val() != id {
				t.Fatalf("step %d: %v, %s", step, err, info)
			}
		}
	})
}
