package admin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
)

var errEnough = errors.New("enough")

func TestAuditTellsWhoAndWhat(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		before := w.State().Revision()
		for _, name := range []string{"a", "b"} {
			if _, err := w.client.CreateNamespace(t.Context(), adminapi.CreateNamespace{Name: name, Token: &adminapi.CreateToken{}}); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := w.client.DeleteNamespace(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		all, err := w.client.Audit(t.Context(), adminapi.AuditFilter{})
		if err != nil {
			t.Fatal(err)
		}
		if i := audit.Verify(all); i != -1 {
			t.Errorf("record %d breaks the chain", i)
		}
		list, err := w.client.Audit(t.Context(), adminapi.AuditFilter{After: before})
		if err != nil {
			t.Fatal(err)
		}
		var actions []string
		for _, r := range list {
			actions = append(actions, r.Action)
			if r.Actor != "root" || !strings.HasPrefix(r.Source, "127.0.0.1:") {
				t.Errorf("%s by %q from %q", r.Action, r.Actor, r.Source)
			}
		}
		if want := []string{"create-namespace", "create-namespace", "delete-namespace"}; !slices.Equal(actions, want) {
			t.Errorf("%q, want %q", actions, want)
		}

		id := list[0].Changes[0].ID
		for _, c := range []struct {
			filter adminapi.AuditFilter
			want   int
		}{
			{adminapi.AuditFilter{Namespace: "b"}, 1},
			{adminapi.AuditFilter{Namespace: id}, 2}, // a deleted namespace
			{adminapi.AuditFilter{Actor: "nobody"}, 0},
			{adminapi.AuditFilter{Last: 2}, 2},
			{adminapi.AuditFilter{Last: 1, Namespace: "b"}, 1},
		} {
			if got, err := w.client.Audit(t.Context(), c.filter); err != nil || len(got) != c.want {
				t.Errorf("%+v: %d records, %v", c.filter, len(got), err)
			}
		}
		if got, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Last: 2}); err != nil || got[1].Action != "delete-namespace" {
			t.Errorf("the last: %+v, %v", got, err)
		}
		if _, p := w.request("GET", "/v1/audit?namespace=nothing", ""); p.Status != 404 {
			t.Errorf("an unknown namespace: %+v", p)
		}
		for _, query := range []string{"last=0", "limit=1001", "after=-1", "bogus=1"} {
			if _, p := w.request("GET", "/v1/audit?"+query, ""); p.Status != 422 || p.Detail == "" {
				t.Errorf("%s: %+v", query, p)
			}
		}
	})
}

// A stream starts at the requested revision, and delivers each later change once.
func TestEventsAndWatch(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		before := w.State().Revision()
		for i := range 3 {
			w.must(&raftfsm.CreateNamespace{Name: fmt.Sprintf("n%d", i)})
		}
		var names []string
		err := w.client.WatchAudit(t.Context(), before, func(r audit.Record) error {
			for _, c := range r.Changes {
				if c.Field == "name" {
					names = append(names, c.After)
				}
			}
			if len(names) == 3 {
				w.must(&raftfsm.CreateNamespace{Name: "live"})
			}
			if len(names) == 4 {
				return errEnough
			}
			return nil
		})
		if want := []string{"n0", "n1", "n2", "live"}; !errors.Is(err, errEnough) || !slices.Equal(names, want) {
			t.Errorf("%q, %v", names, err)
		}

		names = nil
		var last uint64
		err = w.client.WatchChanges(t.Context(), before, func(c adminapi.StateChange) error {
			if c.FromRevision < last {
				t.Errorf("a change from %d after one to %d", c.FromRevision, last)
			}
			last = c.Revision
			for _, n := range c.Namespaces {
				names = append(names, n.Name)
			}
			if len(c.RemovedNamespaces) > 0 {
				return errEnough
			}
			if len(names) == 4 {
				w.must(&raftfsm.DeleteNamespace{ID: w.State().NamespaceByName("n1").Id})
			}
			return nil
		})
		if !errors.Is(err, errEnough) || len(names) != 4 {
			t.Errorf("%q, %v", names, err)
		}
	})
}

