package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func errorOf[T any](_ T, err error) error { return err }

func TestTokenRules(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		made, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{Rules: " -@dangerous\r\n\t~cache:*\n", User: "web"})
		if err != nil || made.Token.Rules != "-@dangerous ~cache:*" || made.Token.User != "web" {
			t.Fatalf("%+v, %v", made, err)
		}
		revision := w.State().Revision()
		for want, in := range map[string]adminapi.CreateToken{
			"syntax error": {Rules: "get"}, "+nosuch": {Rules: "+nosuch"}, "at most 4096": {Rules: strings.Repeat("+get ", 1000)}, "user: ": {User: "two words"},
		} {
			for _, err := range []error{
				errorOf(w.client.CreateToken(ctx, "acme", in)),
				errorOf(w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "new", Token: &in})),
				errorOf(w.client.UpdateToken(ctx, "acme", made.Token.ID, adminapi.UpdateToken{Rules: &in.Rules, User: &in.User})),
			} {
				if codeOf(err) != adminapi.CodeInvalid || !strings.Contains(err.Error(), want) {
					t.Errorf("want an error with %q, got %v", want, err)
				}
			}
		}
		if w.State().Revision() != revision {
			t.Error("a refused request has changed something")
		}
		if got, err := w.client.UpdateToken(ctx, "acme", made.Token.ID, adminapi.UpdateToken{Rules: new("")}); err != nil || got.Token.Rules != "" || got.Token.User != "web" {
			t.Errorf("removing the rules: %+v, %v", got, err)
		}
	})
}

func TestOwnerAsksForMoreThanItsRights(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		permanent, foreign := w.addToken("acme", atollpb.Role_ROLE_OWNER), w.addToken("other", atollpb.Role_ROLE_READ_WRITE)
		now := time.Now().Truncate(time.Second)
		hour, day, past := now.Add(time.Hour), now.Add(24*time.Hour), now.Add(-time.Hour)
		own, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{Role: "owner", ExpiresAt: &hour})
		if err != nil {
			t.Fatal(err)
		}
		owner, revision := w.clientFor(own.Token.Secret), w.State().Revision()
		create := func(in adminapi.CreateToken) error { return errorOf(owner.CreateToken(ctx, "acme", in)) }
		restore := func(in adminapi.RestoreNamespace) error { return errorOf(owner.RestoreNamespace(ctx, "acme", in)) }
		for i, c := range []struct {
			want string
			err  error
		}{
			{"with the role admin", create(adminapi.CreateToken{Role: "admin"})},
			{"with the role viewer", create(adminapi.CreateToken{Role: "viewer"})},
			{"your access expires", create(adminapi.CreateToken{Role: "owner"})},
			{"your access expires", create(adminapi.CreateToken{Role: "owner", ExpiresAt: &day})},
			{"your access expires", errorOf(owner.RotateToken(ctx, "acme", permanent, adminapi.RotateToken{}))},
			{"your access expires", errorOf(owner.UpdateToken(ctx, "acme", own.Token.ID, adminapi.UpdateToken{ExpiresAt: "never"}))},
			{"can't choose", create(adminapi.CreateToken{Secret: foreign})},
			{"can't choose", create(adminapi.CreateToken{ID: own.Token.ID})},
			{"can't choose", errorOf(owner.RotateToken(ctx, "acme", own.Token.ID, adminapi.RotateToken{Secret: foreign}))},
			{consensus.MisplacedSecret, create(adminapi.CreateToken{Label: own.Token.Secret})},
			{"valid only for the namespace", errorOf(owner.CreateToken(ctx, "other", adminapi.CreateToken{}))},
			{"has no such token", errorOf(owner.RevokeToken(ctx, "acme", foreign))},
			{"requires a token of the default namespace", errorOf(owner.UpdateNamespace(ctx, "acme", adminapi.UpdateNamespace{Durability: "local"}))},
			{"only in place", restore(adminapi.RestoreNamespace{At: &hour, Into: "other", Only: "*"})},
			{"choose the group", restore(adminapi.RestoreNamespace{At: &hour, Group: 1})},
			{"before the namespace was created", restore(adminapi.RestoreNamespace{At: &past})},
		} {
			if c.err == nil || !strings.Contains(c.err.Error(), c.want) {
				t.Errorf("case %d: want an error with %q, got %v", i, c.want, c.err)
			}
		}
		if w.State().Revision() != revision {
			t.Error("a refused request has changed something")
		}
		for _, in := range []adminapi.CreateToken{{Role: "owner", ExpiresAt: &hour}, {Rules: "-flushall"}, {Role: "read-only"}} {
			if err := create(in); err != nil {
				t.Errorf("%+v: %v", in, err)
			}
		}
	})
}

