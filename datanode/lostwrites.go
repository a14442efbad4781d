package datanode

import (
	"context"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lostValues returns the callbacks with which package replication reads, previews and restores the values of writes
// that a failover has lost.
func (n *Node) lostValues() *lost.Values {
	return &lost.Values{
		Read:    readLost,
		Preview: previewLost,
		Write: func(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
			return n.executor.PutBack(ctx, v, changed)
		},
	}
}

// lostPreviewBytes is how much of a lost value is shown to an operator.
const lostPreviewBytes = 200

func previewLost(dump []byte) (string, error) {
	d, err := datatype.OpenDump(dump)
	if err != nil {
		return "", err
	}
	return d.Preview(lostPreviewBytes)
}

// readLost returns the type, the DUMP payload and the expiry of a key in a store that nothing else is using. The
// payload is nil if it would exceed most bytes, and for function libraries, which can only be recovered from the save.
func readLost(s *store.Store, e store.Edit, most int) (t store.Type, value []byte, expireMS int64, err error) {
	var tx store.Tx
	s.Namespace(e.Namespace).Begin(&tx, store.TxOptions{})
	defer tx.End()
	if e.DB == store.FunctionsDB {
		if row, ok := tx.Get(tx.Functions(), e.Key); ok {
			t = row.Type
		}
		return t, nil, 0, nil
	}
	space := datatype.Space{Tx: &tx, DB: tx.DB(e.DB), Buf: new(datatype.Buffers)}
	row, ok := space.Row(e.Key)
	if !ok {
		return store.TypeNone, nil, 0, nil
	}
	value, _ = space.Dump(nil, e.Key, func(n int) bool { return n <= most })
	if len(value) > most {
		value = nil
	}
	return row.Type, value, row.ExpireMS, nil
}
