package admin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func (w *world) tokenBy(bearer, namespace string, in adminapi.CreateToken) adminapi.CreatedToken {
	w.t.Helper()
	out, err := w.clientFor(bearer).CreateToken(w.t.Context(), namespace, in)
	w.succeeds(err)
	return out.Token
}

// overflowAuditLog makes the audit log drop all records that it has.
func (w *world) overflowAuditLog() {
	for range raftfsm.AuditMax {
		w.must(&raftfsm.RecordRequest{Operation: "filler", Details: []raftfsm.RequestDetail{{Record: "cluster", ID: "c1", Field: "f", Value: "v"}}})
	}
}

func wantTokens(t *testing.T, list []adminapi.Credential, want ...string) {
	t.Helper()
	var got []string
	for _, c := range list {
		if c.Kind != "session" {
			got = append(got, c.ID)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got the tokens %v, want %v", got, want)
	}
}

// Whatever an operation creates belongs to the person, whether they call it themselves or through a chain of tokens.
func TestP3EveryOperationRecordsItsPerson(t *testing.T) {
	sizetest.MediumOrLong(t)
	simulate(t, func(t *testing.T) {
		creating := map[string]bool{}
		for _, op := range auditedOperations(t) {
			for _, depth := range []int{0, 2} {
				w := newWorld(t)
				path := w.prepareAudited(op)
				bearer := w.startProvider().Token(oidctest.Claims{"email": oidctest.Hostile})
				w.setRule("all", "sub=subject", "admin")
				for range depth {
					bearer = w.tokenBy(bearer, "default", adminapi.CreateToken{Role: "admin"}).Secret
				}
				before := w.State()
				countNew := func() (n int) {
					for token := range w.State().AllTokens() {
						if before.Token(token.Id) == nil {
							n++
						}
					}
					for invite := range w.State().Invites() {
						if before.Invite(invite.Id) == nil {
							n++
						}
					}
					return n
				}
				w.sendAs(bearer, op, path)
				if countNew() == 0 {
					break
				}
				creating[op.OperationID] = true
				w.succeeds(errorOf(w.client.RevokePerson(t.Context(), oidctest.Hostile)))
				if countNew() > 0 {
					t.Errorf("%s through %d tokens has left a credential", op.OperationID, depth)
				}
				w.wantGet(bearer, "/v1/caller", 401, "revoked")
			}
		}
		if len(creating) < 5 {
			t.Errorf("only %v have created something", creating)
		}
	})
}

func TestP3RevokePerson(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		w.setTeam("acme", "shop")
		w.setRule("shop", "groups=shop", "owner", "team=shop")
		session, colleague := w.sessionOf(p, oidctest.Bob), w.sessionOf(p, oidctest.Busy)
		nameless := p.Token(oidctest.Claims{"sub": "subject-1", "groups": "shop"})
		owner := w.tokenBy(session, "acme", adminapi.CreateToken{Role: "owner", ExpiresAt: new(time.Now().Add(30 * time.Minute))})
		child := w.tokenBy(owner.Secret, "acme", adminapi.CreateToken{})
		app := w.tokenBy(nameless, "acme", adminapi.CreateToken{})
		w.succeeds(errorOf(w.client.RevokeToken(t.Context(), "acme", owner.ID)))
		rotated, err := w.clientFor(colleague).RotateToken(t.Context(), "acme", app.ID, adminapi.RotateToken{OverlapMs: 3_600_000})
		w.succeeds(err)
		w.wantGet(adminSecret, "/v1/namespaces/acme/tokens/"+child.ID, 200, `"person":"bob@example.com"`)
		if out := serveAs(w.handler, colleague, "GET", "/v1/namespaces/acme/tokens"); strings.Contains(out.Body.String(), "bob@") {
			t.Errorf("a tenant sees %s", out.Body)
		}

		for _, name := range []string{oidctest.Bob, "user:Bob@Example.com", "subject-1", "subject:" + w.State().Token(app.ID).Origin.GetSubject()} {
			access, err := w.client.PersonAccess(t.Context(), name)
			if err != nil || len(access.Credentials) != 3 || len(access.Unattributed) > 0 {
				t.Errorf("%s: %+v, %v", name, access, err)
			}
		}
		for range 2 {
			out, err := w.client.RevokePerson(t.Context(), oidctest.Bob, adminapi.WithIdempotencyKey("0123456789abcdef"))
			w.succeeds(err)
			wantTokens(t, out.Credentials, child.ID, app.ID)
		}
		for _, bearer := range []string{session, nameless, child.Secret, app.Secret} {
			w.restart()
			w.wantGet(bearer, "/v1/caller", 401, "revoked")
		}
		later := p.Token(oidctest.Claims{"sub": "subject-1", "groups": "shop", "iat": time.Now().Unix() + 1})
		for _, bearer := range []string{colleague, rotated.Token.Secret, w.sessionOf(p, oidctest.Bob), later} {
			w.wantGet(bearer, "/v1/caller", 200, "")
		}
		w.wantGet(adminSecret, "/v1/people/bop@example.com", 200, `"known":false`)
	})
}

