package failover

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// A forced failover to a replica that lacks replicated writes is refused while the replica that has them is unresponsive.
func TestForcedFailoverBesideASilentReplica(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		meta := g.Meta
		token := meta.CreateReplicated("orders")
		g.AwaitInSync()
		meta.DisableFailover()
		primary, better, worse := g.Nodes[0], g.Nodes[1], g.Nodes[2]
		worse.Kill()
		g.Await("without the third node", func(s adminapi.GroupStatus) bool { return !slices.Contains(s.InSync, g.IDs[2]) })
		for i := range 72 {
			primary.RequireReplies(token, fmt.Sprintf("SET %d v", i), "OK")
		}
		primary.Kill()
		better.Kill()
		worse.Start()
		g.Await("with only the third node live", func(s adminapi.GroupStatus) bool {
			return !slices.ContainsFunc(s.Members, func(m adminapi.GroupMember) bool {
				return m.ID == g.IDs[2] && m.State != "serving" || m.ID != g.IDs[2] && m.State != "silent"
			})
		})

		refusal := regexp.MustCompile(`node "` + g.IDs[1] + `" is not reporting.*last report, \d.* ago.*replicated and durable writes are at stake.*--insist`)
		for _, args := range [][]string{{"--accept-loss"}, {"--accept-loss", g.IDs[2]}} {
			if _, stderr, err := meta.CLI(append([]string{"group", "set-primary"}, args...)...); err == nil || !refusal.MatchString(stderr) {
				t.Fatalf("group set-primary %v of the worse replica: %v, %s", args, err, stderr)
			}
		}
		meta.RequireExit("group set-primary "+g.IDs[2]+" --accept-loss --insist", 0, "")
		forced := g.IDs[0] + ` +` + g.IDs[2] + ` +- +- +- +unknown +forced: `
		meta.AwaitOutput(forced, "group", "status")
		meta.Stop()
		meta.Restart()
		meta.AwaitOutput(forced, "group", "status")
	})
}
