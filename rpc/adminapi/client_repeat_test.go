package adminapi

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

// The server refuses one request, dies during the second, and refuses its automatic repetition.
func TestRefusalOfARepeatedRequest(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 2 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer server.Close()
	client, err := NewClient(server.URL, "token")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for _, unknown := range []bool{false, true} {
		_, err := client.CreateNamespace(t.Context(), CreateNamespace{Name: "orders"}, WithIdempotencyKey("key"))
		if err == nil || errors.Is(err, ErrMaybe) != unknown {
			t.Errorf("after %d requests, the error is %v", requests.Load(), err)
		}
	}
}
