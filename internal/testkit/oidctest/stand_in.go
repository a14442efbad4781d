package oidctest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Claims are the claims of a token. Where they change other claims, nil removes one.
type Claims = map[string]any

// firstKey is shared by all stand-ins, because generating an RSA key is slow.
var firstKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

// StandIn is a provider in this process, which a test can make misbehave.
type StandIn struct {
	*Provider
	Requests atomic.Int64 // How many it has received.

	redirectURIs []string
	mux          *http.ServeMux

	mu        sync.Mutex
	key       jose.JSONWebKey
	codes     map[string]url.Values // The parameters of the login for which each unused code was issued.
	devices   map[string]url.Values // The parameters of each unused device code. Nil while the device flow is off.
	changes   Claims
	intercept func(http.ResponseWriter, *http.Request) bool
}

// StartStandIn starts a stand-in. The client may use these redirect addresses.
func StartStandIn(t testing.TB, redirectURIs ...string) *StandIn {
	return StartRSAStandInOn(t, machine.Machine{}, redirectURIs...)
}

// StartRSAStandInOn is StartStandIn on a machine, which may be simulated. All such stand-ins of a process have the same RSA key.
func StartRSAStandInOn(t testing.TB, m machine.Machine, redirectURIs ...string) *StandIn {
	s := StartStandInOn(t, m, redirectURIs...)
	key, err := firstKey()
	s.must(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.key = newKey(key, jose.RS256)
	return s
}

// StartStandInOn starts a stand-in on a machine, which may be simulated. Its key is not an RSA key, which each simulation would
// have to generate again.
func StartStandInOn(t testing.TB, m machine.Machine, redirectURIs ...string) *StandIn {
	s := &StandIn{redirectURIs: append(redirectURIs, testRedirectURI), mux: http.NewServeMux(), codes: map[string]url.Values{}}
	listener, err := m.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: s, ReadHeaderTimeout: time.Minute}}
	server.Start()
	t.Cleanup(func() {
		server.CloseClientConnections() // This ends the requests that hang.
		server.Close()
	})
	s.Provider = &Provider{Issuer: server.URL + "/id", t: t, machine: m}
	s.RotateKey()
	s.mux.HandleFunc("GET /id/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, s.Discovery()) })
	s.mux.HandleFunc("GET /id/keys", func(w http.ResponseWriter, _ *http.Request) {
		key := s.signingKey()
		writeJSON(w, http.StatusOK, Claims{"keys": []jose.JSONWebKey{key.Public()}})
	})
	s.mux.HandleFunc("/id/auth", s.authorize)
	s.mux.HandleFunc("POST /id/token", s.exchange)
	return s
}

func newKey(key crypto.Signer, algorithm jose.SignatureAlgorithm) jose.JSONWebKey {
	return jose.JSONWebKey{Key: key, KeyID: rand.Text(), Algorithm: string(algorithm), Use: "sig"}
}

// ServeHTTP implements http.Handler.
func (s *StandIn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.Requests.Add(1)
	s.mu.Lock()
	intercept := s.intercept
	s.mu.Unlock()
	if intercept == nil || !intercept(w, r) {
		s.mux.ServeHTTP(w, r)
	}
}

// Intercept passes each request to f first, which reports whether it has answered. Nil ends that.
func (s *StandIn) Intercept(f func(http.ResponseWriter, *http.Request) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercept = f
}

// Hang is an argument of Intercept that answers no request.
func Hang(_ http.ResponseWriter, r *http.Request) bool {
	_ = r.ParseForm() // The server notices a disconnect only after the body.
	<-r.Context().Done()
	return true
}

// ChangeClaims changes the ID tokens that are issued from now on.
func (s *StandIn) ChangeClaims(changes Claims) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = changes
}

// RotateKey replaces the signing key, and withdraws the old one.
func (s *StandIn) RotateKey() {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	s.must(err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.key = newKey(key, jose.ES256)
}

func (s *StandIn) signingKey() jose.JSONWebKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.key
}

