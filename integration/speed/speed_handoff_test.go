package speed

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// testSpeedHandoff compares connections through a node of another group with connections to the owner. Both nodes share
// this machine's processors, which counts against the handoff. cpu_us is the owner's processor time for a command.
func testSpeedHandoff(t *testing.T) {
	groups := cluster.StartGroups(t, 1, 1)
	entry, owner, token := groups[0].Nodes[0], groups[1].Nodes[0], groups[1].CreateNamespace("acme")
	compareCommands(t, entry, owner, token, token, "handed off, direct", "rate at least 0.6, and 0.8 at -P 16")
}
