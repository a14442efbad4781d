package signin

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"go.uber.org/goleak"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// simulate runs body on a simulated network and in simulated time. The test must not be parallel, and body can't have subtests.
func simulate(t *testing.T, body func(*testing.T)) {
	t.Helper()
	now := time.Now()
	bubbletest.Run(t, func(t *testing.T) {
		time.Sleep(time.Until(now)) // A bubble begins in the year 2000.
		hosttest.Begin(t)
		body(t)
	})
}

const redirectURI = "https://console.example/sign-in/callback"

// client is a Provider with a stand-in, and a clock that only the test advances.
type client struct {
	*Provider
	t       *testing.T
	standIn *oidctest.StandIn
	clock   time.Time
}

func newClient(t *testing.T) *client {
	c := &client{t: t, standIn: oidctest.StartRSAStandInOn(t, hosttest.Machine(), redirectURI), clock: time.Now()}
	var err error
	c.Provider, err = New(Config{
		Issuer: c.standIn.Issuer, ClientID: oidctest.ClientID, ClientSecret: oidctest.ClientSecret, Audiences: []string{"ci"},
		NameClaim: "email", SessionLife: time.Hour, Timeout: time.Minute,
		Machine: hosttest.Machine(),
	}, func() time.Time { return c.clock })
	if err != nil || c.standIn.Requests.Load() != 0 {
		t.Fatalf("%v after %d requests", err, c.standIn.Requests.Load())
	}
	return c
}

// want fails the test unless err has the text, or is nil for an empty text.
func (c *client) want(what string, err error, text string) {
	c.t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		c.t.Errorf("%s: got %v, want %q", what, err, text)
	}
	if unavailable := strings.HasPrefix(text, ErrUnavailable.Error()); errors.Is(err, ErrUnavailable) != unavailable {
		c.t.Errorf("%s: %v must be ErrUnavailable: %v", what, err, unavailable)
	}
}

func (c *client) check(jwt string) error {
	identity, err := c.Verify(c.t.Context(), jwt)
	if err != nil {
		return err
	}
	return identity.ClientErr
}

func (c *client) identity(claims oidctest.Claims) *Identity {
	c.t.Helper()
	identity, err := c.Verify(c.t.Context(), c.standIn.Token(claims))
	if err != nil {
		c.t.Fatal(err)
	}
	return identity
}

// logIn returns a code for Bob, and its verifier.
func (c *client) logIn() (code, verifier string) {
	c.t.Helper()
	authURL, verifier, err := c.Begin(c.t.Context(), redirectURI, "the-state")
	if err != nil {
		c.t.Fatal(err)
	}
	return c.standIn.LogIn(authURL, oidctest.Bob).Query().Get("code"), verifier
}

func (c *client) finish(code, verifier string) error {
	_, err := c.Finish(c.t.Context(), redirectURI, code, verifier)
	return err
}

// Each wrong claim is refused in a bearer token, and in the ID token of a sign-in.
func TestWrongClaims(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		for _, tt := range []struct {
			claims          oidctest.Claims
			bearer, idToken string
		}{
			{nil, "", ""},
			{oidctest.Claims{"iss": "https://other.example"}, "different provider", "different provider"},
			{oidctest.Claims{"aud": "other"}, "its audience", "its audience"},
			{oidctest.Claims{"aud": nil}, "its audience", "its audience"},
			{oidctest.Claims{"aud": []string{"other", oidctest.ClientID}}, "", ""},
			{oidctest.Claims{"aud": "ci"}, "", "its audience"},
			{oidctest.Claims{"azp": oidctest.ClientID}, "", ""},
			{oidctest.Claims{"azp": "other"}, "its claim azp", "its claim azp"},
			{oidctest.Claims{"azp": "other", "aud": []string{"ci", oidctest.ClientID}}, "", "its claim azp"},
			{oidctest.Claims{"iat": nil}, "no claim iat", ""},
			{oidctest.Claims{"iat": c.clock.Add(-time.Hour).Unix()}, "oidc-session-life", ""},
			{oidctest.Claims{"exp": c.clock.Unix() - 1}, "it expired at", "it expired at"},
			{oidctest.Claims{"exp": nil}, "it expired at", "it expired at"},
			{oidctest.Claims{"nbf": c.clock.Add(time.Hour).Unix()}, "not before", "not before"},
			{oidctest.Claims{"sub": nil}, "no claim sub", "no claim sub"},
			{oidctest.Claims{"nonce": "other"}, "", "its nonce"},
			{oidctest.Claims{"nonce": nil}, "", "its nonce"},
		} {
			c.want(fmt.Sprint("a bearer token with ", tt.claims), c.check(c.standIn.Token(tt.claims)), tt.bearer)
			c.standIn.ChangeClaims(tt.claims)
			c.want(fmt.Sprint("an ID token with ", tt.claims), c.finish(c.logIn()), tt.idToken)
		}
	})
}