// A stream is reset if its start revision is no longer available, and refused if that revision is malformed.
func TestStreamResets(t *testing.T) {
	sizetest.MediumOrLong(t)
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.must(&raftfsm.CreateNamespace{Name: "a"})
		first := uint64(1)
		for r := range w.State().Audit(0) {
			first = r.Revision
			break
		}
		for i := range raftfsm.AuditMax + 10 {
			w.must(&raftfsm.UpdateNamespace{ID: w.State().NamespaceByName("a").Id, Durability: atollpb.Durability(1 + (i+1)%2)})
		}
		if err := w.client.WatchAudit(t.Context(), first, func(audit.Record) error { return errEnough }); !errors.Is(err, adminapi.ErrReset) {
			t.Errorf("events: %v", err)
		}
		if err := w.client.WatchAudit(t.Context(), w.State().Revision()-5, func(audit.Record) error { return errEnough }); !errors.Is(err, errEnough) {
			t.Errorf("events of late: %v", err)
		}
		for _, header := range []string{"Last-Event-ID: x", "Last-Event-ID: -1"} {
			if _, p := w.request("GET", "/v1/events", "", header); p.Status != 422 {
				t.Errorf("%s: %+v", header, p)
			}
		}
	})
}

// A stream ends when its token is revoked or its client disconnects.
func TestStreamEndsWithItsToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		created, err := w.client.CreateToken(t.Context(), raftfsm.DefaultNamespace, adminapi.CreateToken{Role: "admin"})
		if err != nil {
			t.Fatal(err)
		}
		client := w.clientFor(created.Token.Secret)
		seen := 0
		err = client.WatchAudit(t.Context(), w.State().Revision()-1, func(audit.Record) error {
			if seen++; seen == 1 {
				w.must(&raftfsm.RevokeToken{TokenRef: raftfsm.TokenRef{ID: created.Token.ID}})
				w.must(&raftfsm.CreateNamespace{Name: "unseen"})
			}
			return nil
		})
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the stream of a revoked token: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		err = w.client.WatchAudit(ctx, w.State().Revision()-1, func(audit.Record) error {
			cancel()
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the stream of a client that left: %v", err)
		}
	})
}

// A node takes a bounded number of streams.
func TestStreamsAreBounded(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		after := w.State().Revision() - 1
		reading, ended := make(chan struct{}, streamsMax), make(chan struct{}, streamsMax)
		for range streamsMax {
			go func() {
				_ = w.client.WatchAudit(ctx, after, func(audit.Record) error { // it ends with ctx
					reading <- struct{}{}
					return nil
				})
				ended <- struct{}{}
			}()
		}
		for range streamsMax {
			<-reading
		}
		if _, p := w.request("GET", "/v1/events", ""); p.Status != 429 {
			t.Errorf("one more: %+v", p)
		}

		// One token has all slots. Another token still gets a stream, by evicting one of the first token's.
		made, err := w.client.CreateToken(t.Context(), raftfsm.DefaultNamespace, adminapi.CreateToken{Role: "viewer"})
		if err != nil {
			t.Fatal(err)
		}
		done := errors.New("it reads")
		err = w.clientFor(made.Token.Secret).WatchAudit(t.Context(), after, func(audit.Record) error { return done })
		if !errors.Is(err, done) {
			t.Errorf("the stream of another token: %v", err)
		}
		<-ended
		cancel()
		for range streamsMax - 1 {
			<-ended
		}
	})
}

// Each token gets a fair share of the slots, and never evicts a stream of a token that has no more than itself.
func TestStreamSlots(t *testing.T) {
	var p streamSlots
	var first []*streamSlot
	for range streamsMax {
		first = append(first, p.acquire("a"))
	}
	evicted := func() (n int) {
		for _, of := range first {
			select {
			case <-of.evicted:
				n++
			default:
			}
		}
		return n
	}
	for i := range streamsMax / 2 {
		if p.acquire("b") == nil {
			t.Fatalf("b gets %d", i)
		}
	}
	if n := evicted(); n != streamsMax/2 || p.acquire("a") != nil || p.acquire("b") != nil {
		t.Errorf("a has lost %d, and the two go on taking slots", n)
	}
	if p.acquire("c") == nil || p.count != streamsMax {
		t.Errorf("c gets none; %d are taken", p.count)
	}
	for _, of := range first { // including the evicted slots
		p.release(of)
	}
	if len(p.taken["a"]) != 0 || p.count > streamsMax/2+1 {
		t.Errorf("a has %d, and %d are taken", len(p.taken["a"]), p.count)
	}
}

// A server that stops ends its streams at once.
func TestStreamsEndWithTheServer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		l := hosttest.Listen(t, "127.0.0.1:0")
		server := NewServer(w.handler, slog.New(slog.DiscardHandler))
		served := make(chan error, 1)
		go func() { served <- server.Serve(l) }()
		client, err := adminapi.NewClient(l.Addr().String(), adminSecret, hosttest.Connect)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		stopped := make(chan error, 1)
		err = client.WatchAudit(t.Context(), w.State().Revision()-1, func(audit.Record) error {
			go func() { stopped <- server.Shutdown(t.Context()) }()
			return nil
		})
		if !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("the stream: %v", err)
		}
		if err := <-stopped; err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("serve: %v", err)
		}
	})
}

