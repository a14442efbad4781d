package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// access calls auditDataAccess as a request with the given token would.
func (w *world) access(ctx context.Context, a *api, tokenID, namespace, what string) error {
	state := w.fsm.State()
	c := caller{principal: principalOf(state, state.Token(tokenID)), state: state, tokenID: tokenID, source: "192.0.2.1:7"}
	return a.auditDataAccess(context.WithValue(ctx, callerKey{}, c), lookUp(state, namespace), what)
}

func (w *world) accesses() (n int) {
	for r := range w.fsm.State().Audit(0) {
		if r.Action == "access-data" {
			n++
		}
	}
	return n
}

func problemCode(err error) string {
	if p, ok := errors.AsType[*problem](err); ok {
		return p.Code()
	}
	return fmt.Sprint(err)
}

func TestAccessRecord(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		a := &api{Config: Config{Consensus: w, Control: w, Now: time.Now}}
		made := w.must(&raftfsm.CreateNamespace{Name: "acme"})
		before := w.fsm.State().Namespace(made.NamespaceID)
		if err := w.access(t.Context(), a, "root", "acme", "read keys"); err != nil {
			t.Fatal(err)
		}
		list, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Namespace: "acme", Action: "access-data"})
		want := []audit.FieldChange{{Record: "namespace", ID: fmt.Sprint(made.NamespaceID), Field: "access", After: "read keys"}}
		if err != nil || len(list) != 1 || list[0].Actor != "root" || list[0].Source != "192.0.2.1:7" || !slices.Equal(list[0].Changes, want) {
			t.Fatalf("%+v, %v", list, err)
		}
		if after := w.fsm.State().Namespace(made.NamespaceID); after != before || after.ModifiedRevision != made.Revision {
			t.Errorf("the namespace has changed to %v", after)
		}
		deltas, _ := w.Feed().Since(made.Revision)
		if len(deltas) != 1 || !proto.Equal(deltas[0], &atollpb.ViewFrame{Last: true, FromRevision: made.Revision, Revision: list[0].Revision}) {
			t.Errorf("data nodes get more than the new revision: %v", deltas)
		}
	})
}

func TestWhichAccessesAreRecorded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now()
		a := &api{Config: Config{Consensus: w, Control: w, Now: func() time.Time { return now }}}
		tenant, foreign := w.addToken("acme", atollpb.Role_ROLE_READ_WRITE), w.addToken("other", atollpb.Role_ROLE_READ_WRITE)
		second, operator := w.addToken("default", atollpb.Role_ROLE_ADMIN), w.addToken("default", atollpb.Role_ROLE_OPERATOR)
		for _, step := range []struct {
			wait                   time.Duration
			token, namespace, what string
			records                int
			code                   string
		}{
			{0, tenant, "acme", "read keys", 0, "<nil>"},
			{0, foreign, "acme", "read keys", 0, adminapi.CodeForbidden},
			{0, operator, "acme", "read keys", 0, adminapi.CodeForbidden},
			{0, "root", "acme", "read keys", 1, "<nil>"},
			{0, second, "acme", "read keys", 1, "<nil>"},
			{0, "root", "other", "read keys", 1, "<nil>"},
			{0, "root", "default", "read keys", 1, "<nil>"},
			{0, "root", "acme", "run set", 1, "<nil>"},
			{0, "root", "acme", "", 0, adminapi.CodeInvalid},
			{0, "root", "acme", strings.Repeat("x", 65), 0, adminapi.CodeInvalid},
			{10*time.Minute - 1, "root", "acme", "read keys", 0, "<nil>"},
			{1, "root", "acme", "read keys", 1, "<nil>"},
		} {
			now = now.Add(step.wait)
			before := w.accesses()
			if err := w.access(t.Context(), a, step.token, step.namespace, step.what); problemCode(err) != step.code || w.accesses()-before != step.records {
				t.Errorf("%+v: %d records, %v", step, w.accesses()-before, err)
			}
		}
	})
}