func TestP3TemporaryTokensEndWithTheirAccess(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, way := range []string{"rule removed", "rule changed", "label", "logout", "person", "authority", "token revoked", "token rotated", "token shortened"} {
			w := newWorld(t)
			p := w.startProvider()
			w.setTeam("acme", "shop")
			w.setRule("shop", "groups=shop", "owner", "team=shop")
			parent := w.tokenBy(adminSecret, "default", adminapi.CreateToken{Role: "operator", ExpiresAt: new(time.Now().Add(time.Hour))})
			bearer := w.sessionOf(p, oidctest.Bob)
			if strings.HasPrefix(way, "token") {
				bearer = parent.Secret
			}
			in := adminapi.CreateToken{Label: clitoken.LabelCLI, ExpiresAt: new(time.Now().Add(clitoken.TemporaryLifeMax))}
			other := w.tokenBy(adminSecret, "acme", in)
			rotated, err := w.client.RotateToken(t.Context(), "acme", w.tokenBy(bearer, "acme", in).ID, adminapi.RotateToken{})
			w.succeeds(err)
			temporary := rotated.Token
			_, err = w.client.UpdateToken(t.Context(), "acme", temporary.ID, adminapi.UpdateToken{ExpiresAt: "never"})
			if codeOf(err) != adminapi.CodePrecondition || time.Until(*temporary.ExpiresAt) > time.Hour {
				t.Errorf("%s: the token can outlive its creator: %+v, %v", way, temporary.Token, err)
			}
			var wantExpiresMs int64
			switch way {
			case "rule removed":
				w.must(&raftfsm.RemoveSignInRule{Name: "shop"})
			case "rule changed":
				w.setRule("shop", "groups=shop", "read-only", "team=shop")
			case "label":
				w.setTeam("acme", "other")
			case "logout":
				w.succeeds(errorOf(w.client.EndSignIn(t.Context(), adminapi.EndSignIn{Token: bearer})))
				w.wantGet(bearer, "/v1/caller", 401, "signed out")
			case "person":
				w.must(&raftfsm.RevokePerson{Name: oidctest.Bob})
			case "authority":
				w.succeeds(errorOf(w.client.BeginCARotation(t.Context())))
				w.must(&raftfsm.FinishAuthority{Force: true})
			case "token revoked":
				w.succeeds(errorOf(w.client.RevokeToken(t.Context(), "default", parent.ID)))
			case "token rotated":
				w.succeeds(errorOf(w.client.RotateToken(t.Context(), "default", parent.ID, adminapi.RotateToken{})))
			case "token shortened":
				w.succeeds(errorOf(w.client.RotateToken(t.Context(), "default", parent.ID, adminapi.RotateToken{OverlapMs: 1000})))
				wantExpiresMs = w.State().Token(parent.ID).ExpiresMs
			}
			left := w.State().Token(temporary.ID)
			if left.GetExpiresMs() != wantExpiresMs || wantExpiresMs == 0 && left != nil {
				t.Errorf("%s has left %v", way, left)
			}
			w.wantGet(other.Secret, "/v1/caller", 200, "")
		}
	})
}

func TestOriginsAfterAnUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, 4)
		p := w.startProvider()
		w.setRule("admins", "groups=admins", "admin")
		session := w.sessionOf(p, oidctest.Ada)
		admin := adminapi.CreateToken{Role: "admin"}
		forgotten := w.tokenBy(session, "default", adminapi.CreateToken{Role: "operator"})
		w.overflowAuditLog()
		w.setTeam("acme", "shop")
		direct := w.tokenBy(session, "default", admin)
		chained := w.tokenBy(direct.Secret, "default", admin)
		early := w.tokenBy(forgotten.Secret, "acme", adminapi.CreateToken{})
		w.tokenBy(adminSecret, "default", admin)
		if slices.ContainsFunc(slices.Collect(w.State().AllTokens()), func(t *atollpb.Token) bool { return t.Origin != nil }) {
			t.Error("an origin is stored in format version 4")
		}
		for _, err := range []error{errorOf(w.client.PersonAccess(t.Context(), oidctest.Ada)), errorOf(w.client.RevokePerson(t.Context(), oidctest.Ada))} {
			if codeOf(err) != adminapi.CodeUpgradePending {
				t.Errorf("during the upgrade: %v", err)
			}
		}

		w.raiseToPersonFormat()
		late := w.tokenBy(forgotten.Secret, "acme", adminapi.CreateToken{})
		w.wantGet(session, "/v1/caller", 200, "")
		out, err := w.client.RevokePerson(t.Context(), oidctest.Ada)
		w.succeeds(err)
		wantTokens(t, out.Credentials, direct.ID, chained.ID)
		wantTokens(t, out.Unattributed, forgotten.ID, early.ID, late.ID)
		w.wantGet(session, "/v1/caller", 401, "revoked")
	})
}

func TestAuditListNamesItsGaps(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.setTeam("old", "a")
		if _, gaps, err := w.client.AuditWithGaps(t.Context(), adminapi.AuditFilter{Actor: "nobody"}); err != nil || gaps.Warning() != "" {
			t.Errorf("a complete log: %+v, %v", gaps, err)
		}
		w.overflowAuditLog()
		id := w.must(&raftfsm.CreateNamespace{Name: "young"}).NamespaceID
		w.must(&raftfsm.RecordFlushes{Flushes: []raftfsm.Flushes{{NamespaceID: id, Count: 1, TokenID: "user:jos%C3%A9"}}})
		type result struct {
			records          int
			dropped, earlier bool
		}
		for filter, want := range map[adminapi.AuditFilter]result{
			{Actor: "user:bob", Last: 50}:            {0, true, false},
			{Actor: "user:josé"}:                     {1, true, false},
			{Actor: "user:josé", Last: 1}:            {1, false, true},
			{Action: "create-namespace"}:             {1, true, false},
			{Namespace: "old"}:                       {0, true, false},
			{Namespace: "young"}:                     {2, false, false},
			{Before: 3}:                              {0, true, false},
			{Until: time.Unix(1, 0)}:                 {0, true, false},
			{Since: time.Unix(1, 0), Action: "none"}: {0, true, false},
			{Since: time.Now().Add(time.Hour)}:       {0, false, false},
			{After: 1, Action: "none"}:               {0, true, false},
			{After: id}:                              {1, false, false},
			{Last: 1500}:                             {1500, false, true},
		} {
			list, gaps, err := w.client.AuditWithGaps(t.Context(), filter)
			if got := (result{len(list), gaps.DroppedBefore != nil, gaps.Earlier}); err != nil || got != want {
				t.Errorf("%+v: got %+v, want %+v: %v", filter, got, want, err)
			}
		}

		jwt := w.startProvider().IDToken(oidctest.Ada)
		w.setRule("admins", "groups=admins", "admin")
		for range 20 {
			w.tokenBy(jwt, "old", adminapi.CreateToken{})
		}
		w.tokenBy(jwt, "young", adminapi.CreateToken{ID: adminapi.TokenIDPrefix + strings.Repeat("z", 26)})
		revision := w.must(&raftfsm.RevokePerson{Name: oidctest.Ada}).Revision
		if _, gaps, err := w.client.AuditWithGaps(t.Context(), adminapi.AuditFilter{Namespace: "young"}); err != nil || !slices.Equal(gaps.Abridged, []uint64{revision}) {
			t.Errorf("a record with too many changes: %+v, %v", gaps, err)
		}
	})
}