// The audit of a namespace includes all changes of its own tokens, and no changes of other namespaces' tokens.
func TestAuditOfANamespace(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ctx := t.Context()
		for _, name := range []string{"a", "b"} {
			w.must(&raftfsm.CreateNamespace{Name: name})
			for _, revoke := range []bool{false, true} {
				made, err := w.client.CreateToken(ctx, name, adminapi.CreateToken{})
				if err == nil {
					_, err = w.client.UpdateToken(ctx, name, made.Token.ID, adminapi.UpdateToken{Label: new("new")})
				}
				if err == nil && revoke {
					_, err = w.client.RevokeToken(ctx, name, made.Token.ID)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		}
		list, err := w.client.Audit(ctx, adminapi.AuditFilter{Namespace: "a"})
		if err != nil {
			t.Fatal(err)
		}
		var actions []string
		for _, r := range list {
			actions = append(actions, r.Action)
		}
		if want := "create-namespace create-token update-token create-token update-token revoke-token"; strings.Join(actions, " ") != want {
			t.Fatalf("%q, want %q", actions, want)
		}
		for _, f := range []adminapi.AuditFilter{{Namespace: "a", After: list[1].Revision, Before: list[4].Revision}, {Namespace: "a", Before: list[4].Revision, Last: 2}} {
			if got, err := w.client.Audit(ctx, f); err != nil || len(got) != 2 || got[0].Revision != list[2].Revision || got[1].Revision != list[3].Revision {
				t.Errorf("%+v: %v, %v", f, got, err)
			}
		}
	})
}

// recorder is a ResponseWriter that counts how often its write deadline is set.
type recorder struct {
	*httptest.ResponseRecorder
	deadlines int
}

func (r *recorder) SetWriteDeadline(time.Time) error {
	r.deadlines++
	return nil
}

// A stream that is never idle still ends with its token and with the server. Each event gets its own write deadline.
func TestStreamsThatNeverPause(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		a := &api{Config: Config{Consensus: w, Now: time.Now}}
		start := w.fsm.State()
		const most = 100
		serve := func(ctx context.Context, end func()) *recorder {
			rec := &recorder{ResponseRecorder: httptest.NewRecorder()}
			r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/v1/events", nil)
			calls := uint64(0)
			a.serveStream(humago.NewContext(&huma.Operation{}, r, rec), caller{state: start, tokenID: "t1"}, nil, 0, func(uint64) ([]event, uint64) {
				switch calls++; calls {
				case 2:
					end()
				case most:
					return []event{{name: "reset"}}, calls
				}
				return []event{{"audit", calls, 1}, {"audit", calls, 2}}, calls
			})
			return rec
		}
		check := func(name string, r *recorder) {
			t.Helper()
			if n := strings.Count(r.Body.String(), "event: "); n != 2 {
				t.Errorf("%s: %d events", name, n)
			}
			if r.deadlines < 3 { // one more for the header
				t.Errorf("%s: %d deadlines", name, r.deadlines)
			}
		}
		w.must(&raftfsm.CreateToken{NamespaceID: start.Cluster().DefaultNamespaceId, Token: raftfsm.NewToken{
			ID: "t1", Hash: make([]byte, raftfsm.HashBytes), Role: atollpb.Role_ROLE_VIEWER,
		}})
		start = w.fsm.State()
		ctx, cancel := context.WithCancel(t.Context())
		check("the client left", serve(ctx, cancel))
		stop := make(chan struct{})
		check("the server stops", serve(context.WithValue(t.Context(), stoppingKey{}, stop), func() { close(stop) }))
		check("the token was revoked", serve(t.Context(), func() { w.must(&raftfsm.RevokeToken{TokenRef: raftfsm.TokenRef{ID: "t1"}}) }))
	})
}

// On a follower that lags, a stream of future changes doesn't repeat changes that the caller has already seen.
func TestStreamAtFollower(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.role, w.behind = "follower", w.fsm.State()
		w.must(&raftfsm.CreateNamespace{Name: "seen"})
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, w.url+"/v1/watch", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+adminSecret)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			_ = resp.Body.Close()
			http.DefaultClient.CloseIdleConnections()
		}()
		w.must(&raftfsm.CreateNamespace{Name: "new"})
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				if !strings.Contains(data, `"new"`) {
					t.Errorf("the first event is %s", data)
				}
				return
			}
		}
		t.Error("no event")
	})
}
