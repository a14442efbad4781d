package move

import (
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// writeIndexRow writes a row of a search index in the source, and with define its definition too.
func (c *testCluster) writeIndexRow(define bool) error {
	var tx store.Tx
	c.nodes[1].store.Namespace(acme).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
	defer tx.End()
	rows := store.Indexes(&tx, tx.DB(0))
	if rows.Put([]byte("posting"), nil, store.NoRow); define {
		rows.SetDefinition([]byte("index"), []byte("definition"))
	}
	return tx.Commit(store.Async)
}

func TestSplitFailsWithAnIndex(t *testing.T) {
	for name, prepare := range map[string]func(*testCluster){
		"from the start": func(c *testCluster) { must(c.t, c.writeIndexRow(true)) },
		"during the copy": func(c *testCluster) {
			c.atFrame(5, isBatch, func(c *testCluster) error { return c.writeIndexRow(true) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runResumable(t, func(_ *testing.T, c *testCluster) {
				prepare(c)
				c.openSplit(2, 100<<10)
				c.wantNotSplit(atollpb.MoveState_MOVE_STATE_FAILED, "search indexes")
			})
		})
	}
}

func TestSplitLeavesOutTheRowsOfADroppedIndex(t *testing.T) {
	runResumable(t, func(t *testing.T, c *testCluster) {
		must(t, c.writeIndexRow(false))
		c.openSplit(2, 0)
		if c.awaitEnd(); !c.tenant().Sharded() {
			t.Fatal(c.record())
		}
		for _, s := range c.tenant().ActiveShards() {
			_, err := c.nodes[s.Owner()].store.EachRow(t.Context(), uint64(s.ID), func(_ int, row, _ []byte) error {
				if store.IsIndexRow(row) {
					t.Errorf("shard %d has the index row %q", s.ID, row)
				}
				return nil
			})
			must(t, err)
		}
	})
}
