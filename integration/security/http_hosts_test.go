package security

import (
	"net/http"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
)

// TestHTTPHosts calls the admin API and the console by the name of a load balancer.
func TestHTTPHosts(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t, "--http-hosts", "atoll-api,atoll-api.example")
		for host, want := range map[string]int{"atoll-api:8379": http.StatusOK, "Atoll-API.example": http.StatusOK, "other.example": http.StatusMisdirectedRequest} {
			for _, path := range []string{"/healthz", "/"} {
				request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.HTTPAddr+path, nil)
				cluster.Must(t, err)
				request.Host = host
				request.Header.Set("Accept", "text/html")
				response, err := http.DefaultClient.Do(request)
				cluster.Must(t, err)
				if _ = response.Body.Close(); response.StatusCode != want {
					t.Errorf("%s%s has status %d, want %d", host, path, response.StatusCode, want)
				}
			}
		}
	})
}
