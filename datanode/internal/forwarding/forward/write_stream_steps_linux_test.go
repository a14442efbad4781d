package forward

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// A refusal would tell the replica that nothing was executed, although some documents are gone.
func TestStreamedCommandIsNotRefusedAfterAStep(t *testing.T) {
	sizetest.MediumOrLong(t)
	const documents = 5000 // More than one transaction can delete.
	for name, interrupt := range map[string]func(*pair){
		"pause": func(p *pair) {
			p.primary.Do(p.t, p.primary.Session(p.t, commandtest.AWriteSecret), "CLIENT", "PAUSE", "60000", "WRITE")
		},
		"not the primary": func(p *pair) { p.primary.Node.SetReplica(true) },
		"removed replica": func(p *pair) {
			p.primary.peerRemoved.Store(true)
			p.changeViews(unchanged, p.primary)
		},
		"revoked token": func(p *pair) { p.changeViews(revokeWriteToken, p.primary) },
	} {
		var afterFirstStep atomic.Pointer[func()]
		newPrimary := func(t testing.TB) *commandtest.Bench {
			o := storetest.Options(t, vfs.NewMem(), "data")
			o.Indexer = index.Indexer{}
			o.RunsBytes = 1 << 20
			b := commandtest.NewOverWithBudget(t, storetest.OpenWith(t, o), o.RunsBytes)
			elapsed := b.Env.Elapsed
			b.Env.Elapsed = func() time.Duration { // The executor reads this clock between two transactions.
				f := afterFirstStep.Load()
				if f != nil && b.Node.Data.Usage(commandtest.AID).Keys < documents && afterFirstStep.CompareAndSwap(f, nil) {
					(*f)()
				}
				return elapsed()
			}
			return b
		}
		t.Run(name, func(t *testing.T) {
			forEachStage(t, pairOptions{newPrimary: newPrimary}, func(p *pair, c *pairClient) {
				direct := p.dial(p.primary)
				direct.expect("FT.CREATE docs PREFIX 1 doc: SCHEMA tags TAG", "+OK")
				for i := range documents {
					direct.expect(fmt.Sprintf("HSET doc:%d tags a", i), ":1")
				}
				afterFirstStep.Store(new(func() { interrupt(p) }))
				c.expect("FT.DROPINDEX docs DD", "-MAYBE only some")
				if p.singleCalls.Load() != 0 {
					p.t.Error("the command didn't use the write stream")
				}
			})
		})
	}
}
