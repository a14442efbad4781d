package restore

import (
	"context"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/timeseries"
	"github.com/atolldb/atoll/datanode/internal/timeseries/aggregate"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// rowCopier is a KeyWriter that counts the keys which are copied by rows.
type rowCopier struct {
	thirdRefused
	copies int
}

func (w *rowCopier) CopyKeyFromStore(context.Context, uint64, datatype.Space, []byte) error {
	w.copies++
	return nil
}

// Even a small series is copied by rows, because its dump has no rules. A rule that the target can't have is reported.
func TestSelectedSeriesKeepOrReportTheirRules(t *testing.T) {
	from := storetest.Open(t)
	ruleTo := func(key string) timeseries.Links {
		return timeseries.Links{Rules: []timeseries.Rule{{Destination: []byte(key), Func: aggregate.Sum, Buckets: aggregate.Buckets{Duration: 1}}}}
	}
	var tx store.Tx
	from.Namespace(source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	for key, links := range map[string]timeseries.Links{
		"far": ruleTo("d"), "d": {Source: []byte("far")}, "near": ruleTo("{near}d"), "{near}d": {Source: []byte("near")}, "stale": ruleTo("deleted"),
	} {
		var s timeseries.Series
		s.Create(&tx, tx.DB(0), []byte(key), timeseries.DefaultOptions())
		s.SetLinks(links)
		s.Save()
	}
	err := tx.Commit(store.Async)
	if tx.End(); err != nil {
		t.Fatal(err)
	}
	for sharded, refused := range map[bool]uint64{false: 0, true: 1} {
		w := new(rowCopier)
		o := keysJobWith(Config{Keys: w})
		if o.view = viewAtFormat(t, 4); sharded {
			o.target = viewOf(t, &atollpb.Namespace{Id: target, Name: "shop", Placement: &atollpb.Placement{State: placement.Unused}, Shards: []*atollpb.Shard{
				{Id: 100, LastSlot: 8191}, {Id: 101, FirstSlot: 8192, LastSlot: 16383},
			}}).Namespace(target)
		}
		for key := range strings.FieldsSeq("far d near {near}d stale") {
			if err := o.writeKey(t.Context(), from.Namespace(source), 0, []byte(key)); err != nil {
				t.Fatal(err)
			}
		}
		if r := o.status.get(); w.copies != 5 || r.GetRefused() != refused || sharded && r.GetWhy() != `"far": `+ruleDropped {
			t.Errorf("sharded: %t, %d copies, %v", sharded, w.copies, r)
		}
	}
}
