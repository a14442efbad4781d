package admin

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// serveAccess answers a request for a namespace's data with the example of its operation.
func (n *lostNode) serveAccess(r *atollpb.AccessRequest, reply *atollpb.AccessResponse, options []grpc.CallOption) (err error) {
	if n.access != nil {
		sent, err := n.access(r)
		if sent {
			options[len(options)-1].(grpc.PeerCallOption).PeerAddr.Addr = &net.TCPAddr{}
		}
		if err != nil {
			return err
		}
	}
	operations := []string{
		"", "list-keys", "get-key", "list-largest-keys", "count-keys", "delete-keys", "", "run-command", "list-commands", "get-slowlog", "get-slowlog-arguments", "",
		"list-hot-keys",
	}
	reply.Result, err = json.Marshal(dataExamples()[operations[r.Op]].response)
	return err
}

// A failed call is indeterminate only if it may write and was sent. No problem has gRPC's text.
func TestP8FailedAccess(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		for _, c := range []struct {
			code        codes.Code
			sent        bool
			read, write string
		}{
			{codes.Unavailable, false, adminapi.CodeUnavailable, adminapi.CodeUnavailable},
			{codes.Unavailable, true, adminapi.CodeUnavailable, adminapi.CodeIndeterminate},
			{codes.DeadlineExceeded, true, adminapi.CodeUnavailable, adminapi.CodeIndeterminate},
			{codes.FailedPrecondition, true, adminapi.CodeUnavailable, adminapi.CodeUnavailable},
			{codes.Unimplemented, true, adminapi.CodeUpgradePending, adminapi.CodeUpgradePending},
		} {
			w.lost.access = func(r *atollpb.AccessRequest) (bool, error) {
				if r.Op == atollpb.AccessOp_ACCESS_OP_NAME_COMMAND {
					return true, nil
				}
				return c.sent, status.Error(c.code, "connection error")
			}
			_, listed := w.client.Keys(t.Context(), "acme", adminapi.KeyQuery{})
			_, completed := w.client.Commands(t.Context(), "acme")
			_, deleted := w.client.DeleteKeysPage(t.Context(), "acme", adminapi.DeleteKeys{Prefix: "a"})
			_, ran := w.client.RunCommand(t.Context(), "acme", adminapi.RunCommand{Command: "DEL a"})
			all := errors.Join(listed, completed, deleted, ran)
			if codeOf(listed) != c.read || codeOf(completed) != c.read || codeOf(deleted) != c.write || codeOf(ran) != c.write || strings.Contains(all.Error(), "connection") {
				t.Errorf("%+v: %v", c, all)
			}
		}
	})
}

func TestAccessNeedsFormat3(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, 2)
		if _, err := w.client.SlowLog(t.Context(), raftfsm.DefaultNamespace); codeOf(err) != adminapi.CodeUpgradePending {
			t.Error(err)
		}
	})
}

// A data node of an earlier release would ignore these options, and so count or delete other keys than were asked for.
func TestKeySelectionNeedsFormat4(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for format, want := range map[uint64]string{3: adminapi.CodeUpgradePending, 4: ""} {
			w := newWorldOf(t, format)
			w.must(&raftfsm.CreateNamespace{Name: "acme"})
			_, plain := w.client.Keys(t.Context(), "acme", adminapi.KeyQuery{Prefix: "a", Type: "hash"})
			_, folders := w.client.Keys(t.Context(), "acme", adminapi.KeyQuery{Folders: true})
			_, pattern := w.client.Keys(t.Context(), "acme", adminapi.KeyQuery{Pattern: "a?"})
			_, counted := w.client.CountKeysPage(t.Context(), "acme", adminapi.KeyQuery{Type: "hash"})
			_, byType := w.client.DeleteKeysPage(t.Context(), "acme", adminapi.DeleteKeys{Prefix: "a", Type: "hash"})
			_, byPattern := w.client.DeleteKeysPage(t.Context(), "acme", adminapi.DeleteKeys{Pattern: "a?"})
			if plain != nil {
				t.Errorf("format version %d: %v", format, plain)
			}
			for i, err := range []error{folders, pattern, counted, byType, byPattern} {
				if (err == nil) != (want == "") || err != nil && codeOf(err) != want {
					t.Errorf("format version %d, request %d: %v", format, i, err)
				}
			}
		}
	})
}

