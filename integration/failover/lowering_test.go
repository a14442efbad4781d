package failover

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// One command lowers failover-after, although the primary dies before it learns the value, and the metadata leader restarts.
func TestLowerFailoverAfter(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		g.AwaitInSync()
		token := g.Meta.CreateNamespace("tenant")
		g.Meta.MustCLI("group", "update", "1", "--failover-after", "12s", "--wait", "60s")
		g.Primary().Kill()
		out, note, err := g.Meta.CLI("group", "update", "1", "--failover-after", "1s", "--wait", "0s")
		if err != nil || !strings.Contains(out, "on after 12s, lowering to 1s") || !strings.Contains(note, "in about 12s") {
			t.Fatalf("lowering: %v\n%s%s", err, out, note)
		}
		g.Meta.Kill()
		g.Meta.Restart()
		var epoch uint64
		g.Await("the lower value", func(s adminapi.GroupStatus) bool {
			epoch = s.Epoch
			return s.FailoverAfterMs == 1000 && s.PendingFailoverAfterMs == 0
		})
		g.Primary().AwaitReply(token, "SET k v", "OK")
		time.Sleep(10 * time.Second) // Simulated time, in which the primary must renew its short lease often enough.
		g.Await("the same epoch", func(s adminapi.GroupStatus) bool { return s.Epoch == epoch })
	})
}
