package store_test

import (
	"encoding/binary"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A piece that has room to grow counts with its capacity, both towards a spill and in the memory that the spill frees.
func TestGrowingPiecesSpill(t *testing.T) {
	s := spillStore(t, vfs.NewMem())
	var tx store.Tx
	s.Namespace(tenant).Begin(&tx, store.TxOptions{Exclusive: true})
	defer tx.End()
	row := store.Row{Type: store.TypeString, Spread: true, Version: tx.NewCollectionVersion(), Piece: 12}
	peak, before := 0, s.Log().State().Last
	for i := 0; s.Log().State().Last == before; i++ {
		peak = tx.Size()
		tx.WritePiece(tx.DB(0), []byte("k"), &row, binary.BigEndian.AppendUint64(nil, uint64(i/2)), i%2, []byte("x"))
	}
	if peak > store.SpillThresholdBytes {
		t.Errorf("the first spill came at %d bytes, want at most %d", peak, store.SpillThresholdBytes)
	}
	if size := tx.Size(); size > peak/100 {
		t.Errorf("%d of %d bytes still count after the spill", size, peak)
	}
}