func TestEscapedByteIsNoWildcard(t *testing.T) {
	for text, want := range map[string]string{`tmp\x2a`: `tmp\*`, `a\\x2a`: `a\\x2a`, `a\x2A*\x41`: `a\**A`, `\x5c\x5b[\x00]`: "\\\\\\[[\x00]", `\*\x2`: `\*\x2`} {
		if got := string(unescapePattern(text)); got != want {
			t.Errorf("%s becomes %q, want %q", text, got, want)
		}
	}
}

func TestInvalidDeletionsAreNotSent(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.lost.access = func(r *atollpb.AccessRequest) (bool, error) {
			t.Errorf("sent %v", r)
			return true, nil
		}
		for _, in := range []adminapi.DeleteKeys{
			{}, {Type: "hash"}, {Pattern: "*"}, {Pattern: "**"}, {Prefix: "a", Type: "hsah"}, {Pattern: strings.Repeat("a", 1025)},
		} {
			if _, err := w.client.DeleteKeysPage(t.Context(), raftfsm.DefaultNamespace, in); codeOf(err) != adminapi.CodeInvalid {
				t.Errorf("%.100v: %v", in, err)
			}
		}
	})
}

func TestConcurrentAccessIsBounded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		arrived, release, done := make(chan struct{}), make(chan struct{}), make(chan error)
		w.lost.access = func(*atollpb.AccessRequest) (bool, error) {
			select {
			case arrived <- struct{}{}:
				<-release
			case <-release:
			}
			return true, nil
		}
		ask := func() error {
			_, err := w.client.SlowLog(t.Context(), "acme")
			return err
		}
		for range namespaceRequestsMax {
			go func() { done <- ask() }()
			<-arrived
		}
		go func() { done <- ask() }()
		select {
		case err := <-done:
			if codeOf(err) != adminapi.CodeTooMuch {
				t.Errorf("one request too many: %v", err)
			}
		case <-arrived:
			t.Error("one request too many was sent")
		}
		close(release)
		for range namespaceRequestsMax {
			if err := errors.Join(<-done, ask()); err != nil {
				t.Error(err)
			}
		}

		slots := fairshare.NewPool[slotOwner](fairshare.DataRequests)
		admitted := map[int]int{} // The number of namespaces by their number of requests.
		for namespace := range uint64(200) {
			n := 0
			for ; ; n++ {
				if _, err := slots.Acquire(withoutWaiting(), slotOwner{namespace: namespace}); err != nil {
					break
				}
			}
			admitted[n]++
		}
		if admitted[8] != 32 || admitted[0] != 168 {
			t.Errorf("admitted %v", admitted)
		}
	})
}

const namespaceRequestsMax = 8

func TestBusyTenantLeavesSlotsForAdmins(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		tenant := w.clientFor(w.addToken("acme", atollpb.Role_ROLE_READ_ONLY))
		var running atomic.Int32
		w.lost.access = func(*atollpb.AccessRequest) (_ bool, err error) { // Each request starts the next one before it ends.
			switch n := running.Add(1); {
			case n < namespaceRequestsMax:
				_, err = tenant.SlowLog(t.Context(), "acme")
			case n == namespaceRequestsMax:
				if _, err := tenant.SlowLog(t.Context(), "acme"); codeOf(err) != adminapi.CodeTooMuch {
					t.Errorf("one request too many: %v", err)
				}
				_, err = w.client.SlowLog(t.Context(), "acme")
			}
			return true, err
		}
		if _, err := tenant.SlowLog(t.Context(), "acme"); err != nil {
			t.Error(err)
		}
	})
}

func TestDataChangesRefuseIdempotencyKey(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		for path, body := range map[string]string{"commands": `{"command":"INCR n"}`, "keys/delete": `{"prefix":"a"}`} {
			r, out := httptest.NewRequest(http.MethodPost, "http://localhost/v1/namespaces/default/"+path, strings.NewReader(body)), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+adminSecret)
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set(adminapi.IdempotencyKey, strings.Repeat("k", 20))
			w.handlerWith(w, nil).ServeHTTP(out, r)
			if out.Code/100 != 4 || !strings.Contains(out.Body.String(), "a retry would run it again") {
				t.Errorf("%s: %d %s", path, out.Code, out.Body)
			}
		}
	})
}
