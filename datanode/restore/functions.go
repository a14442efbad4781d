package restore

import (
	"bytes"
	"fmt"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc/codes"
)

// functionsToCopy returns the source's function libraries, for a restore into a new namespace. A restore in place keeps
// today's functions, because they belong to the applications that call them.
func (o *restoreJob) functionsToCopy(rows *store.Store) (list []*atollpb.PastFunction, err error) {
	if !o.request.GetCopy() {
		return nil, nil
	}
	var tx store.Tx
	rows.Shard(o.source).Begin(&tx, store.TxOptions{})
	defer tx.End()
	from := functionSpace(&tx)
	for name := range tx.Keys(from.DB, store.KeyBounds{}) {
		if string(name) == datatype.SearchSettingsKey && !feature.SearchSettings.EnabledAt(o.view.FormatVersion()) {
			return nil, refuseOwner(codes.Aborted, "the data to restore has settings of FT.CONFIG, which need the cluster's format version %d: "+
				"upgrade all nodes and end any hold with atoll upgrade finish", feature.SearchSettings.Format())
		}
		list = append(list, &atollpb.PastFunction{Name: bytes.Clone(name)})
	}
	for _, f := range list {
		data, _, err := from.String(f.GetName())
		if err != nil {
			return nil, fmt.Errorf("read the function library %q: %w", f.GetName(), err)
		}
		f.Data = bytes.Clone(data)
	}
	return list, nil
}

// putFunctions writes function libraries in an exclusive transaction.
func putFunctions(tx *store.Tx, list []*atollpb.PastFunction) {
	to := functionSpace(tx)
	for _, f := range list {
		to.SetString(f.GetName(), f.GetData(), 0)
	}
}

// functionSpace gives access to the libraries as strings. A long one takes several rows, like any long string.
func functionSpace(tx *store.Tx) datatype.Space {
	return datatype.Space{Tx: tx, DB: tx.FunctionsDB(), Buf: new(datatype.Buffers)}
}
