package admin

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// unflush answers as a primary that retains one flush, with the number 7.
func (n *lostNode) unflush(r *atollpb.UnflushRequest, reply any) error {
	out := &atollpb.UnflushResponse{}
	if r.Flush != 0 && r.Flush != 7 && r.Flush != 8812 {
		out.Refused = "ERR no flush with this number can be undone"
	}
	out.Flushed = []*atollpb.Flushed{{Flush: 7, AtMs: 1000, UntilMs: 2000, Databases: []*atollpb.FlushedDatabase{{Db: 3, Keys: 5, Bytes: 60}}}}
	proto.Merge(reply.(proto.Message), out)
	return nil
}

// Requests about flushes go to the primary, and its refusal reaches the caller.
func TestUnflush(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.RegisterNode{NodeID: "data-2", Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", Version: "1", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest})
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		w.serve(time.Hour)
		list, err := w.client.UndoableFlushes(t.Context(), "acme")
		if err != nil || len(list.Flushes) != 1 || list.Flushes[0].ID != 7 || list.Flushes[0].Databases[0] != (adminapi.FlushedDatabase{DB: 3, Keys: 5, Bytes: 60}) {
			t.Fatalf("%+v, %v", list, err)
		}
		if _, err := w.client.UndoFlush(t.Context(), "acme", adminapi.Unflush{Flush: 7}); err != nil {
			t.Error(err)
		}
		if _, err := w.client.UndoFlush(t.Context(), "acme", adminapi.Unflush{Flush: 8}); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("a flush that is gone: %v", err)
		}
	})
}
