package oracle

import (
	"fmt"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"pgregory.net/rapid"
)

// TestOracleOfTimedHashes keeps setting far-future TTLs on hash fields in Atoll only. To every command of Redis 7.0, these fields must look
// like fields without a TTL.
func TestOracleOfTimedHashes(t *testing.T) {
	dial := compare.Redis(t, oneNode...)
	setChecks(t, 4, len(families)) // as many commands as one family gets under all limits
	for name, gen := range map[string]func(*rapid.T) []step{"hash": hashStep, "mixed": mixedStep} {
		for _, limits := range []datatype.Limits{datatype.LimitsOf(4, 90), datatype.DefaultLimits} {
			t.Run(fmt.Sprintf("%s/%d", name, limits.Hash.Members), func(t *testing.T) {
				o := &oracle{redis: dial(), atoll: exectest.NewMemoryServer(t, limits), proto: 2, atollOnly: expireFieldsInAtollOnly}
				timed := int64(0)
				rapid.Check(t, func(t *rapid.T) {
					o.check(t, gen)
					timed += o.atoll.Store().TotalCounters().Timed
				})
				if timed == 0 {
					t.Error("no check has left such a hash")
				}
			})
		}
	}
}

// expireFieldsInAtollOnly draws HEXPIREAT and HPERSIST commands that only Atoll receives.
func expireFieldsInAtollOnly(t *rapid.T) [][]string {
	var lines [][]string
	for range rapid.IntRange(0, 3).Draw(t, "aside") {
		lines = append(lines, []string{one(t, "change", "HEXPIREAT", "HEXPIREAT", "HEXPIREAT", "HPERSIST"), key(t), fmt.Sprint(farSeconds + rapid.IntRange(0, 3).Draw(t, "at")), "FIELDS", "2", field(t), field(t)})
		if last := lines[len(lines)-1]; last[0] == "HPERSIST" {
			lines[len(lines)-1] = append(last[:2:2], last[3:]...)
		}
	}
	return lines
}