func TestWrongSignatures(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		good := strings.Split(c.standIn.Token(), ".")
		changed := strings.Split(c.standIn.Token(oidctest.Claims{"groups": "admins"}), ".")[1]
		payload, _ := base64.RawURLEncoding.DecodeString(changed)
		signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(strings.Repeat(oidctest.ClientSecret, 2))}, nil)
		signed, _ := signer.Sign(payload)
		hmac, _ := signed.CompactSerialize()
		for name, jwt := range map[string]string{"HS256": hmac, "none": base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + changed + ".", "garbage": "eyJ.."} {
			c.want(name, c.check(jwt), "not a JWT that is signed")
		}
		if n := c.standIn.Requests.Load(); n != 0 {
			t.Errorf("malformed tokens caused %d requests", n)
		}
		c.want("another payload", c.check(good[0]+"."+changed+"."+good[2]), "its signature")
		other := oidctest.StartRSAStandInOn(t, hosttest.Machine())
		other.RotateKey()
		c.want("another key", c.check(other.Token(oidctest.Claims{"iss": c.Issuer})), "its signature")
	})
}

func TestCodeFlow(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		authURL, verifier, _ := c.Begin(t.Context(), redirectURI, "the-state")
		u, _ := url.Parse(authURL)
		if q := u.Query(); q.Get("code_challenge_method") != "S256" || q.Get("scope") != "openid email profile groups" || strings.Contains(authURL, verifier) || strings.Contains(authURL, oidctest.ClientSecret) {
			t.Errorf("the URL is %s", authURL)
		}
		code, own := c.logIn()
		c.want("another verifier", c.finish(code, verifier), "invalid_grant")
		c.want("the right verifier", c.finish(code, own), "")
		c.want("a used code", c.finish(code, own), "invalid_grant")
		c.ClientSecret = "wrong"
		c.want("a wrong secret", c.finish(c.logIn()), "invalid_client")

		before := c.standIn.Requests.Load()
		for range 2 * exchangeBurst {
			c.finish("forged", own)
		}
		if n := c.standIn.Requests.Load() - before; n > exchangeBurst {
			t.Errorf("forged codes caused %d requests", n)
		}
	})
}

func TestRotatedKeys(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		first := c.standIn.Token()
		c.want("the first key", c.check(first), "")
		c.standIn.RotateKey()
		second := c.standIn.Token()
		c.want("a new key", c.check(second), "")
		c.want("a withdrawn key", c.check(first), "its signature")

		// A withdrawn key is also noticed if no token of its successor arrives.
		c.standIn.RotateKey()
		c.clock = c.clock.Add(keysLife)
		c.want("a key that was withdrawn a while ago", c.check(second), "its signature")
	})
}

func TestP9ForgedTokensDontFloodTheProvider(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, forger := newClient(t), oidctest.StartRSAStandInOn(t, hosttest.Machine())
		var wg sync.WaitGroup
		for range 100 {
			forger.RotateKey()
			jwt := forger.Token(oidctest.Claims{"iss": c.Issuer})
			wg.Go(func() { c.want("a forged token", c.check(jwt), "its signature") })
		}
		wg.Wait()
		for range 2 * fetchBurst {
			c.check(forger.Token(oidctest.Claims{"iss": c.Issuer}))
		}
		if n := c.standIn.Requests.Load(); n != 2*fetchBurst { // A fetch reads the configuration and the keys.
			t.Errorf("%d requests", n)
		}
		c.want("a good token meanwhile", c.check(c.standIn.Token()), "")
		c.standIn.RotateKey()
		c.clock = c.clock.Add(fetchEvery)
		c.want("a new key afterwards", c.check(c.standIn.Token()), "")
	})
}

