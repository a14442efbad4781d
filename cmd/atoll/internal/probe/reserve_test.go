package probe

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	localAddr  = "127.0.0.1:40000"
	remoteAddr = "192.0.2.2:40000"
	adminToken = "Bearer the-admin-token"
)

// fakeNode is one of two nodes, of which only one may stop.
type fakeNode struct {
	*Server
	reserved, revoked atomic.Bool
}

// newPair must be called in a synctest bubble.
func newPair(t *testing.T, allowPlaintext bool) (a, b *fakeNode) {
	a, b = new(fakeNode), new(fakeNode)
	for n, other := range map[*fakeNode]*fakeNode{a: b, b: a} {
		n.Server = NewServer(Config{
			SafeToStop: func(context.Context) error {
				if other.reserved.Load() {
					return errors.New("the other node is stopping")
				}
				return nil
			},
			SetStopReserved: n.reserved.Store,
			AwaitStopKnown:  func(context.Context) error { time.Sleep(250 * time.Millisecond); return nil },
			IsAdminToken:    func(secret string) bool { return "Bearer "+secret == adminToken && !n.revoked.Load() },
			AllowPlaintext:  allowPlaintext,
		})
	}
	return a, b
}

func (n *fakeNode) get(query, from, authorization string) *httptest.ResponseRecorder {
	ctx := context.WithValue(context.Background(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("192.0.2.1"), Port: 9380})
	r, w := httptest.NewRequestWithContext(ctx, http.MethodGet, "/safe-to-stop"+query, nil), httptest.NewRecorder()
	r.RemoteAddr = from
	r.Header.Set("Authorization", authorization)
	n.ServeHTTP(w, r)
	return w
}

func TestWhoMayReserve(t *testing.T) {
	for name, c := range map[string]struct {
		query, from, authorization string
		plaintext                  bool
		status                     int
		reserves                   bool
	}{
		"loopback":                {"?wait=1s", localAddr, "", false, http.StatusOK, true},
		"IPv6 loopback":           {"?wait=0s", "[::1]:40000", "", false, http.StatusOK, true},
		"the node's address":      {"?wait=1s", "192.0.2.1:40000", "", false, http.StatusOK, true},
		"no wait":                 {"", localAddr, "", false, http.StatusOK, false},
		"another machine":         {"?wait=1s", remoteAddr, "", true, http.StatusOK, false},
		"an admin":                {"?wait=1s", remoteAddr, adminToken, true, http.StatusOK, true},
		"another token":           {"?wait=1s", remoteAddr, "Bearer other", true, http.StatusUnauthorized, false},
		"without allow-plaintext": {"?wait=1s", remoteAddr, adminToken, false, http.StatusForbidden, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, _ := newPair(t, c.plaintext)
			w := n.get(c.query, c.from, c.authorization)
			if told := w.Header().Get(reservedHeader); w.Code != c.status || n.reserved.Load() != c.reserves || (told != "") != c.reserves {
				t.Errorf("%s: status %d, reserved %v, header %q", name, w.Code, n.reserved.Load(), told)
			}
		})
	}
}

func TestOneOfTwoGetsTheReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair(t, false)
		var passed atomic.Int32
		var wg sync.WaitGroup
		for _, n := range []*fakeNode{a, b} {
			wg.Go(func() {
				if n.get("?wait=25s", localAddr, "").Code == http.StatusOK {
					passed.Add(1)
				}
			})
		}
		if wg.Wait(); passed.Load() != 1 || a.reserved.Load() == b.reserved.Load() {
			t.Errorf("%d nodes passed, and the flags are %v and %v", passed.Load(), a.reserved.Load(), b.reserved.Load())
		}
	})
}

func TestReservationExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair(t, false)
		a.get("?wait=0s", localAddr, "")
		began := time.Now()
		go a.Run(t.Context())
		w := b.get("?wait=1m", localAddr, "")
		if waited := time.Since(began); w.Code != http.StatusOK || waited < reservedFor || waited > reservedFor+2*time.Second {
			t.Errorf("status %d after %v", w.Code, waited)
		}
	})
}

func TestFailedRenewalKeepsTheReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair(t, false)
		a.get("?wait=0s", localAddr, "")
		time.AfterFunc(300*time.Millisecond, func() { b.reserved.Store(true) }) // Between the renewal's two checks.
		if w := a.get("?wait=0s", localAddr, ""); w.Code != http.StatusServiceUnavailable || !a.reserved.Load() {
			t.Errorf("status %d, reserved %v", w.Code, a.reserved.Load())
		}
	})
}

func TestRevokedTokenEndsTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newPair(t, true)
		b.reserved.Store(true)
		time.AfterFunc(time.Second, func() { a.revoked.Store(true) })
		time.AfterFunc(2*time.Second, func() { b.reserved.Store(false) })
		if w := a.get("?wait=1m", remoteAddr, adminToken); w.Code != http.StatusUnauthorized || a.reserved.Load() {
			t.Errorf("status %d, reserved %v", w.Code, a.reserved.Load())
		}
	})
}
