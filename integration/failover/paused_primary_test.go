package failover

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
)

// TestSilentPrimary pauses the primary's process while clients write through the replicas. Writes in flight fail with
// MAYBE once another node is the primary. Writes that arrive while the primary is known to be silent wait for the new
// primary, and succeed. Nothing is executed twice.
func TestSilentPrimary(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 3)
		at := g.AwaitInSync()
		token := g.Meta.CreateReplicated("tenant")
		load := &cluster.SteadyLoad{T: t}
		defer load.Stop()
		count := func(name string, maybesMax int64) {
			for i, replica := range slices.Concat(g.Nodes[:at], g.Nodes[at+1:]) {
				c, key := replica.Redis(token), fmt.Sprint(name, i)
				var maybes int64
				load.Repeat(key, func(n int64) error {
					got, err := c.Incr(t.Context(), key).Result()
					if redis.HasErrorPrefix(err, "MAYBE") && maybes < maybesMax {
						maybes++
						return nil
					}
					if err == nil && (got < n-maybes || got > n) {
						err = fmt.Errorf("it is %d after %d increments, of which %d are uncertain", got, n, maybes)
					}
					return err
				})
			}
		}
		count("early", 1)
		load.AwaitProgress()
		g.Nodes[at].Signal(syscall.SIGSTOP)
		paused := time.Now()
		time.Sleep(1500 * time.Millisecond) // A replica considers its primary silent after one second.
		count("late", 0)
		load.AwaitProgress()
		if took := time.Since(paused); took > 5*time.Second {
			t.Errorf("writes have paused for %v, although failover-after is 3s", took)
		}
		g.Nodes[at].Signal(syscall.SIGCONT)
		g.AwaitInSync()
		load.AwaitProgress()
	})
}
