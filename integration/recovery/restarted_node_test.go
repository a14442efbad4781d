package recovery

import (
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestRequestsReachARestartedNode sends the admin API's requests to a data node while it is down, and as soon as it serves clients
// again. The failed connection's backoff must neither delay the former nor fail the latter.
func TestRequestsReachARestartedNode(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		node := g.Join("--node-id", "data-1")
		token := g.Meta.CreateNamespace("acme")
		admin, ctx := g.Meta.Admin(), t.Context()
		requests := map[string]func() error{
			"lost writes": func() error { return errorOf(admin.LostWrites(ctx, "data-1", "", "", 10)) },
			"flushes":     func() error { return errorOf(admin.UndoableFlushes(ctx, "acme")) },
			"restores":    func() error { return errorOf(admin.NamespaceRestores(ctx, "acme")) },
			"keys":        func() error { return errorOf(admin.Keys(ctx, "acme", adminapi.KeyQuery{})) },
		}
		requireErrors := func(state string, within time.Duration) {
			for name, request := range requests {
				began := time.Now()
				err := request()
				if took := time.Since(began); err == nil || took > within {
					t.Errorf("%s while the node is %s: got %v after %v, want an error within %v", name, state, err, took, within)
				}
			}
		}
		// The outages differ in length, so that at least one restart falls within a backoff.
		for _, outage := range []time.Duration{3000 * time.Millisecond, 3300 * time.Millisecond, 3600 * time.Millisecond} {
			node.Kill()
			requireErrors("down", 100*time.Millisecond)
			time.Sleep(outage)
			node.Start()
			node.AwaitReply(token, "SET k v", "OK")
			for name, request := range requests {
				if err := request(); err != nil {
					t.Errorf("%s after an outage of %v: %v", name, outage, err)
				}
			}
		}
		node.Kill()
		requireErrors("down", 100*time.Millisecond)
		g.Meta.LinkTo(node).Set(machinetest.Hangs)
		requireErrors("silent", 600*time.Millisecond)
	})
}

func errorOf[T any](_ T, err error) error { return err }
