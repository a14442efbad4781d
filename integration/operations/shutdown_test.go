package operations

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestPrimaryWaitsOnlyForRunningReplicas stops a primary while its replicas are still in the in-sync set.
func TestPrimaryWaitsOnlyForRunningReplicas(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	const (
		skipped  = "stopping without a switchover"
		timedOut = "no other node has taken over"
	)
	cutOff := func(d *cluster.Cluster, replica *cluster.Process) {
		for _, p := range slices.Concat(d.Metas, d.Data) {
			if p != replica {
				p.LinkTo(replica).Set(machinetest.Fails)
			}
		}
	}
	for name, c := range map[string]struct {
		fault  func(d *cluster.Cluster, replica *cluster.Process) // It hits the second replica. The first one is always stopped.
		logged string                                             // Empty if the second replica takes over.
	}{
		"stopped": {func(_ *cluster.Cluster, replica *cluster.Process) { replica.Stop() }, skipped},
		"killed":  {func(_ *cluster.Cluster, replica *cluster.Process) { replica.Kill() }, skipped},
		"cut off": {cutOff, timedOut},
		"running": {func(*cluster.Cluster, *cluster.Process) {}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				d := cluster.Start(t, cluster.Shape{Groups: []int{3}})
				primary, replicas := probedPrimary(d.Data)
				for _, p := range replicas {
					p.WaitProbe("/readyz", "ok")
				}
				replicas[0].Stop()
				c.fault(d, replicas[1])
				time.Sleep(time.Second) // In simulated time. The metadata leader no longer chooses a node that has ended.
				primary.Stop()
				log := primary.Log()
				for _, line := range []string{skipped, timedOut} {
					if strings.Contains(log, line) != (line == c.logged) {
						t.Fatalf("want only %q, but the primary has stopped with:\n%s", c.logged, cluster.Tail(log))
					}
				}
				if c.logged == "" {
					replicas[1].WaitProbe("/readyz/primary", "ok")
				}
			})
		})
	}
}
