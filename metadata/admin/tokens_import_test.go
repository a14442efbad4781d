package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Tokens can be recreated from a listing that includes their hashes. They keep their attributes and their old secrets.
func TestTokensComeBackFromTheirList(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		at := time.Now().Add(time.Hour).Truncate(time.Millisecond).UTC()
		made, err := w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "acme", Token: &adminapi.CreateToken{Role: "read-only", Label: "web", ExpiresAt: &at}})
		if err != nil {
			t.Fatal(err)
		}
		find := func(client *adminapi.Client) adminapi.Token {
			t.Helper()
			all, err := client.AllTokens(ctx)
			if err != nil {
				t.Fatal(err)
			}
			for _, token := range all {
				if token.ID == made.Token.ID {
					return token
				}
			}
			return adminapi.Token{}
		}
		was := find(w.client)
		cluster, err := w.client.Cluster(ctx)
		if err != nil || len(cluster.TokenKey) != 8 || !strings.HasPrefix(was.Hash, cluster.TokenKey+":") || was.Namespace != "acme" {
			t.Fatalf("listed %+v of the key %q, %v", was, cluster.TokenKey, err)
		}
		for _, role := range []string{"viewer", "operator"} {
			lesser, err := w.client.CreateToken(ctx, raftfsm.DefaultNamespace, adminapi.CreateToken{Role: role})
			if err != nil {
				t.Fatal(err)
			}
			if seen := find(w.clientFor(lesser.Token.Secret)); seen.ID == "" || seen.Hash != "" {
				t.Errorf("a %s sees %+v", role, seen)
			}
		}

		again := adminapi.CreateToken{ID: was.ID, Hash: was.Hash, Role: was.Role, Label: was.Label, ExpiresAt: was.ExpiresAt}
		if _, err := w.client.CreateToken(ctx, "acme", again); codeOf(err) != adminapi.CodeTokenExists {
			t.Errorf("one that is there: %v", err)
		}
		if _, err := w.client.DeleteNamespace(ctx, "acme"); err != nil {
			t.Fatal(err)
		}
		w.must(&raftfsm.CreateNamespace{Name: "acme"})
		tried, err := w.client.CreateToken(ctx, "acme", again, adminapi.DryRun())
		if err != nil || !tried.DryRun || find(w.client).ID != "" {
			t.Errorf("tried %+v, %v", tried, err)
		}
		back, err := w.client.CreateToken(ctx, "acme", again)
		state := w.fsm.State()
		if err != nil || back.Token.Secret != "" || state.TokenByHash(consensus.HashSecret(state.Cluster().TokenKey, made.Token.Secret)) == nil {
			t.Errorf("the answer is %+v, %v", back, err)
		}
		if is := find(w.client); is.Hash != was.Hash || is.Role != was.Role || is.Label != was.Label || !is.ExpiresAt.Equal(at) {
			t.Errorf("it came back as %+v, and was %+v", is, was)
		}
		if _, err := w.client.RevokeToken(ctx, "acme", was.ID); err != nil {
			t.Fatal(err)
		}
		if _, err := w.client.CreateToken(ctx, "acme", again, adminapi.DryRun()); codeOf(err) != adminapi.CodePrecondition || !strings.Contains(err.Error(), "was revoked") {
			t.Errorf("one that was revoked: %v", err)
		}

		// Without the hash, the token gets the same id and a new secret. A dry run doesn't return that secret.
		if tried, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{ID: was.ID}, adminapi.DryRun()); err != nil || tried.Token.Secret != "" {
			t.Errorf("tried %+v, %v", tried, err)
		}
		if fresh, err := w.client.CreateToken(ctx, "acme", adminapi.CreateToken{ID: was.ID}); err != nil || fresh.Token.ID != was.ID || !strings.HasPrefix(fresh.Token.Secret, "atoll_") {
			t.Errorf("a new one of that id: %+v, %v", fresh, err)
		}

		foreign := again
		foreign.Hash = "00000000" + was.Hash[8:]
		for _, bad := range []adminapi.CreateToken{
			{Hash: was.Hash}, {ID: was.ID, Hash: was.Hash, Secret: "0123456789abcdef"}, {ID: was.ID, Hash: was.Hash[:20]}, {ID: was.ID, Hash: "x"}, foreign,
			{ID: "control"}, {ID: "tok_x"}, {ID: strings.ToUpper(was.ID)}, {ID: strings.Repeat("g", 32)},
		} {
			if _, err := w.client.CreateToken(ctx, "acme", bad); codeOf(err) != adminapi.CodeInvalid {
				t.Errorf("%+v: %v", bad, err)
			}
		}
		if _, err := w.client.CreateNamespace(ctx, adminapi.CreateNamespace{Name: "other", Token: &again}); codeOf(err) != adminapi.CodeInvalid {
			t.Errorf("with a new namespace: %v", err)
		}
	})
}
