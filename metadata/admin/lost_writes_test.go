package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lostNode is a fake data node that holds lost writes.
type lostNode struct {
	grpc.ClientConnInterface
	mu      sync.Mutex // the API calls several nodes at once
	asked   *atollpb.LostRequest
	backups *atollpb.BackupsRequest
	answer  *atollpb.LostResponse
	err     error
	// place answers the probes of a backup destination.
	place func(*atollpb.BackupsRequest) *atollpb.BackupsResponse
	// restore answers restore requests.
	restore func(*atollpb.RestoreRequest) (*atollpb.RestoreResponse, error)
	// access, if set, is called for each request for a namespace's data. It returns the call's error.
	access func(*atollpb.AccessRequest) (sent bool, err error)
}

// Invoke implements grpc.ClientConnInterface.
func (n *lostNode) Invoke(_ context.Context, _ string, args, reply any, options ...grpc.CallOption) error {
	if r, ok := args.(*atollpb.AccessRequest); ok {
		return n.serveAccess(r, reply.(*atollpb.AccessResponse), options)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if r, ok := args.(*atollpb.UnflushRequest); ok {
		return n.unflush(r, reply)
	}
	if r, ok := args.(*atollpb.RestoreRequest); ok && n.restore == nil {
		// The id is the one that world.prepare puts into paths.
		proto.Merge(reply.(proto.Message), &atollpb.RestoreResponse{Id: "data-2", Source: "acme", State: atollpb.RestoreState_RESTORE_STATE_DONE})
		return n.err
	} else if ok {
		got, err := n.restore(r)
		proto.Merge(reply.(proto.Message), got)
		return err
	}
	if r, ok := args.(*atollpb.BackupsRequest); ok && r.Place != "" && n.place != nil {
		proto.Merge(reply.(proto.Message), n.place(r))
		return nil
	}
	if r, ok := args.(*atollpb.BackupsRequest); ok {
		n.backups = r
		proto.Merge(reply.(proto.Message), &atollpb.BackupsResponse{State: &atollpb.BackupState{LastMs: 5}, Backups: []*atollpb.StoredBackup{{Name: "b", MadeMs: 5, Index: 7}}})
		return n.err
	}
	request, ok := args.(*atollpb.LostRequest)
	if !ok {
		return errors.New("another call")
	}
	n.asked = request
	proto.Merge(reply.(proto.Message), n.answer)
	return n.err
}

// The API forwards a request to the named node with namespace ids, and translates the ids in the response back to
// names.
func TestLostWrites(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.RegisterNode{NodeID: "data-2", Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", Version: "1", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest})
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		id := w.State().NamespaceByName("acme").Id
		w.lost.answer = &atollpb.LostResponse{
			Lists: []*atollpb.LostList{{MadeMs: 5, Keys: 3, Changed: 1, Namespaces: []*atollpb.LostCount{{NamespaceId: id, Keys: 2}, {NamespaceId: 99, Keys: 1}}}},
			Keys:  []*atollpb.LostKey{{NamespaceId: id, Key: "k", What: "written", State: "changed"}}, Restored: 2, Next: "l/3",
			WrittenBack: []*atollpb.LostCount{{NamespaceId: id, Keys: 2}},
		}
		got, err := w.client.RestoreLostWrites(t.Context(), "data-2", adminapi.RestoreLost{Namespace: "acme", After: "l/1", Overwrite: true})
		if err != nil || got.Restored != 2 || got.Next != fmt.Sprint(id, ",0,l/3") || got.Keys[0].Namespace != "acme" || got.Lists[0].Namespaces[1].Name != "id:99" {
			t.Errorf("%+v, %v", got, err)
		}
		if r := w.lost.asked; r.Op != atollpb.LostOp_LOST_OP_RESTORE || r.NamespaceId != id || r.After != "l/1" || !r.Overwrite || r.ToNodeId != "data-2" {
			t.Errorf("asked %v", r)
		}
		if last, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Last: 1, Namespace: "acme"}); err != nil || len(last) != 1 || last[0].Action != "record-written-back" ||
			last[0].Actor != "root" || !strings.Contains(fmt.Sprint(last[0].Changes), "count  2") {
			t.Errorf("the audit has %+v, %v", last, err)
		}
		w.lost.answer.WrittenBack = nil
		for name, f := range map[string]func() error{
			"nobody":  func() error { _, err := w.client.LostWrites(t.Context(), "nobody", "", "", 1); return err },
			"strange": func() error { _, err := w.client.LostWrites(t.Context(), "data-2", "strange", "", 1); return err },
		} {
			if err := f(); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %v", name, err)
			}
		}
		w.lost.err = status.Error(codes.Unavailable, "it is away")
		if _, err := w.client.RemoveLostWrites(t.Context(), "data-2"); err == nil || !strings.Contains(err.Error(), "it is away") {
			t.Errorf("a node that is away: %v", err)
		}
		w.lost.answer, w.lost.err = nil, status.Error(codes.Unimplemented, "what?")
		if got, err := w.client.LostWrites(t.Context(), "data-2", "", "", 1); err != nil || len(got.Lists) != 0 {
			t.Errorf("a node of an earlier version: %+v, %v", got, err)
		}
	})
}

// A restore takes many requests. If its namespaces are renamed in between, and others take their names, it stays with the
// namespaces that it began with.
func TestLostWritesAcrossRename(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, feature.LostCursor.Format())
		w.must(&raftfsm.RegisterNode{NodeID: "data-2", Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", Version: "1", NewHistoryID: "h1", FormatVersion: rpc.FormatNewest})
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		w.must(&raftfsm.CreateNamespace{Name: "copy"})
		from, into := w.State().NamespaceByName("acme").Id, w.State().NamespaceByName("copy").Id
		w.lost.answer = &atollpb.LostResponse{Next: "lost-1/3"}
		in := adminapi.RestoreLost{Namespace: "acme", Into: "copy"}
		nextPage := func(when string) {
			t.Helper()
			page, err := w.client.RestoreLostWrites(t.Context(), "data-2", in)
			if r := w.lost.asked; err != nil || r.NamespaceId != from || r.IntoNamespaceId != into || in.After != "" && r.After != "lost-1/3" {
				t.Errorf("%s: %v; asked %v, want namespace %d into %d", when, err, r, from, into)
			}
			if err == nil {
				in.After = page.Next
			}
		}
		nextPage("at first")
		for _, name := range []string{"acme", "copy"} {
			if _, err := w.client.UpdateNamespace(t.Context(), name, adminapi.UpdateNamespace{Name: name + "-renamed"}); err != nil {
				t.Fatal(err)
			}
		}
		nextPage("after the renames")
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		w.must(&raftfsm.CreateNamespace{Name: "copy"})
		nextPage("after the names were reused")

		w.lost.answer.Next = ""
		if nextPage("at the end"); in.After != "" {
			t.Errorf("the last page has the cursor %q", in.After)
		}
	})
}
