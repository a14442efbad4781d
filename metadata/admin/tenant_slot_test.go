package admin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// smallPortTenantSlots is the half of a small port's connections that tenants' requests may have.
const smallPortTenantSlots = 4

// serveOnSmallPort serves a handler until the test ends, and returns the address.
func serveOnSmallPort(t *testing.T, h http.Handler) string {
	l, server := hosttest.Listen(t, "127.0.0.1:0"), NewServer(h, slog.New(slog.DiscardHandler))
	go func() { _ = server.Serve(connlimit.Listen(l, 2*smallPortTenantSlots)) }()
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}

// sendHeaders sends a request without its body, on a new connection.
func sendHeaders(t *testing.T, addr, line, secret string, bodyBytes int) net.Conn {
	conn, err := hosttest.Machine().Dial(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_, _ = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n", line, secret, bodyBytes)
	time.Sleep(10 * time.Millisecond)
	return conn
}

// statusWithin returns the status of the response, or 0 if none comes in time.
func statusWithin(conn net.Conn, d time.Duration) int {
	_ = conn.SetReadDeadline(time.Now().Add(d))
	response, err := http.ReadResponse(bufio.NewReaderSize(conn, 16), nil)
	if err != nil {
		return 0
	}
	return response.StatusCode
}

// fillSmallPort takes all slots of a small port with requests whose bodies never arrive.
func fillSmallPort(t *testing.T, w *world, addr string) (slow []net.Conn) {
	for i := range smallPortTenantSlots {
		name := fmt.Sprint("slow", i)
		slow = append(slow, sendHeaders(t, addr, "POST /v1/namespaces/"+name+"/commands", w.addToken(name, atollpb.Role_ROLE_READ_ONLY), 100))
	}
	return slow
}

func TestSlowBodyYieldsToNewcomer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		addr := serveOnSmallPort(t, w.handler)
		slow := fillSmallPort(t, w, addr)
		newcomer := sendHeaders(t, addr, "GET /v1/caller", w.addToken("newcomer", atollpb.Role_ROLE_READ_ONLY), 0)
		if got := statusWithin(sendHeaders(t, addr, "GET /v1/caller", w.addToken("default", atollpb.Role_ROLE_VIEWER), 0), time.Millisecond); got != 200 {
			t.Errorf("a viewer gets %d", got)
		}
		if got := statusWithin(newcomer, time.Millisecond); got != 0 {
			t.Fatalf("tenants hold more than half of the connections: the newcomer gets %d at once", got)
		}
		if got := statusWithin(newcomer, 2*time.Second); got != 200 {
			t.Errorf("the newcomer gets %d", got)
		}
		for i, want := range []int{0, 0, 0, 429} {
			if got := statusWithin(slow[i], time.Second); got != want {
				t.Errorf("slow request %d gets %d, want %d", i, got, want)
			}
		}
	})
}

func TestWhichRequestsYield(t *testing.T) {
	wait := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	respond := func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 16<<20)) }
	respondLate := func(w http.ResponseWriter, r *http.Request) {
		wait(w, r)
		respond(w, r)
	}
	stream := func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte("first"))
		wait(w, r)
	}
	for _, tt := range []struct {
		name, line string
		handler    http.HandlerFunc
		each       int // The number of each holder's requests.
		yields     bool
	}{
		{"a read of the largest holder", "GET /", wait, 2, true},
		{"a read that responds after its end", "GET /", respondLate, 2, true},
		{"a read that waits between two writes", "GET /", stream, 2, true},
		{"a read among equal holders", "GET /", wait, 1, false},
		{"a change of the largest holder", "POST /", wait, 2, false},
		{"an unread response among equal holders", "POST /", respond, 1, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				pool, holders := fairshare.NewPool[uint64](fairshare.APIRequests), make(chan uint64, 1)
				pool.Resize(2)
				addr := serveOnSmallPort(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					slot, _ := pool.Acquire(r.Context(), <-holders)
					defer slot.Release()
					serveInSlot(tt.handler, w, r, slot)
				}))
				for i := range 2 {
					holders <- uint64(i / tt.each)
					sendHeaders(t, addr, tt.line, "", 0)
				}
				bubbletest.Wait()
				if _, err := pool.Acquire(context.Background(), 100); errors.Is(err, fairshare.ErrFull) == tt.yields {
					t.Errorf("the newcomer's error is %v", err)
				}
			})
		})
	}
}

func TestWaitersKeepAQuarterOfThePort(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		addr := serveOnSmallPort(t, w.handler)
		fillSmallPort(t, w, addr)
		var waiters []net.Conn
		for i := range 3 {
			waiters = append(waiters, sendHeaders(t, addr, "GET /v1/caller", w.addToken(fmt.Sprint("waiter", i), atollpb.Role_ROLE_READ_ONLY), 0))
		}
		for range 2 * smallPortTenantSlots {
			if got := statusWithin(sendHeaders(t, addr, "GET /v1/caller", adminSecret, 0), time.Millisecond); got != 200 {
				t.Fatalf("an admin gets %d", got)
			}
		}
		for i, want := range []int{200, 200, 0} {
			if got := statusWithin(waiters[i], 5*time.Second); got != want {
				t.Errorf("waiter %d gets %d, want %d", i, got, want)
			}
		}
	})
}

func TestWaiterHoldsNoLookup(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		w.role = "follower"
		w.behind = w.fsm.State()
		a := &api{Config: Config{Consensus: w, Now: time.Now}, lookups: make(chan struct{}, 1)}
		a.tenants.slots = fairshare.NewPool[uint64](fairshare.APIRequests)
		a.tenants.slots.Resize(0)
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/caller", nil)
		r.Header.Set("Authorization", "Bearer "+w.addToken("acme", atollpb.Role_ROLE_READ_ONLY))
		done := make(chan error)
		go func() {
			_, err := a.authenticate(r)
			done <- err
		}()
		bubbletest.Wait()
		if len(a.lookups) > 0 {
			t.Error("the waiting request keeps other unknown tokens from being checked")
		}
		a.tenants.slots.Resize(1)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestEndedReadFailsWithTooMuch(t *testing.T) {
	simulate(t, func(t *testing.T) {
		mux := http.NewServeMux()
		register(humago.New(mux, huma.DefaultConfig("", "")), http.MethodGet, "/wait", "wait", "", func(ctx context.Context, _ *struct{}) (*struct{}, error) {
			<-ctx.Done()
			return nil, new(api).toProblem(ctx.Err())
		})
		pool := fairshare.NewPool[uint64](fairshare.APIRequests)
		pool.Resize(2)
		addr := serveOnSmallPort(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			slot, _ := pool.Acquire(r.Context(), 1)
			defer slot.Release()
			serveInSlot(mux, w, r, slot)
		}))
		sendHeaders(t, addr, "GET /wait", "", 0)
		newest := sendHeaders(t, addr, "GET /wait", "", 0)
		if _, err := pool.Acquire(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		if got := statusWithin(newest, time.Second); got != http.StatusTooManyRequests {
			t.Errorf("the ended request gets %d", got)
		}
	})
}
