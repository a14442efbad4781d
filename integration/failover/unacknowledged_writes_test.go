package failover

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// The primary is killed while it alone has a write of a replicated namespace, and comes back after the failover.
// The write is no problem if it is certain that no client was told of its success.
func TestUnacknowledgedWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for _, tt := range []struct {
		name           string
		raised, forced bool   // A second namespace becomes replicated after a write; the failover is forced.
		states         string // of the keys in the list
		lost           int
	}{
		{name: "failover", states: "orders:unacknowledged"},
		{name: "durability raised", raised: true, states: "raised:unchanged orders:unacknowledged", lost: 1},
		{name: "forced failover", forced: true, states: "orders:unchanged", lost: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				g, metrics := cluster.StartGroup(t, 0), porttest.Addr(t)
				primary, replica := g.Join("--metrics-addr", metrics), g.Join()
				g.AwaitInSync()
				if tt.forced {
					g.Meta.DisableFailover()
				}
				orders := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "orders", Durability: "replicated"})
				raised := g.Meta.CreateNamespace("raised")
				primary.RequireReplies(orders, "SET k acknowledged", "OK")

				replica.LinkTo(primary).Set(machinetest.Fails)
				if tt.raised {
					primary.RequireReplies(raised, "SET k acknowledged", "OK")
					_, err := g.Meta.Admin().UpdateNamespace(t.Context(), "raised", adminapi.UpdateNamespace{Durability: "replicated"})
					cluster.Must(t, err)
				}
				cluster.OpenSession(t, primary, orders).SendInline("SET pending 1\r\n")
				time.Sleep(100 * time.Millisecond) // The primary logs the write, and waits for the replica.
				primary.Kill()
				replica.LinkTo(primary).Set(machinetest.Works)
				if tt.forced {
					g.Meta.AwaitOutput(g.IDs[1], "group", "set-primary", "1", g.IDs[1], "--accept-loss", "--insist")
				}
				g.Await("having a new primary", func(s adminapi.GroupStatus) bool { return s.Primary == g.IDs[1] })
				primary.Start()
				g.Meta.AwaitOutput(`holds \d+ keys`, "status")
				g.Await("having the former primary in sync", func(s adminapi.GroupStatus) bool { return len(s.InSync) == 2 })

				list, err := g.Meta.Admin().LostWrites(t.Context(), g.IDs[0], "", "", 10)
				cluster.Must(t, err)
				var states []string
				for _, k := range list.Keys {
					states = append(states, k.Namespace+":"+k.State)
				}
				if got := strings.Join(states, " "); got != tt.states {
					t.Errorf("the list has %s, want %s", got, tt.states)
				}
				primary.WantMetric(metrics, fmt.Sprint("atoll_replication_lost_keys ", tt.lost))
				if tt.lost > 0 {
					g.Meta.AwaitProblems(`lost_writes .*holds 1 keys`)
					return
				}
				g.Meta.AwaitProblems(`^$`)
				g.Meta.AwaitOutput("never acknowledged", "status")
				replica.AwaitReply(orders, "SET k later", "OK")
				g.Meta.RequireExit("lost restore "+g.IDs[0], 0, "0 keys were restored, and 1 were skipped")
			})
		})
	}
}