// An owner can't use the API to find out whether a text is another tenant's secret.
func TestP6OwnerLearnsNothingOfOtherSecrets(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		owner := w.clientFor(w.addToken("acme", atollpb.Role_ROLE_OWNER))
		const secret, guess = "the-secret-of-other", "a-wrong-guess-of-it"
		if _, err := w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "other", Token: &adminapi.CreateToken{Secret: secret}}); err != nil {
			t.Fatal(err)
		}
		answers := func(text string) string {
			return fmt.Sprint(errorOf(owner.RevokeTokenBySecret(ctx, "acme", adminapi.RevokeSecret{Token: text})), errorOf(owner.RevokeToken(ctx, "acme", text)),
				errorOf(owner.CreateToken(ctx, "acme", adminapi.CreateToken{Secret: text})), errorOf(owner.CreateToken(ctx, "acme", adminapi.CreateToken{Label: text})))
		}
		if right, wrong := answers(secret), answers(guess); right != wrong {
			t.Errorf("the secret gets %q, and a guess %q", right, wrong)
		}
	})
}

func TestP9OwnersChangesAreBounded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		secret := w.addToken("acme", atollpb.Role_ROLE_OWNER)
		a := &api{Config: Config{Now: func() time.Time { return time.Unix(1, 0) }}}
		asOwner := context.WithValue(ctx, callerKey{}, caller{principal: principal{role: atollpb.Role_ROLE_OWNER, tenant: "acme"}, state: w.State()})
		for i := range ownerChangeBurst + 1 {
			if p := a.admitOwnerChange(asOwner); (p != nil) != (i == ownerChangeBurst) {
				t.Fatalf("change %d: %v", i, p)
			}
		}

		var last string
		for range ownerTokensMax - 1 {
			last = w.addToken("acme", atollpb.Role_ROLE_READ_ONLY)
		}
		owner := w.clientFor(secret)
		if _, err := owner.CreateToken(ctx, "acme", adminapi.CreateToken{}); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("one token too many: %v", err)
		}
		rotated, err := owner.RotateToken(ctx, "acme", last, adminapi.RotateToken{})
		if err != nil {
			t.Fatalf("a rotation that adds no token: %v", err)
		}
		if err := errorOf(owner.RevokeToken(ctx, "acme", rotated.Token.ID)); err != nil || errorOf(owner.CreateToken(ctx, "acme", adminapi.CreateToken{})) != nil {
			t.Errorf("there is no room after a revocation: %v", err)
		}
	})
}

// Every request about restores is marked as the owner's, and no answer names a node or a group.
func TestOwnerIsToldNothingOfNodes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, ctx := newWorld(t), t.Context()
		owner, at := w.clientFor(w.addToken("acme", atollpb.Role_ROLE_OWNER)), time.Now().Add(time.Second)
		acme := w.State().NamespaceByName("acme").Id
		queued := &atollpb.RestoreResponse{Id: "r1", State: atollpb.RestoreState_RESTORE_STATE_QUEUED, TargetId: acme, ByOwner: true}
		w.lost.restore = func(r *atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			if !r.ByOwner || r.TargetId != acme {
				t.Errorf("the request is %v", r)
			}
			if r.Op == atollpb.RestoreOp_RESTORE_OP_SHOW {
				return &atollpb.RestoreResponse{OfOwners: []*atollpb.RestoreResponse{proto.CloneOf(queued)}}, nil
			}
			return proto.CloneOf(queued), nil
		}
		w.lag = control.Lag{Nodes: []string{"n1", "n2"}, Unreachable: []string{"n2"}}
		begun, err := owner.RestoreNamespace(ctx, "acme", adminapi.RestoreNamespace{At: &at}, adminapi.WaitApplied(time.Second))
		if err != nil || begun.Restore.State != adminapi.RestoreQueued || begun.Restore.Group != 0 ||
			len(begun.LaggingNodes) != 2 || len(begun.UnreachableNodes) != 1 || slices.Contains(begun.LaggingNodes, "n1") || slices.Contains(begun.LaggingNodes, "n2") {
			t.Errorf("%+v, %v", begun, err)
		}
		if stopped, err := owner.StopNamespaceRestore(ctx, "acme", "r1"); err != nil || stopped.Group != 0 {
			t.Errorf("%+v, %v", stopped, err)
		}
		w.addMoveTarget()
		w.lost.restore = func(*atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
			return &atollpb.RestoreResponse{OfOwners: []*atollpb.RestoreResponse{proto.CloneOf(queued)}}, nil
		}
		if _, err := w.client.MoveNamespace(ctx, "acme", adminapi.MoveNamespace{To: 2, Force: true}); err == nil || !strings.Contains(err.Error(), "restore r1") {
			t.Errorf("a move during an owner's restore: %v", err)
		}
		for _, code := range []codes.Code{codes.Unavailable, codes.FailedPrecondition, codes.DeadlineExceeded, codes.Unimplemented} {
			w.lost.restore = func(*atollpb.RestoreRequest) (*atollpb.RestoreResponse, error) {
				return nil, status.Error(code, "n1 says no")
			}
			if _, err := owner.RestoreNamespace(ctx, "acme", adminapi.RestoreNamespace{At: &at}); err == nil || strings.Contains(err.Error(), "n1") {
				t.Errorf("%v: %v", code, err)
			}
		}
	})
}
