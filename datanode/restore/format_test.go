package restore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

func storeWithRow(t *testing.T, key string, row store.Row) *store.Store {
	t.Helper()
	s := storetest.Open(t)
	var tx store.Tx
	s.Namespace(source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	defer tx.End()
	tx.Put(tx.DB(3), []byte(key), row)
	if err := tx.Commit(store.Async); err != nil {
		t.Fatal(err)
	}
	return s
}

// Nodes of an earlier release would take such values for damage.
func TestValuesAreNotRestoredBelowTheirFormatVersion(t *testing.T) {
	check := func(name string, needs uint64, row store.Row) {
		row.Spread, row.Version, row.Length, row.Piece = true, 1, 2*dumpMax, 20
		row.Bytes = row.FullSizeBytes()
		from, want := storeWithRow(t, "k", row), fmt.Sprintf("%s, which need the cluster's format version %d", name, needs)
		for format := max(needs-1, 1); format <= needs; format++ {
			w, refused := new(rowCopier), format < needs
			o := keysJobWith(Config{Keys: w})
			o.store, o.view = storetest.Open(t), viewAtFormat(t, format)
			if err := o.writeKeys(t.Context(), from); err != nil || (w.copies == 0) != refused || strings.Contains(o.status.get().GetWhy(), want) != refused {
				t.Errorf("selected %s at version %d: %v, %v", name, format, o.status.get(), err)
			}
			o.request.Only = ""
			before := o.store.Applied().Index
			_, err := o.copyRows(t.Context(), from)
			if (err != nil) != refused || refused && (!strings.Contains(errorForOwner(err).Error(), want) || o.store.Applied().Index != before) {
				t.Errorf("%s at version %d: %v", name, format, err)
			}
		}
	}
	for kind, info := range keytype.All() {
		check(info.Plural, info.Format, store.Row{Type: kind, Count: 2})
	}
	check("lists with gaps between their elements", 4, store.Row{Type: keytype.List, Count: 2, Head: store.ListHead, Data: []byte{2, 1}})
	check("Bloom filters that count with their full size", 4, store.Row{Type: keytype.Bloom, Count: 1})
}
