package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// The reply to a wrong token is delayed more with each failure from the same address. Valid tokens and other addresses
// are not delayed.
func TestGuessesAreSlowedDown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		ask := func(from, token string) (status int, took time.Duration) {
			r := httptest.NewRequest(http.MethodGet, "http://localhost/v1/cluster", nil)
			r.RemoteAddr = from
			r.Header.Set("Authorization", "Bearer "+token)
			rec, begin := httptest.NewRecorder(), time.Now()
			w.handler.ServeHTTP(rec, r)
			return rec.Code, time.Since(begin)
		}
		var last time.Duration
		for i := range 25 {
			status, took := ask("192.0.2.1:1", "a wrong token")
			if status != http.StatusUnauthorized || i < 20 && took != 0 {
				t.Errorf("guess %d: %d after %v", i, status, took)
			}
			last = took
		}
		if last == 0 {
			t.Error("no guess waits")
		}
		if status, took := ask("192.0.2.1:1", adminSecret); status != http.StatusOK || took != 0 {
			t.Errorf("the right token: %d after %v", status, took)
		}
		if status, took := ask("192.0.2.2:1", "a wrong token"); status != http.StatusUnauthorized || took != 0 {
			t.Errorf("another address: %d after %v", status, took)
		}
	})
}
