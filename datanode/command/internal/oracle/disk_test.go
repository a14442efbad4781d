package oracle

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"pgregory.net/rapid"
)

// TestOracleOnDisk is like TestOracle, with a store that preloads, has next to no row cache, and flushes after random pipelines.
func TestOracleOnDisk(t *testing.T) {
	dial := compare.Redis(t, oneNode...)
	setChecks(t, 2, 8)
	b, disk := exectest.OpenCold(t, 1)
	b.Env.Data.Limits = datatype.LimitsOf(4, 90)
	o := &oracle{redis: dial(), atoll: &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}, proto: 3}
	pipelines, preloaded := 0, 0
	o.afterPipeline = func(rt *rapid.T, _ []step) {
		disk.AdvanceClock() // Relative expiry times must agree with those of Redis.
		if pipelines++; b.Node.Data.Namespace(commandtest.AID).WantsPreload() {
			preloaded++
		}
		if !rapid.Bool().Draw(rt, "flush") {
			return
		}
		if _, err := b.Node.Data.Flush(t.Context()); err != nil {
			rt.Fatal(err)
		}
	}
	rapid.Check(t, func(t *rapid.T) { o.check(t, mixedStep) })
	if preloaded < pipelines/2 {
		t.Errorf("preloading was on for %d of %d pipelines", preloaded, pipelines)
	}
}
