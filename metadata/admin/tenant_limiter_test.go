package admin

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// handlerWith returns the API's handler with another Consensus and clock.
func (w *world) handlerWith(c Consensus, now func() time.Time) http.Handler {
	w.t.Helper()
	h, err := New(Config{Consensus: c, Control: w, HTTPAddr: "localhost:1", Now: now, SignIn: w.signIn, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		w.t.Fatal(err)
	}
	return h
}

func TestP9TenantRate(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now()
		h := w.handlerWith(w, func() time.Time { return now })
		reader, writer := w.addToken("acme", atollpb.Role_ROLE_READ_ONLY), w.addToken("acme", atollpb.Role_ROLE_READ_WRITE)
		expect := func(secret string, want int) {
			t.Helper()
			w.reads = 0
			for range 2 * tenantBurst {
				out := serveAs(h, secret, http.MethodGet, "/v1/caller")
				if out.Code != 200 && (out.Code != 429 || out.Header().Get("Retry-After") == "" || !strings.Contains(out.Body.String(), "50 API requests a second")) {
					t.Fatalf("%d %s", out.Code, out.Body)
				}
			}
			if w.reads != want {
				t.Errorf("%s caused %d linearizable reads, want %d", secret, w.reads, want)
			}
		}
		expect(reader, tenantBurst)
		expect(writer, 0)
		expect(w.addToken("other", atollpb.Role_ROLE_READ_ONLY), tenantBurst)
		expect(w.addToken("default", atollpb.Role_ROLE_READ_WRITE), tenantBurst)
		expect(adminSecret, 2*tenantBurst)
		now = now.Add(time.Second)
		expect(writer, tenantRequestsPerSecond)

		// A follower that doesn't have a token yet must read first, but the limit holds there too.
		w.role, w.behind = "follower", w.fsm.State()
		if out := serveAs(h, w.addToken("acme", atollpb.Role_ROLE_READ_ONLY), http.MethodGet, "/v1/caller"); out.Code != 429 {
			t.Errorf("a new token at a follower: %d", out.Code)
		}
	})
}

// The holder of an expired token must not be able to use up the namespace's requests.
func TestExpiredTenantTokenIsNotCounted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now().Add(time.Hour)
		id := w.must(&raftfsm.CreateNamespace{Name: "acme"}).NamespaceID
		w.must(&raftfsm.CreateToken{NamespaceID: id, Token: raftfsm.NewToken{
			ID: "t", Hash: consensus.HashSecret(w.fsm.State().Cluster().TokenKey, "expired"), Role: atollpb.Role_ROLE_READ_ONLY, ExpiresMs: now.UnixMilli(),
		}})
		a := &api{Config: Config{Consensus: w, Now: func() time.Time { return now }}}
		r := httptest.NewRequest(http.MethodGet, "/v1/caller", nil)
		r.Header.Set("Authorization", "Bearer expired")
		if _, err := a.authenticate(r); err == nil || len(a.tenants.loads) > 0 || w.reads > 0 {
			t.Errorf("%v, with %d tenants counted and %d reads", err, len(a.tenants.loads), w.reads)
		}
	})
}

// stalled is a Consensus whose reads and proposals wait until resume is closed.
type stalled struct {
	Consensus
	resume chan struct{}
}

func (s stalled) Read(ctx context.Context) (*raftfsm.State, error) {
	<-s.resume
	return s.Consensus.Read(ctx)
}

func (s stalled) Propose(ctx context.Context, c raftfsm.Command, o consensus.ProposeOptions) (raftfsm.Result, error) {
	<-s.resume
	if err := ctx.Err(); err != nil {
		return raftfsm.Result{}, err
	}
	return s.Consensus.Propose(ctx, c, o)
}

func TestP9TenantRequestsInFlight(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		secret := w.addToken("acme", atollpb.Role_ROLE_READ_ONLY)
		slow := stalled{w, make(chan struct{})}
		h := w.handlerWith(slow, nil)
		var requests sync.WaitGroup
		for range tenantInFlightMax {
			requests.Go(func() { serveAs(h, secret, http.MethodGet, "/v1/caller") })
		}
		bubbletest.Wait()
		if out := serveAs(h, secret, http.MethodGet, "/v1/caller"); out.Code != 429 || !strings.Contains(out.Body.String(), "16 API requests in progress") {
			t.Errorf("%d %s", out.Code, out.Body)
		}
		close(slow.resume)
		requests.Wait()
		// Requests that fail give their slot back too.
		for range tenantInFlightMax {
			w.readErr = consensus.ErrNoLeader
			serveAs(h, secret, http.MethodGet, "/v1/caller")
			w.readErr = nil
			serveAs(h, secret, http.MethodGet, "/v1/cluster")
			serveAs(h, secret, http.MethodGet, "/v1/nothing")
		}
		if out := serveAs(h, secret, http.MethodGet, "/v1/caller"); out.Code != 200 {
			t.Errorf("afterwards: %d %s", out.Code, out.Body)
		}
	})
}

const tenantInFlightMax = 16

func newTenantLimiter() *tenantLimiter {
	return &tenantLimiter{slots: fairshare.NewPool[uint64](fairshare.APIRequests)}
}

// withoutWaiting returns a context with which a request gets a slot only if one is free.
func withoutWaiting() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestP9ManyTenants(t *testing.T) {
	sizetest.MediumOrLong(t)
	l, now := newTenantLimiter(), time.Now()
	admit := func(id int) (*requestSlot, error) {
		return l.admit(withoutWaiting(), uint64(id)+1, func() time.Time { return now })
	}
	// admitted sends a request of each of 100,000 tenants, and counts those that pass.
	admitted := func(every time.Duration, release bool) (n int) {
		now = now.Add(time.Minute)
		for id := range 100_000 {
			now = now.Add(every)
			load, err := admit(id)
			if err == nil {
				n++
			}
			if release {
				l.release(load)
			}
			if len(l.loads) > tenantsTrackedMax {
				t.Fatalf("%d tenants are tracked", len(l.loads))
			}
		}
		return n
	}
	if n := admitted(time.Millisecond, true); n != 100_000 {
		t.Errorf("%d requests passed at 1,000 a second", n)
	}
	if n := admitted(0, true); n != tenantsTrackedMax {
		t.Errorf("%d requests passed in one instant", n)
	}
	if n := admitted(time.Millisecond, false); n != fairshare.APIRequests.Limits().Slots {
		t.Errorf("%d requests are in flight", n)
	}
	if _, err := l.admit(t.Context(), 0, time.Now); err != nil {
		t.Errorf("a viewer: %v", err)
	}
}

func TestP9SlowTenantsYieldSlots(t *testing.T) {
	simulate(t, func(t *testing.T) {
		l := newTenantLimiter()
		for id := range uint64(20) { // The first 16 tenants fill the pool.
			for i := range tenantInFlightMax / (1 + id/16) {
				slot, err := l.admit(t.Context(), id+1, time.Now)
				if err != nil {
					t.Fatalf("request %d of tenant %d gets no slot: %v", i, id, err)
				}
				slot.AllowEnd(func() { go slot.Release() })
			}
		}
	})
}
