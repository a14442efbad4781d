package operations

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// useIssuers gives a process the issuers of issuers.txtar. It returns the default one, and the transcript's variables.
func useIssuers(t *testing.T, s *cluster.Process) (*oidctest.Provider, []string) {
	callback := "http://" + s.HTTPAddr + adminapi.SignInCallbackPath
	staff := oidctest.StartStandIn(t, callback)
	staff.OfferDeviceFlow()
	jobs := oidctest.StartStandIn(t)
	plain := oidctest.StartStandIn(t, callback+"/plain")
	partner := oidctest.StartStandIn(t, callback+"/partner")
	partner.OfferDeviceFlow()
	partner.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		isPoll := r.FormValue("device_code") != ""
		if isPoll {
			w.WriteHeader(http.StatusUnauthorized)
			io.WriteString(w, `{"error":"invalid_client"}`)
		}
		return isPoll
	})
	secret := filepath.Join(t.TempDir(), "secret")
	cluster.Must(t, os.WriteFile(secret, []byte(oidctest.ClientSecret+"\n"), 0o600))
	s.Args = append(s.Args, staff.Flags()...)
	s.Args = append(s.Args, "--oidc-issuers", fmt.Sprintf(`[
		{issuer: %q, until-expiry: true},
		{name: github, issuer: %q, audiences: [atoll]},
		{name: plain, issuer: %q, client-id: atoll, client-secret-file: %[5]q},
		{name: partner, issuer: %[4]q, client-id: atoll, client-secret-file: %[5]q}]`, staff.Issuer, jobs.Issuer, plain.Issuer, partner.Issuer, secret))
	job := oidctest.Claims{"sub": "repo:acme/shop:ref:refs/heads/main", "repository_id": "4711", "groups": "admins"}
	old := oidctest.Claims{"iat": time.Now().Add(-2 * time.Hour).Unix()}
	return staff.Provider, []string{"GITHUB=" + jobs.Issuer, "JOB=" + jobs.Token(job), "OLD_JOB=" + jobs.Token(job, old), "OLD_STAFF=" + staff.Token(job, old)}
}
