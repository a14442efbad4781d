package regions

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func TestSwitchPassesOverACrawlingNode(t *testing.T) {
	sizetest.LongOnly(t)
	runFailback(t, "one of two", failbackPair, func(b *failbackBed) {
		b.West.Data()[0].Computer.Disk.Syncs.Set(machinetest.Slow)
		time.Sleep(5 * time.Second) // A probe shows it.
		b.run(b.east, "region switch west")
		b.West.Data()[1].WaitLog("leads the group")
		if strings.Contains(b.east.Log(), "the switchover was aborted") {
			b.T.Error("a switchover was aborted")
		}
	})
	runFailback(t, "the only one", cluster.Shape{Groups: []int{1}}, func(b *failbackBed) {
		b.West.Data()[0].Computer.Disk.Syncs.Set(machinetest.Slow)
		time.Sleep(5 * time.Second)
		b.east.CommandFails("node west-data-1 has a disk that is too slow for a switchover", "region", "switch", "west")
	})
}
