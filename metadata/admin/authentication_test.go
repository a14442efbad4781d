package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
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

// A recovery forgets idempotency keys, so it must not let an attempt from before it run.
func TestRequestThatWaitsForARecovery(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		view, err := witness.ViewOf(w.State())
		if err != nil {
			t.Fatal(err)
		}
		recovered := w.State().Recover(raftfsm.Recovery{View: view, ForkRevision: view.Revision, Revision: 1000, HistoryID: "recovered"})
		create := func() int {
			body := changingReader{strings.NewReader(`{"name":"late"}`), func() { w.behind = recovered }}
			r := httptest.NewRequest(http.MethodPost, "http://localhost/v1/namespaces", body)
			r.Header.Set("Authorization", "Bearer "+adminSecret)
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set(adminapi.IdempotencyKey, "the key of both attempts")
			out := httptest.NewRecorder()
			w.handler.ServeHTTP(out, r)
			return out.Code
		}
		before := w.fsm.State().Revision()
		if status := create(); status != http.StatusServiceUnavailable || w.fsm.State().Revision() != before {
			t.Errorf("the attempt from before the recovery gets %d, and the revision goes from %d to %d", status, before, w.fsm.State().Revision())
		}
		create()
		if w.fsm.State().Revision() == before {
			t.Error("the attempt after the recovery was not executed")
		}
		if !recoveredBetween(nil, recovered.Cluster()) || recoveredBetween(nil, w.fsm.State().Cluster()) {
			t.Error("a node that had no state when the request arrived misjudges whether there was a recovery")
		}
	})
}
