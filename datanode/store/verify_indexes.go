package store

import "github.com/atolldb/atoll/internal/cluster/placement"

// verifyIndexes compares the search indexes with their documents, in all namespaces whose rows are complete and readable.
func (v *verifier) verifyIndexes() error {
	for _, id := range v.sum.Namespaces {
		n := v.store.Namespace(id)
		if !v.replayed || v.damaged[id] || n.CopyState().Phase == placement.Incoming {
			continue
		}
		for db := range Databases {
			if err := v.verifyCatalog(n, db); v.ctx.Err() != nil {
				return v.ctx.Err()
			} else if err != nil {
				v.reportNamespace(id, "database %d: %v", db, err)
			}
		}
	}
	return nil
}

func (v *verifier) verifyCatalog(n *Namespace, db int) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case Damage:
			err = r.Err
		case Refusal:
			err = r.Err
		default:
			panic(r)
		}
	}()
	var tx Tx
	n.Begin(&tx, TxOptions{})
	defer tx.End()
	if rows := Indexes(&tx, tx.DB(db)); rows.Catalog() != nil {
		return rows.Catalog().Verify(v.ctx, rows)
	}
	return nil
}
