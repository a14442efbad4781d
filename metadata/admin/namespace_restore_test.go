package admin

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A restore is checked by the primary, then committed together with the new namespace, and then started. A refusal
// changes nothing.
func TestRestoreNamespace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		acme := w.must(&raftfsm.CreateNamespace{
			Name: "acme", Durability: atollpb.Durability_DURABILITY_LOCAL, Limits: []raftfsm.SetLimit{{Kind: raftfsm.LimitKeys, Hard: 9}}, Labels: []raftfsm.SetLabel{{Key: "env", Value: "prod"}},
			IgnoreSelect: true, Eviction: atollpb.EvictionPolicy_EVICTION_POLICY_ALLKEYS_LFU,
		}).NamespaceID
		at := time.UnixMilli(1_800_000_000_000)
		var asked []*atollpb.RestoreRequest
		refusal := error(nil)
		w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			asked = append(asked, proto.CloneOf(r))
			if refusal != nil {
				return nil, refusal
			}
			return &atollpb.RestoreResponse{Id: "r1", State: atollpb.RestoreState_RESTORE_STATE_RUNNING, Source: r.Source, TargetId: r.TargetId, AtMs: r.AtMs}, nil
		}
		got, err := w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{At: &at, Into: "copy"})
		if err != nil || got.Restore.Into != "copy" || got.Restore.State != adminapi.RestoreRunning || !got.Restore.At.Equal(at) {
			t.Fatalf("%+v, %v", got, err)
		}
		made := w.State().NamespaceByName("copy")
		if made.Durability != atollpb.Durability_DURABILITY_LOCAL || made.Limits.GetKeys().GetHard() != 9 || !made.IgnoreSelect || made.Eviction.Name() != "allkeys-lfu" || len(made.Labels) != 0 {
			t.Errorf("it was made as %v", made)
		}
		for range w.State().Tokens(made.Id) {
			t.Error("it has a token before it has its data")
		}
		if len(asked) != 2 || asked[0].Op != atollpb.RestoreOp_RESTORE_OP_CHECK || asked[0].TargetId != 0 || asked[1].Op != atollpb.RestoreOp_RESTORE_OP_BEGIN ||
			asked[1].TargetId != made.Id || !asked[1].Copy || asked[1].Revision < made.Id {
			t.Errorf("asked %v", asked)
		}
		if _, err := w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{At: &at, Only: "k*"}); err != nil || asked[3].TargetId != acme || asked[3].Copy {
			t.Errorf("some keys: %v, %v", asked[3], err)
		}
		var actions []string
		for r := range w.State().Audit(acme) {
			actions = append(actions, r.Action)
		}
		if !slices.Equal(actions, []string{"restore-namespace", "restore-namespace"}) {
			t.Errorf("the audit has %v", actions)
		}

		revision := w.State().Revision()
		for code, want := range map[codes.Code]string{
			codes.OutOfRange: adminapi.CodeInvalid, codes.NotFound: adminapi.CodeNotFound, codes.AlreadyExists: adminapi.CodeExists, codes.ResourceExhausted: adminapi.CodePrecondition,
			codes.Unimplemented: adminapi.CodeUpgradePending, codes.Unavailable: adminapi.CodeUnavailable,
		} {
			refusal = status.Error(code, "the primary says no")
			_, err := w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{At: &at, Into: "another"})
			if codeOf(err) != want {
				t.Errorf("%v: %v", code, err)
			}
		}
		refusal = nil
		for name, in := range map[string]adminapi.RestoreNamespace{
			"at is missing": {}, "namespace that is being restored": {At: &at, Into: "acme"}, "can't be the default namespace": {At: &at, Into: "default"},
		} {
			if _, err := w.client.RestoreNamespace(t.Context(), "acme", in); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %v", name, err)
			}
		}
		if w.State().Revision() != revision {
			t.Error("a refused restore has changed something")
		}
	})
}

// A retry returns the restore that the first request started, and never another restore.
func TestRestoreAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		last := &atollpb.RestoreResponse{}
		w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			if r.Op != atollpb.RestoreOp_RESTORE_OP_SHOW && last.State == atollpb.RestoreState_RESTORE_STATE_RUNNING {
				return nil, status.Error(codes.Aborted, "another restore is under way")
			}
			if r.Op == atollpb.RestoreOp_RESTORE_OP_BEGIN {
				last = &atollpb.RestoreResponse{Id: "r1", State: atollpb.RestoreState_RESTORE_STATE_RUNNING, Source: r.Source, TargetId: r.TargetId}
			}
			return last, nil
		}
		ask := func() (adminapi.BegunRestore, error) {
			return w.client.RestoreNamespace(t.Context(), "acme", adminapi.RestoreNamespace{Into: "copy"}, adminapi.WithIdempotencyKey("a-key-of-16-bytes"))
		}
		for i := range 2 {
			if got, err := ask(); err != nil || got.Repeated != (i == 1) || got.Restore.ID != "r1" || got.Restore.Into != "copy" {
				t.Errorf("request %d: %+v, %v", i+1, got, err)
			}
		}
		last = &atollpb.RestoreResponse{Id: "r2", State: atollpb.RestoreState_RESTORE_STATE_DONE, Source: "another", TargetId: 1}
		if got, err := ask(); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("once its node has forgotten it: %+v, %v", got, err)
		}
	})
}

// An operator may stop the restore of a tenant. Only an admin may stop a restore of the default namespace.
func TestStopRestore(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		made, err := w.client.CreateToken(t.Context(), "default", adminapi.CreateToken{Role: "operator"})
		if err != nil {
			t.Fatal(err)
		}
		acme := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		last, stopped := &atollpb.RestoreResponse{Id: "r1", State: atollpb.RestoreState_RESTORE_STATE_RUNNING, TargetId: w.State().Cluster().DefaultNamespaceId}, 0
		w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			if r.Op == atollpb.RestoreOp_RESTORE_OP_STOP {
				stopped++
			}
			return last, nil
		}
		operator := w.clientFor(made.Token.Secret)
		if _, err := operator.StopRestore(t.Context(), "r1"); codeOf(err) != adminapi.CodeForbidden || stopped != 0 {
			t.Errorf("an operator: %v, and it was stopped %d times", err, stopped)
		}
		if _, err := w.client.StopRestore(t.Context(), "r1"); err != nil || stopped != 1 {
			t.Errorf("an admin: %v", err)
		}
		last.TargetId = acme
		if _, err := operator.StopRestore(t.Context(), "r1"); err != nil || stopped != 2 {
			t.Errorf("an operator, of a tenant's: %v", err)
		}
	})
}

func TestViewersSeeNoKeysInRestores(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const why = `write "a\"b\\": LIMIT keys`
		for role, want := range map[atollpb.Role]string{
			atollpb.Role_ROLE_VIEWER: `write "...": LIMIT keys`, atollpb.Role_ROLE_OWNER: why, atollpb.Role_ROLE_OPERATOR: why,
		} {
			ctx := context.WithValue(t.Context(), callerKey{}, caller{principal: principal{role: role}})
			if got := restoreJSON(ctx, newWorld(t).State(), nil, &atollpb.RestoreResponse{Why: why}).Why; got != want {
				t.Errorf("%v sees %s", role, got)
			}
		}
	})
}