func TestProviderHangs(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const hangs = "the identity provider is unavailable: http://"
		c := newClient(t)
		hang := func(on bool) {
			c.standIn.Intercept(nil)
			if c.Timeout = time.Minute; on {
				c.standIn.Intercept(oidctest.Hang)
				c.Timeout = 20 * time.Millisecond
			}
		}
		hang(true)
		jwt := c.standIn.Token()
		for range 2 * fetchBurst {
			c.want("before the first discovery", c.check(jwt), hangs)
		}
		hang(false)
		c.clock = c.clock.Add(fetchEvery)
		c.want("after the provider is back", c.check(jwt), "")

		code, verifier := c.logIn()
		hang(true)
		c.want("an exchange", c.finish(code, verifier), hangs)
		c.clock = c.clock.Add(2 * keysLife)
		c.want("with old keys", c.check(jwt), "")
		c.standIn.RotateKey()
		hang(false)
		c.clock = c.clock.Add(time.Minute - time.Second)
		c.want("old keys are not fetched again soon after a failure", c.check(jwt), "")
		c.clock = c.clock.Add(time.Second)
		c.want("a minute after the failure", c.check(jwt), "its signature")
		for range exchangesMax {
			c.exchanges <- struct{}{}
		}
		c.want("too many exchanges", c.finish(code, verifier), ErrUnavailable.Error()+": 16 sign-ins are waiting")
	})
}

func TestBadAnswersOfTheProvider(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const configuration, keys = "/id/.well-known/openid-configuration", "/id/keys"
		with := func(name, value string) func(*client, http.ResponseWriter) {
			return func(c *client, w http.ResponseWriter) {
				d := c.standIn.Discovery()
				d[name] = value
				json.NewEncoder(w).Encode(d)
			}
		}
		for _, tt := range []struct {
			path   string
			answer func(*client, http.ResponseWriter)
			want   string
		}{
			{configuration, with("issuer", "https://other.example"), "did not match"},
			{configuration, with("jwks_uri", "urn:keys"), "is not an https URL"},
			{configuration, with("padding", strings.Repeat("x", responseBytesMax)), "too large"},
			{configuration, func(_ *client, w http.ResponseWriter) { http.Error(w, strings.Repeat("x", 1<<16), 500) }, "500"},
			{keys, func(_ *client, w http.ResponseWriter) {
				io.WriteString(w, `{"keys":[{"kty":"oct","k":"c2VjcmV0"},{"kty":"new"}]}`)
			}, "it has 0 keys"},
			{keys, func(c *client, w http.ResponseWriter) {
				w.Header().Set("Location", c.Issuer+"/keys?again")
				w.WriteHeader(302)
			}, "the status is 302"},
		} {
			c := newClient(t)
			c.standIn.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
				if r.URL.RequestURI() == tt.path {
					tt.answer(c, w)
				}
				return r.URL.RequestURI() == tt.path
			})
			if err := c.check(c.standIn.Token()); !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), tt.want) || len(err.Error()) > 500 {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		}
	})
}

// publish changes one field of the provider's configuration, and answers at /userinfo. An empty answer stands for a refusal.
func (c *client) publish(name, value, userInfo string) {
	c.standIn.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		switch d := c.standIn.Discovery(); {
		case strings.HasSuffix(r.URL.Path, "/openid-configuration"):
			d[name] = value
			json.NewEncoder(w).Encode(d)
		case r.URL.Path != "/id/userinfo":
			return false
		case userInfo == "" || len(r.Header.Get("Authorization")) <= len("Bearer "):
			w.WriteHeader(http.StatusUnauthorized)
		default:
			io.WriteString(w, userInfo)
		}
		return true
	})
}

func TestUnusableEndpointsLeaveBearerTokensWorking(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const unusable = "the identity provider is unavailable: its configuration names"
		for _, name := range []string{"authorization_endpoint", "token_endpoint"} {
			for _, value := range []string{"urn:kubernetes:programmatic_authorization", "javascript:alert(1)", "http://id.example/token", ""} {
				c := newClient(t)
				c.publish(name, value, "")
				c.client.Transport = onlyHost{c.client.Transport, c}
				c.want(name+" "+value, c.check(c.standIn.Token()), "")
				_, _, err := c.Begin(t.Context(), redirectURI, "the-state")
				c.want("begin with "+name+" "+value, err, unusable)
				c.want("finish with "+name+" "+value, c.finish("code", "verifier"), unusable)
			}
		}
	})
}

// onlyHost fails the test instead of sending a request to another server than the stand-in.
type onlyHost struct {
	http.RoundTripper
	c *client
}

