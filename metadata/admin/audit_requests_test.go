package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// unaudited lists the operations that change nothing, and show neither tenants' data nor secrets. Every other
// operation, and so every new one, must leave an audit record.
var unaudited = []string{
	"get-caller", "get-cluster", "get-upgrade", "list-problems", "list-regions", "get-authority", "list-audit", "list-namespace-audit", "watch", "events",
	"list-namespaces", "get-namespace", "get-history", "get-node-history", "get-cluster-history", "list-deleted-namespaces", "get-deleted-namespace", "list-commands", "get-slowlog",
	"list-tokens", "list-all-tokens", "get-token", "list-invites", "list-nodes", "get-node", "list-groups", "get-group",
	"list-lost-changes", "list-flushes", "list-restores", "list-namespace-restores", "list-moves", "get-move", "get-reshard", "list-backups", "show-backup", "list-sign-in-rules", "get-person",
}

// auditedOperations returns the operations that must leave an audit record.
func auditedOperations(t *testing.T) []*huma.Operation {
	t.Helper()
	all := securedOperations()
	for _, id := range unaudited {
		if !slices.ContainsFunc(all, func(op *huma.Operation) bool { return op.OperationID == id && op.Method == http.MethodGet }) {
			t.Errorf("%s is not an operation that only reads", id)
		}
	}
	all = append(all, &huma.Operation{OperationID: "get-profile", Method: http.MethodGet, Path: "/v1/pprof/cmdline"})
	return slices.DeleteFunc(all, func(op *huma.Operation) bool { return slices.Contains(unaudited, op.OperationID) })
}

// prepareAudited is like prepare, and makes sure that the operation has something to change or to show.
func (w *world) prepareAudited(op *huma.Operation) string {
	w.t.Helper()
	path := w.prepare(op, op.Path)
	acme := w.State().NamespaceByName("acme").GetId()
	switch op.OperationID {
	case "list-lost-writes":
		w.lost.answer = &atollpb.LostResponse{Keys: []*atollpb.LostKey{{NamespaceId: acme, Key: "k"}}}
	case "assign-namespace":
		w.reports[1].StrayCopies = []*atollpb.CopyReport{{NamespaceId: acme, Move: 3, History: "old"}}
	case "balance-cluster":
		source, _ := w.addMoveTarget()
		w.must(&raftfsm.ConfigureGroup{GroupID: 2, Labels: &[]raftfsm.SetLabel{{Key: "disk", Value: "nvme"}}})
		other := w.must(&raftfsm.CreateNamespace{Name: "other"}).NamespaceID
		source.NamespaceUses = []*atollpb.NamespaceUse{{NamespaceId: acme, Bytes: 1 << 30}, {NamespaceId: other, Bytes: 1 << 30}}
	}
	return path
}

func TestEveryOperationIsAudited(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, op := range sizetest.Sample(t, 6, auditedOperations(t)) {
			w := newWorld(t)
			path := w.prepareAudited(op)
			before := w.State().Revision()
			status, body := w.send(op, path)
			records := slices.Collect(w.State().Audit(before))
			if status != http.StatusOK || len(records) == 0 || records[0].Actor != "root" || records[0].Source == "" {
				t.Errorf("%s left the audit records %+v, and answered %d %.200q; if it only shows metadata, add it to unaudited", op.OperationID, records, status, body)
			}
		}
	})
}

// lateRevoker revokes the token root just before the first proposal, when the request has passed all other checks.
type lateRevoker struct {
	*world
	command  raftfsm.Command // takes the place of that revocation, unless it is nil
	revision uint64          // of the revocation
}

func (r *lateRevoker) Propose(ctx context.Context, c raftfsm.Command, o consensus.ProposeOptions) (raftfsm.Result, error) {
	r.revoke()
	return r.world.Propose(ctx, c, o)
}

func (r *lateRevoker) Promote(ctx context.Context, target string, acceptLoss bool, o consensus.ProposeOptions) (raftfsm.Result, error) {
	r.revoke()
	return r.world.Promote(ctx, target, acceptLoss, o)
}

func (r *lateRevoker) revoke() {
	if r.revision == 0 {
		r.revision = r.must(cmp.Or[raftfsm.Command](r.command, &raftfsm.RevokeToken{TokenRef: raftfsm.TokenRef{ID: "root"}})).Revision
	}
}

