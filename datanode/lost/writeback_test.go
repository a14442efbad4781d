package lost

import (
	"context"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A lost write isn't written back to a namespace that has left the group. Once the namespace is back, it is refused
// too, because this group's log doesn't show what clients did elsewhere. Writes that were lost after the return are accepted.
func TestWriteBackAfterAMove(t *testing.T) {
	s := storetest.Open(t)
	log, err := s.Log().NewReader(1)
	must(t, err)
	fork, err := log.Next()
	must(t, err)
	r := &atollpb.PutBackRequest{AfterIndex: 1, AfterSum: replog.Checksum(fork), Keys: []*atollpb.LostValue{{NamespaceId: 7, Key: []byte("k")}}}
	m := NewManager(Config{Values: &Values{Write: func(_ context.Context, _ *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
		if was, err := changed(); err != nil {
			return atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED, err.Error()
		} else if was {
			return atollpb.PutBackResult_PUT_BACK_RESULT_CHANGED, ""
		}
		return atollpb.PutBackResult_PUT_BACK_RESULT_DONE, ""
	}}})
	for _, c := range []struct {
		rows     placement.Copy
		placedBy uint64
		want     atollpb.PutBackResult
	}{
		{placement.Copy{}, 0, atollpb.PutBackResult_PUT_BACK_RESULT_DONE},
		{placement.Copy{SealedBy: 10}, 0, atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED},
		{placement.Copy{Phase: placement.Incoming, Move: 20}, 0, atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED},
		{placement.Copy{Move: 20}, 0, atollpb.PutBackResult_PUT_BACK_RESULT_REFUSED},
		{placement.Copy{Move: 20}, 20, atollpb.PutBackResult_PUT_BACK_RESULT_DONE},
	} {
		if c.rows != s.CopyState(7) {
			must(t, s.SetCopyState(7, 1, s.CopyState(7), c.rows))
		}
		r.Keys[0].PlacedBy = c.placedBy
		out, err := m.WriteBack(t.Context(), s, r)
		if must(t, err); out.Results[0] != c.want {
			t.Errorf("%+v: %v, want %v", c.rows, out.Results[0], c.want)
		}
	}
}
