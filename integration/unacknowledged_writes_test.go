package integration

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// All nodes are killed while the primary alone has a write of a replicated namespace, and the primary comes back last.
// The write is no problem if it is certain that no client was told of its success.
func TestUnacknowledgedWrites(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for _, tt := range []struct {
		name           string
		raised, forced bool   // A second namespace becomes replicated after a write; the promotion accepts a loss.
		states         string // of the keys in the list
		lost           int
	}{
		{name: "failover", states: "orders:unacknowledged"},
		{name: "durability raised", raised: true, states: "raised:unchanged orders:unacknowledged", lost: 1},
		{name: "forced promotion", forced: true, states: "orders:unchanged", lost: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cluster.TolerateStalls(t)
			g, metrics := cluster.StartGroup(t, 0), porttest.Addr(t)
			primary, replica := g.Join("--metrics-addr", metrics), g.Join()
			g.AwaitInSync()
			if tt.forced {
				g.Meta.DisableFailover()
			}
			orders := g.Meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "orders", Durability: "replicated"})
			raised := g.Meta.CreateNamespace("raised")
			_, err := primary.Do(t.Context(), orders, "SET", "k", "acknowledged")
			cluster.Must(t, err)

			replica.Signal(syscall.SIGSTOP)
			if tt.raised {
				_, err = primary.Do(t.Context(), raised, "SET", "k", "acknowledged")
				cluster.Must(t, err)
				_, err = g.Meta.Admin().UpdateNamespace(t.Context(), "raised", adminapi.UpdateNamespace{Durability: "replicated"})
				cluster.Must(t, err)
			}
			writeWithoutReply(t, primary, orders)
			for _, p := range []*cluster.Process{g.Meta, primary, replica} {
				p.Kill()
			}
			g.Meta.Start()
			replica.Start()
			if tt.forced {
				untilOutput(g.Meta, g.IDs[1], "group", "promote", "1", g.IDs[1], "--accept-loss", "--insist")
			}
			g.Await("having a new primary", func(s adminapi.GroupStatus) bool { return s.Primary == g.IDs[1] })
			primary.Start()
			untilOutput(g.Meta, `holds \d+ keys`, "status")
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
			wantMetric(primary, metrics, fmt.Sprint("atoll_replication_lost_keys ", tt.lost))
			if tt.lost > 0 {
				awaitProblems(g.Meta, `lost_writes .*holds 1 keys`)
				return
			}
			awaitProblems(g.Meta, `^$`)
			untilOutput(g.Meta, "never acknowledged", "status")
			replica.RetryUntil("taking writes", func(ctx context.Context) error { _, err := replica.Do(ctx, orders, "SET", "k", "later"); return err })
			if _, stderr, err := g.Meta.CLI("lost", "restore", g.IDs[0]); err != nil || !strings.Contains(stderr, "0 keys were restored, and 1 were left") {
				t.Errorf("lost restore ends with %v, and says %q", err, stderr)
			}
		})
	}
}

// writeWithoutReply adds a key, and waits until the primary has it in its log.
func writeWithoutReply(t *testing.T, primary *cluster.Process, token string) {
	offset := func(ctx context.Context) string {
		text, err := primary.Do(ctx, primary.AdminToken(), "INFO", "replication")
		cluster.Must(t, err)
		return regexp.MustCompile(`master_repl_offset:\d+`).FindString(fmt.Sprint(text))
	}
	before := offset(t.Context())
	c, err := cluster.DialRaw(primary.RESPAddr)
	cluster.Must(t, err)
	t.Cleanup(c.Close)
	_, err = c.Do("AUTH", token)
	cluster.Must(t, err)
	cluster.Must(t, c.Send("SET", "pending", "1"))
	cluster.WaitFor(t, func() bool { return offset(t.Context()) != before })
}
