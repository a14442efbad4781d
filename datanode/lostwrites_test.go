package datanode

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The lost writes of time series are restored with their rules and open buckets, although DUMP has neither.
func TestLostSeriesKeepTheirRules(t *testing.T) {
	const rule = "TS.CREATERULE k d AGGREGATION sum 10"
	do := func(b *commandtest.Bench, commands string) (reply string) {
		s := b.Session(t, commandtest.AWriteSecret)
		for line := range strings.SplitSeq(commands, ";") {
			reply = b.Do(t, s, strings.Fields(line)...)
		}
		return reply
	}
	for _, c := range []struct{ replicated, lost string }{
		{rule + ";TS.ADD k 1 1", "TS.MADD k 2 2 k 11 4"},
		{"TS.ADD k 1 1", rule},
		{rule, "TS.DELETERULE k d"},
	} {
		old, primary := commandtest.New(t), commandtest.New(t)
		do(old, "TS.CREATE k;TS.CREATE d;"+c.replicated+";"+c.lost)
		do(primary, "TS.CREATE k;TS.CREATE d;"+c.replicated)
		for _, key := range []string{"k", "d"} {
			_, dump, _, err := readLost(old.Node.Data, store.Edit{Namespace: commandtest.AID, Key: []byte(key)}, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			v := &atollpb.LostValue{NamespaceId: commandtest.AID, Key: []byte(key), Dump: dump, Overwrite: true}
			for _, want := range []atollpb.PutBackResult{atollpb.PutBackResult_PUT_BACK_RESULT_DONE, atollpb.PutBackResult_PUT_BACK_RESULT_SAME} {
				if got, err := primary.Executor.RestoreLostWrite(t.Context(), v, nil); got != want {
					t.Errorf("after %s was lost, restoring %s gives %v (%v), want %v", c.lost, key, got, err, want)
				}
			}
		}
		const more = "TS.MADD k 12 8 k 20 0;TS.RANGE d - +"
		if got, want := do(primary, more), do(old, more); got != want {
			t.Errorf("after %s was lost, the destination has %q, want %q", c.lost, got, want)
		}
	}
}
