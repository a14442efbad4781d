package move

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestSplitFailsWithARuleCreatedDuringTheCopy(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		c.atFrame(5, isBatch, func(c *testCluster) error {
			var tx store.Tx
			c.nodes[1].store.Namespace(acme).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
			defer tx.End()
			tx.PutSubRow(tx.DB(0), []byte("source"), tx.NewCollectionVersion(), store.SubGroup, store.TagName(store.TagCrossSlot), nil)
			return tx.Commit(store.Async)
		})
		c.openSplit(2, 100<<10)
		c.wantNotSplit(atollpb.MoveState_MOVE_STATE_FAILED, "compaction rule")
		if reason := c.record().Request.Error; strings.Contains(reason, `"source"`) {
			t.Errorf("viewers can read the key's name: %s", reason)
		}
	})
}