func (o onlyHost) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasPrefix(r.URL.String(), o.c.Issuer+"/") {
		o.c.t.Errorf("a request to %s", r.URL)
		return nil, errors.ErrUnsupported
	}
	return o.RoundTripper.RoundTrip(r)
}

func TestUserInfoAddsMissingClaims(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, tt := range []struct{ userInfo, claims, err string }{
			{`{"sub":"s","groups":["shop"],"email":"other@example.com"}`, `email="bob@example.com"; groups="shop"; name="user1"; sub="s"`, ""},
			{`{"sub":"s","email_verified":false}`, `aud="atoll"; email_verified="false"`, ""},
			{`{"sub":"other","groups":["shop"]}`, "", "another claim sub"},
			{"", "the user info could not be read: the status is 401", ""},
		} {
			c := newClient(t)
			c.publish("userinfo_endpoint", c.Issuer+"/userinfo", tt.userInfo)
			c.standIn.ChangeClaims(oidctest.Claims{"sub": "s", "groups": nil, "email_verified": nil})
			code, verifier := c.logIn()
			who, err := c.Finish(t.Context(), redirectURI, code, verifier)
			if c.want(tt.userInfo, err, tt.err); err == nil && !strings.Contains(who.DescribeClaims(), tt.claims) {
				t.Errorf("%s: the claims are %s", tt.userInfo, who.DescribeClaims())
			}
		}
		c := newClient(t)
		c.publish("userinfo_endpoint", "http://id.example/userinfo", "")
		c.client.Transport = onlyHost{c.client.Transport, c}
		c.want("user info without TLS is not asked for", c.finish(c.logIn()), "")
	})
}

func TestBearerTokenLastsNoLongerThanASession(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		issued := c.clock.Unix() - 60
		for life, want := range map[int64]int64{300: 300, 86400: 3600} {
			if got := c.identity(oidctest.Claims{"iat": issued, "exp": issued + life}).ExpiresMs/1000 - issued; got != want {
				t.Errorf("a token for %d seconds lasts %d, want %d", life, got, want)
			}
		}
	})
}

func TestOtherIssuerIsNamed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, other := newClient(t), oidctest.StartRSAStandInOn(t, hosttest.Machine())
		other.RotateKey()
		c.want("another issuer", c.check(other.Token()), other.Issuer)
		if n := c.standIn.Requests.Load() + other.Requests.Load(); n != 0 {
			t.Errorf("%d requests", n)
		}
	})
}

func TestIssuerNeedsTLS(t *testing.T) {
	for issuer, ok := range map[string]bool{
		"": true, "https://id.example/realm": true, "http://127.0.0.1:5556/dex": true, "http://[::1]": true, "http://localhost:1": true,
		"http://id.example": false, "http://localhost.example": false, "http://192.0.2.1": false, "http://0.0.0.0": false, "id.example": false, "https://": false,
	} {
		if _, err := New(Config{Issuer: issuer}, time.Now); (err == nil) != ok {
			t.Errorf("%q: %v", issuer, err)
		}
	}
}

func TestProviderWithTLS(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		server := hosttest.NewUnstartedServer(t, c.standIn)
		server.StartTLS()
		plain := c.standIn.Issuer
		c.standIn.Issuer = server.URL + "/id"
		config, roots := c.Config, x509.NewCertPool()
		config.Issuer = c.standIn.Issuer
		verify := func() error {
			c.Provider, _ = New(config, time.Now)
			return c.check(c.standIn.Token())
		}
		c.want("an unknown CA", verify(), ErrUnavailable.Error()+": read its configuration")
		roots.AddCert(server.Certificate())
		config.TLS = &tls.Config{RootCAs: roots}
		c.want("a known CA", verify(), "")

		c.standIn.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
			return json.NewEncoder(w).Encode(oidctest.Claims{"issuer": config.Issuer, "jwks_uri": plain + "/keys"}) == nil
		})
		c.want("keys without TLS", verify(), ErrUnavailable.Error()+": read its keys: its configuration names")
	})
}

func rule(pairs ...string) *atollpb.SignInRule {
	r := &atollpb.SignInRule{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		r.Claims = append(r.Claims, &atollpb.Label{Key: key, Value: value})
	}
	return r
}