// Discovery returns the provider's configuration.
func (s *StandIn) Discovery() Claims {
	configuration := Claims{
		"issuer": s.Issuer, "authorization_endpoint": s.Issuer + "/auth", "token_endpoint": s.Issuer + "/token", "jwks_uri": s.Issuer + "/keys",
		"id_token_signing_alg_values_supported": []string{"RS256"}, "token_endpoint_auth_methods_supported": []string{"client_secret_basic", "client_secret_post"},
		"scopes_supported": []string{"openid", "email", "groups", "profile", "offline_access"},
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.devices != nil {
		configuration["device_authorization_endpoint"] = s.Issuer + "/device/code"
	}
	return configuration
}

// Token signs a token for the client that is valid for a day, after applying changes to its claims.
func (s *StandIn) Token(changes ...Claims) string {
	claims := Claims{"iss": s.Issuer, "aud": ClientID, "sub": "subject", "iat": time.Now().Unix(), "exp": time.Now().Add(24 * time.Hour).Unix()}
	for _, c := range changes {
		maps.Copy(claims, c)
	}
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	payload, err := json.Marshal(claims)
	s.must(err)
	key := s.signingKey()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil)
	s.must(err)
	signed, err := signer.Sign(payload)
	s.must(err)
	jwt, err := signed.CompactSerialize()
	s.must(err)
	return jwt
}

const loginPage = `<!doctype html><title>Log in</title><form method="post"><label for="login">Email Address</label><input id="login" name="login">
<label for="password">Password</label><input id="password" name="password" type="password"><button>Login</button></form>`

func (s *StandIn) authorize(w http.ResponseWriter, r *http.Request) {
	sendBack := func(name, value string) {
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+url.Values{name: {value}, "state": {r.FormValue("state")}}.Encode(), http.StatusSeeOther)
	}
	known := slices.ContainsFunc(users(), func(u user) bool { return u.email == r.PostFormValue("login") })
	switch {
	case r.FormValue("client_id") != ClientID || !slices.Contains(s.redirectURIs, r.FormValue("redirect_uri")):
		http.Error(w, "The client or its redirect address is not registered.", http.StatusBadRequest)
	case !slices.Contains(strings.Fields(r.FormValue("scope")), "openid"):
		sendBack("error", "invalid_scope")
	case !known || r.PostFormValue("password") != Password:
		fmt.Fprint(w, loginPage)
	default:
		code := rand.Text()
		s.mu.Lock()
		s.codes[code] = r.Form
		s.mu.Unlock()
		sendBack("code", code)
	}
}

// isFromClient reports whether a request has the client's credentials.
func isFromClient(r *http.Request) bool {
	id, secret, ok := r.BasicAuth()
	if !ok {
		id, secret = r.FormValue("client_id"), r.FormValue("client_secret")
	}
	return id == ClientID && secret == ClientSecret
}

func (s *StandIn) exchange(w http.ResponseWriter, r *http.Request) {
	code, challenge := r.FormValue("code"), ""
	if verifier := r.FormValue("code_verifier"); verifier != "" {
		challenge = oauth2.S256ChallengeFromVerifier(verifier)
	}
	s.mu.Lock()
	login, changes := s.codes[code], s.changes
	s.mu.Unlock()
	switch {
	case !isFromClient(r):
		writeJSON(w, http.StatusUnauthorized, Claims{"error": "invalid_client"})
	case r.FormValue("grant_type") == "urn:ietf:params:oauth:grant-type:device_code":
		s.pollDevice(w, r)
	case login == nil || login.Get("code_challenge") != challenge:
		writeJSON(w, http.StatusBadRequest, Claims{"error": "invalid_grant"})
	case login.Get("redirect_uri") != r.FormValue("redirect_uri"):
		writeJSON(w, http.StatusBadRequest, Claims{"error": "invalid_request"})
	default:
		s.mu.Lock()
		delete(s.codes, code)
		s.mu.Unlock()
		writeJSON(w, http.StatusOK, Claims{"access_token": rand.Text(), "token_type": "bearer", "id_token": s.Token(claimsOf(login), changes)})
	}
}

// claimsOf returns the claims that a login has asked for.
func claimsOf(login url.Values) Claims {
	all, scopes := users(), strings.Fields(login.Get("scope"))
	i := slices.IndexFunc(all, func(u user) bool { return u.email == login.Get("login") })
	claims := Claims{"sub": fmt.Sprint("subject-", i), "auth_time": time.Now().Unix()}
	if login.Has("nonce") {
		claims["nonce"] = login.Get("nonce")
	}
	if slices.Contains(scopes, "email") {
		claims["email"], claims["email_verified"] = all[i].email, all[i].email != Unverified
	}
	if slices.Contains(scopes, "groups") && all[i].groups != nil {
		claims["groups"] = all[i].groups
	}
	if slices.Contains(scopes, "profile") {
		claims["name"] = fmt.Sprint("user", i)
	}
	return claims
}

func writeJSON(w http.ResponseWriter, status int, body Claims) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // It fails only if the client is gone.
}