// No operation changes or shows anything if its token is revoked while it runs.
func TestP3EveryOperationChecksItsTokenLast(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, op := range sizetest.Sample(t, 6, auditedOperations(t)) {
			w := newWorld(t)
			path := w.prepareAudited(op)
			w.addToken("default", atollpb.Role_ROLE_ADMIN)
			late := &lateRevoker{world: w}
			w.serveWith(late, late, time.Hour)
			status, body := w.send(op, path)
			if status != http.StatusUnauthorized || w.State().Revision() != late.revision || len(w.voters) > 0 {
				t.Errorf("%s answered %d %.200q, and the revision went from %d to %d", op.OperationID, status, body, late.revision, w.State().Revision())
			}
		}
	})
}

// An operation that only its audit record takes through Raft keeps working in a cluster that can't store the record yet.
func TestUnrecordedDuringAnUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, feature.RequestAudit.Format()-1)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		if _, err := w.client.UndoFlush(t.Context(), "acme", adminapi.Unflush{Flush: 7}); err != nil {
			t.Error(err)
		}
		if _, err := w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{Into: "copy"}); err != nil {
			t.Error(err)
		}
		if out := serveAs(w.handler, adminSecret, http.MethodGet, adminapi.BackupPath); out.Code != http.StatusOK {
			t.Errorf("the backup: %d %s", out.Code, out.Body)
		}
	})
}

// The audit log of a namespace shows everything that was done with its data, also under an earlier name.
func TestAuditOfANamespacesData(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		w.lost.answer = &atollpb.LostResponse{Keys: []*atollpb.LostKey{{NamespaceId: id, Key: "k"}}}
		beforeRename := time.Now().Truncate(time.Millisecond)
		for _, step := range []struct {
			want string
			do   func() error
		}{
			{"unflush-namespace flush 7", func() error { _, err := w.client.UndoFlush(ctx, "acme", adminapi.Unflush{Flush: 7}); return err }},
			{"access-data access read lost values", func() error {
				serveAs(w.handler, adminSecret, http.MethodGet, "/v1/nodes/n1/lost?values=true")
				return nil
			}},
			{"restore-namespace copied_to clone", func() error {
				_, err := w.client.RestoreNamespace(ctx, "acme", adminapi.RestoreNamespace{Into: "clone"})
				return err
			}},
			{"restore-lost-writes copied_to clone", func() error {
				_, err := w.client.RestoreLostWrites(ctx, "n1", adminapi.RestoreLost{Namespace: "acme", Into: "clone"})
				return err
			}},
			{"restore-namespace copied_to earlier", func() error {
				w.must(&raftfsm.UpdateNamespace{ID: id, Name: "renamed"})
				_, err := w.client.RestoreNamespace(ctx, "acme", adminapi.RestoreNamespace{Into: "earlier", At: &beforeRename})
				return err
			}},
		} {
			if err := step.do(); err != nil {
				t.Fatalf("%s: %v", step.want, err)
			}
			records := w.State().NamespaceAudit(id)
			last := records[len(records)-1]
			var got []string
			for _, c := range last.Changes {
				got = append(got, strings.Join([]string{last.Action, c.Field, c.After}, " "))
			}
			if !slices.Contains(got, step.want) {
				t.Errorf("the last record has %q, want %q", got, step.want)
			}
		}
	})
}

// revokingRecorder revokes the token root as soon as the response begins.
type revokingRecorder struct {
	discard
	late    *lateRevoker
	written int
}

func (r *revokingRecorder) Header() http.Header {
	if r.header.Get("Content-Type") != "" {
		r.late.revoke()
	}
	return r.header
}

func (r *revokingRecorder) Write(p []byte) (int, error) {
	r.written += len(p)
	return len(p), nil
}

func TestP3RevocationEndsADownload(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.addToken("default", atollpb.Role_ROLE_ADMIN)
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+adminapi.BackupPath, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+adminSecret)
		out := &revokingRecorder{discard: discard{header: http.Header{}}, late: &lateRevoker{world: w}}
		if w.handler.ServeHTTP(out, r); out.late.revision == 0 || out.written > 0 {
			t.Errorf("%d bytes were sent after the revocation at revision %d", out.written, out.late.revision)
		}
	})
}
