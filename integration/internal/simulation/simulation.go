// Package simulation runs a test's clusters on simulated machines and in simulated time. It is separate from package cluster because
// it links the whole server.
package simulation

import (
	"testing"

	"github.com/atolldb/atoll/cmd/atoll/atolltest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/race"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/simtest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// Run calls body under the rules of simtest.Run. All nodes, commands and clients that body gets from package cluster are simulated,
// with the default timeouts.
func Run(t *testing.T, body func(*testing.T)) {
	t.Helper()
	run(t, seedtest.Seed, body)
}

// RunWithSeed is like Run. The seed chooses the network's latencies and what power cuts lose, but not the order of goroutines.
func RunWithSeed(t *testing.T, seed uint64, body func(*testing.T)) {
	t.Helper()
	run(t, func(testing.TB) uint64 { return seed }, body)
}

// enabled reports whether simulations run. They don't in a run that is only about race-built programs.
func enabled() bool { return !programtest.Race() || race.Enabled }

func run(t *testing.T, seed func(testing.TB) uint64, body func(*testing.T)) {
	t.Helper()
	if !enabled() {
		t.Skip("ATOLL_RACE doesn't apply to simulated nodes: they need go test -race")
	}
	if packageTiers != nil && !cluster.HasTestFilter() {
		packageTiers.skipIfLater(t)
	}
	simtest.Run(t, func(t *testing.T) {
		useHugePages()
		rpc.SizeBuffers()
		cluster.BeginSimulation(atolltest.Main, seed(t), simtest.Log(t))
		body(t)
	})
}