func TestAccessFailsClosed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		old := newWorldOf(t, 2)
		old.waitsFor = []control.Behind{{NodeID: "n2"}}
		a := &api{Config: Config{Consensus: old, Control: old, Now: time.Now}}
		for range 2 {
			err := old.access(t.Context(), a, "root", "default", "read keys")
			if problemCode(err) != adminapi.CodeUpgradePending || !strings.Contains(err.Error(), "waits for n2") || old.accesses() > 0 {
				t.Errorf("at format version 2: %v", err)
			}
		}

		w := newWorld(t)
		a = &api{Config: Config{Consensus: w, Control: w, Now: time.Now}}
		for cause, code := range map[error]string{consensus.ErrNoLeader: adminapi.CodeNoLeader, consensus.ErrIndeterminate: adminapi.CodeUnavailable} {
			w.before = cause
			if err := w.access(t.Context(), a, "root", "default", "read keys"); problemCode(err) != code || !strings.Contains(err.Error(), "the request was not executed") {
				t.Errorf("%v: %v", cause, err)
			}
		}
		w.before = nil
		if err := w.access(t.Context(), a, "root", "default", "read keys"); err != nil || w.accesses() != 1 {
			t.Errorf("after the failures: %d records, %v", w.accesses(), err)
		}
	})
}

// Concurrent first requests wait for one record and share its outcome, even if the client that proposed it has gone.
func TestConcurrentAccessesWait(t *testing.T) {
	for _, failure := range []error{nil, consensus.ErrNoLeader} {
		simulate(t, func(t *testing.T) {
			w := newWorld(t)
			w.before, w.proposed = failure, nil
			slow := stalled{w, make(chan struct{})}
			a := &api{Config: Config{Consensus: slow, Control: w, Now: time.Now}}
			gone, leave := context.WithCancel(t.Context())
			go func() { _ = w.access(gone, a, "root", "default", "read keys") }()
			bubbletest.Wait()
			results := make(chan error, 8)
			for range cap(results) {
				go func() { results <- w.access(t.Context(), a, "root", "default", "read keys") }()
			}
			leave()
			if bubbletest.Wait(); len(results) > 0 {
				t.Errorf("%d requests went on before the record was committed", len(results))
			}
			close(slow.resume)
			for range cap(results) {
				if err := <-results; (err == nil) != (failure == nil) {
					t.Errorf("%v, after the proposal's outcome %v", err, failure)
				}
			}
			if len(w.proposed) != 1 {
				t.Errorf("%d proposals", len(w.proposed))
			}
		})
	}
}

func TestRecentAccessesAreBounded(t *testing.T) {
	var r recentAccesses
	now := time.Now()
	for id := range uint64(3 * accessesMax) {
		if _, first := r.findOrCreateRecord(accessKey{namespaceID: id}, now); !first || len(r.records) > accessesMax {
			t.Fatalf("access %d: first %v, %d remembered", id, first, len(r.records))
		}
	}
}

// Each operation that shows an admin a tenant's data, or changes it, is recorded. It fails if the record can't be
// committed, which is also the case below format version 3.
func TestDataOperationsAreAudited(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, op := range securedOperations() {
			if !slices.Contains(tenantData, op.OperationID) && op.OperationID != "delete-keys" || op.OperationID == "list-commands" {
				continue
			}
			w := newWorld(t)
			path := w.prepare(op, op.Path)
			w.before = consensus.ErrNoLeader
			if status, body := w.send(op, path); status != http.StatusServiceUnavailable || !strings.Contains(string(body), "audit log") {
				t.Errorf("%s while proposals fail: %d %s", op.OperationID, status, body)
			}
			w.before = nil
			if status, body := w.send(op, path); status != http.StatusOK || w.accesses() != 1 {
				t.Errorf("%s: %d records, %d %s", op.OperationID, w.accesses(), status, body)
			}
			old := newWorldOf(t, 2)
			old.must(&raftfsm.CreateNamespace{Name: "acme"})
			if status, body := old.send(op, path); status != http.StatusConflict || !strings.Contains(string(body), adminapi.CodeUpgradePending) {
				t.Errorf("%s at format version 2: %d %s", op.OperationID, status, body)
			}
		}
	})
}