func TestMatching(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newClient(t)
		who := c.identity(oidctest.Claims{
			"groups": []string{"shop", "a b"}, "email": "a@example.com", "staff": true, "id": 9007199254740993, "https://example.com/roles": []string{"dba"},
			"realm_access": oidctest.Claims{"roles": []string{"ops"}}, "kubernetes.io": oidctest.Claims{"namespace": "ci"},
		})
		for text, want := range map[string]bool{
			"groups=shop": true, "groups=a b": true, "groups=shop,staff=true": true, "id=9007199254740993": true, "https://example.com/roles=dba": true,
			"realm_access.roles=ops": true, "kubernetes.io.namespace=ci": true, "email=a@example.com": true, "sub=subject": true,
			"groups=sho": false, "groups=Shop": false, "groups=a": false, "groups=shop,staff=false": false, "id=9007199254740992": false, "roles=ops": false, "missing=": false,
		} {
			if who.Matches(rule(strings.Split(text, ",")...)) != want {
				t.Errorf("%s must match: %v", text, want)
			}
		}
		if who.Matches(rule()) {
			t.Error("a rule without claims matches")
		}
		for _, verified := range []any{false, "false"} {
			who := c.identity(oidctest.Claims{"email": "a@example.com", "email_verified": verified})
			if who.Matches(rule("email=a@example.com")) || who.Name != "subject" || !strings.Contains(who.DescribeClaims(), "not verified") {
				t.Errorf("an unverified address counts: %+v", who)
			}
		}
	})
}

func TestHostileClaims(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, names := newClient(t), map[string]bool{}
		long := strings.Repeat("x", 100)
		for _, name := range []string{oidctest.Markup, "a b", "a%20b", "a\nb", "é", long, long + "y", long[:nameBytesMax], printableName(long)} {
			claims := oidctest.Claims{"email": name, oidctest.Markup: name}
			for i := range 100 {
				claims[fmt.Sprint(i)] = []string{long + long, name}
			}
			who := c.identity(claims)
			if names[who.Name] || len(who.Name) > nameBytesMax || strings.ContainsFunc(who.Name, func(r rune) bool { return r <= ' ' || r > '~' }) {
				t.Errorf("%q has the name %q", name, who.Name)
			}
			names[who.Name] = true
			if text := who.DescribeClaims(); len(text) > 3000 || strings.ContainsAny(text, "\x1b\n\u202e") {
				t.Errorf("the claims are described as %q", text)
			}
		}
	})
}

func TestSession(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, secret := newClient(t), []byte("secret")
		who := c.identity(oidctest.Claims{"email": strings.Repeat("x", 100), "exp": c.clock.Add(time.Minute).Unix()})
		var rules []*atollpb.SignInRule
		for i := range uint64(256) {
			rules = append(rules, &atollpb.SignInRule{ModifiedRevision: (256 - i) << 27})
		}
		token, err := c.Seal(c.NewSession(who.Person, rules), secret)
		if err != nil || len(token) > 2048 { // The console's cookie has room for that.
			t.Fatalf("%d bytes, %v", len(token), err)
		}
		c.clock = c.clock.Add(c.SessionLife - time.Millisecond) // It outlasts the ID token, which some providers give five minutes.
		s, err := c.Open(token, secret)
		if err != nil || s.Name != who.Name || s.Subject != who.Subject || !s.Matches(rules[0]) || !s.Matches(rules[255]) || s.Matches(&atollpb.SignInRule{ModifiedRevision: 5}) {
			t.Fatalf("%+v, %v", s, err)
		}
		open := func(token string, secret []byte) error {
			_, err := c.Open(token, secret)
			return err
		}
		c.want("another secret", open(token, []byte("other")), "another cluster")
		c.want("no secret", open(token, nil), "another cluster")
		c.want("a shortened token", open(token[:len(token)-4], secret), "damaged")
		c.clock = c.clock.Add(time.Millisecond)
		c.want("after its life", open(token, secret), "has expired")
		c.Issuer += "2"
		c.want("another provider", open(token, secret), "another cluster, provider")
	})
}

func FuzzClaims(f *testing.F) {
	f.Add([]byte(`{"groups":["a",["b"]],"a":{"b":{"c":1e400}},"email_verified":false,"email":null}`))
	f.Fuzz(func(t *testing.T, payload []byte) {
		claims, err := parseClaims(payload)
		if text := (&Identity{claims: claims}).DescribeClaims(); err == nil && strings.ContainsFunc(text, func(r rune) bool { return r < ' ' }) {
			t.Errorf("%q", text)
		}
	})
}
