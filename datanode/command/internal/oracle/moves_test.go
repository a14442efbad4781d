package oracle

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/integration/movetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"pgregory.net/rapid"
)

// TestOracleThroughAnotherGroup is TestOracle for a client whose node hands its connection off to another group.
func TestOracleThroughAnotherGroup(t *testing.T) {
	sizetest.LongOnly(t)
	dial := compare.Redis(t, oneNode...)
	oracleOverNetwork(t, dial, false, movetest.Start(t).DialViaNonOwner)
}

var moveOneIn = flag.Int("oracle.move-one-in", 20, "TestOracleWithMoves moves the namespace before one in this many commands")

// TestOracleWithMoves is TestOracle for a namespace that moves between the commands.
func TestOracleWithMoves(t *testing.T) {
	sizetest.LongOnly(t)
	dial := compare.Redis(t, oneNode...)
	c, seed := movetest.Start(t), seedtest.Seed(t)
	oracleOverNetwork(t, dial, true, func(t *testing.T) compare.Conn { return c.DialMovingNamespace(t, seed, *moveOneIn) })
}

func setNetworkChecks(t *testing.T) {
	setChecks(t, 1, len(families)*2)
	if os.Getenv("ATOLL_ORACLE_COMMANDS") == "" {
		setFlag(t, "rapid.checks", "2") // Some 6,000 commands in all.
	}
}

func oracleOverNetwork(t *testing.T, dial func() compare.Conn, moves bool, open func(*testing.T) compare.Conn) {
	setNetworkChecks(t)
	total := 0
	for _, f := range families {
		for _, proto := range []int{2, 3} {
			t.Run(fmt.Sprintf("%s/resp%d", f.name, proto), func(t *testing.T) {
				o := &oracle{redis: dial(), atoll: &exectest.MemoryServer{Remote: open(t)}, proto: proto, moves: moves}
				rapid.Check(t, func(t *rapid.T) { o.check(t, f.gen) })
				total += o.commands
			})
		}
	}
	t.Logf("%d commands without a difference", total)
}
