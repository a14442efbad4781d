package console

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/admin"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/mtls"
)

// startProvider replaces the node's API and console by ones with sign-in. externalURL is that of a proxy, or empty.
func (n *node) startProvider(externalURL string) *oidctest.StandIn {
	return n.startIssuer("", externalURL)
}

// startIssuer is startProvider for an issuer that may have a name.
func (n *node) startIssuer(name, externalURL string) *oidctest.StandIn {
	cert, key, err := mtls.NewAuthority("c1", time.Now())
	n.must(err)
	_, err = n.raft.Propose(n.Context(), &raftfsm.SetAuthority{Cert: cert, Key: key}, consensus.ProposeOptions{})
	n.must(err)
	server := hosttest.NewUnstartedServer(n, nil)
	n.url = "http://" + server.Listener.Addr().String()
	provider := oidctest.StartRSAStandInOn(n.T, hosttest.Machine(), n.url+path.Join(adminapi.SignInCallbackPath, name), "https://ops.example/atoll"+adminapi.SignInCallbackPath)
	n.apiConfig.ConsoleURL = externalURL
	client, err := signin.New(signin.Config{
		Name: name, Issuer: provider.Issuer, ClientID: oidctest.ClientID, ClientSecret: oidctest.ClientSecret, NameClaim: "email", SessionLife: time.Hour, Timeout: time.Minute,
		Machine: hosttest.Machine(),
	}, n.now)
	n.must(err)
	if name == "" {
		n.apiConfig.SignIn = client
	} else {
		n.apiConfig.Issuers = signin.Issuers{client}
	}
	n.api, err = admin.New(n.apiConfig)
	n.must(err)
	server.Config.Handler = n.console(externalURL)
	server.Start()
	return provider
}

// setRule gives a group a role, in the namespaces of a team unless that is empty. The rule has the group's name.
func (n *node) setRule(group, role, team string) {
	rule := adminapi.SignInRule{Name: group, Claims: map[string]string{"groups": group}, Role: role}
	if team != "" {
		rule.NamespaceLabels = map[string]string{"team": team}
	}
	_, err := n.admin.SetSignInRule(n.Context(), rule)
	n.must(err)
}

func (n *node) setTeam(namespace, team string) {
	_, err := n.admin.UpdateNamespace(n.Context(), namespace, adminapi.UpdateNamespace{Labels: map[string]*string{"team": &team}})
	n.must(err)
}

// logInAtProvider follows the sign-in link, and returns the path and query to which the provider sends the browser back.
func logInAtProvider(b *webtest.Client, provider *oidctest.StandIn, next, email string) string {
	return provider.LogIn(b.Get("/sign-in/provider?next="+url.QueryEscape(next)).Want(http.StatusSeeOther).Header.Get("Location"), email).RequestURI()
}

func returnFromProvider(b *webtest.Client, provider *oidctest.StandIn, next, email string) *webtest.Page {
	return b.Get(logInAtProvider(b, provider, next, email))
}

func providerLink(p *webtest.Page) string { return webtest.Attr(p.ByID("provider"), "href") }

func TestProviderIsOffByDefault(t *testing.T) {
	simulate(t, func(t *testing.T) {
		b := newNode(t).visitor()
		if b.Get("/sign-in").Want(http.StatusOK).ByID("token") == nil || strings.Contains(b.Seen[0].Body, "/sign-in/provider") {
			t.Error(b.Seen[0].Body)
		}
		b.Get("/sign-in/provider").Want(http.StatusConflict, "Sign-in is off")
		b.Get("/sign-in/callback?code=a&state=cli.80.a").Want(http.StatusUnauthorized)
	})
}

func TestSignInWithProvider(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		provider := n.startProvider("")
		n.createNamespace("acme")
		n.createNamespace("rival")
		n.setTeam("acme", "shop")
		n.setRule("shop", "owner", "shop")

		// The browser returns to another metadata node.
		b := n.visitor()
		if link := providerLink(b.Get("/sign-in?next=/namespaces/acme")); link != "/sign-in/provider?next=%2Fnamespaces%2Facme" {
			t.Errorf("the link is %s", link)
		}
		back := logInAtProvider(b, provider, "/namespaces/acme/tokens", oidctest.Bob)
		b.WithBaseURL(n.serve(n.console(""))).Get(back).WantRedirect("/namespaces/acme/tokens")
		b.Get("/namespaces/acme/tokens").Want(http.StatusOK, oidctest.Bob, "New token")
		if home := b.Get("/").Follow().Want(http.StatusOK, "Your namespaces", "acme"); strings.Contains(home.Body, "rival") {
			t.Error(home.Body)
		}
		b.Get(back).Want(http.StatusUnauthorized, "was not begun in this browser")

		n.advance(time.Hour)
		b.Get("/namespaces/acme").Follow().Want(http.StatusOK, "Your session has ended")
		returnFromProvider(b, provider, "https://evil.example/account", oidctest.Bob).WantRedirect("/account")
		_, err := n.admin.RemoveSignInRule(t.Context(), "shop")
		n.must(err)
		b.Get("/namespaces/acme").Follow().Want(http.StatusOK, "Your session has ended")
	})
}

func TestCookiesOfAPersonWithManyGroups(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		provider := n.startProvider("")
		for i := range 200 {
			n.setRule(fmt.Sprintf("00000000-0000-4000-8000-%012d", i), "viewer", "")
		}
		b := n.visitor()
		returnFromProvider(b, provider, "/"+strings.Repeat("<", nextBytesMax-1), oidctest.Busy).Want(http.StatusSeeOther)
		b.Get("/account").Want(http.StatusOK, "-000000000199")
		b.Get("/sign-in/provider?next=" + strings.Repeat("x", 5000))
		n.visitor().Get(n.link(b, n.tokenOf(b))).Submit().WantRedirect("/")
		b.Post(adminapi.ConsoleLinksPath, nil, "Authorization", "Bearer "+provider.IDToken(oidctest.Busy)).Want(http.StatusBadRequest, "use atoll login")
		for _, p := range b.Seen {
			for _, cookie := range p.Header["Set-Cookie"] {
				if len(cookie) > 4096 {
					t.Errorf("%.50s sets a cookie of %d bytes", p.Path, len(cookie))
				}
			}
		}
	})
}

// tokenOf returns the bearer token in a browser's session cookie.
func (n *node) tokenOf(b *webtest.Client) string {
	key, err := n.console("").cookieKey()
	n.must(err)
	u, _ := url.Parse(n.url)
	var s session
	for _, cookie := range b.Jar.Cookies(u) {
		if plain, ok := key.Open(sessionCookie, cookie.Value); ok {
			n.must(json.Unmarshal(plain, &s))
		}
	}
	return string(s.Token)
}

func TestFailedSignInsWithProvider(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		provider := n.startProvider("")
		n.setRule("shop", "viewer", "")
		b, attacker := n.visitor(), n.visitor()
		fails := func(p *webtest.Page, status int, texts ...string) {
			t.Helper()
			if p.Want(status, texts...); strings.Contains(p.Body, "<script>alert") || strings.Contains(p.Body, "<img/") || strings.ContainsAny(p.Body, "\x1b\u202e") {
				t.Errorf("markup is not text in %s", p.Body)
			}
			b.Get("/").WantRedirect("/sign-in")
		}
		foreign := logInAtProvider(attacker, provider, "", oidctest.Bob)
		fails(b.Get(foreign), http.StatusUnauthorized, "was not begun in this browser")
		own, _ := url.Parse(logInAtProvider(b, provider, "", oidctest.Bob))
		fails(b.Get(foreign), http.StatusUnauthorized, "was not begun in this browser")
		stolen, _ := url.Parse(foreign)
		fails(b.Get(own.Path+query(own.Query(), "code", stolen.Query().Get("code"))), http.StatusUnauthorized, "invalid_grant")

		own, _ = url.Parse(logInAtProvider(b, provider, "", oidctest.Bob))
		fails(b.Get(own.Path+query(own.Query(), "error", "access_denied", "error_description", oidctest.Markup)), http.StatusUnauthorized, "access_denied")
		late := logInAtProvider(b, provider, "", oidctest.Bob)
		n.advance(attemptLife)
		fails(b.Get(late), http.StatusUnauthorized, "has taken too long")

		fails(returnFromProvider(b, provider, "", oidctest.Hostile), http.StatusForbidden, "No sign-in rule matches", "<script>")
		provider.ChangeClaims(oidctest.Claims{"nonce": "other"})
		fails(returnFromProvider(b, provider, "", oidctest.Bob), http.StatusUnauthorized, "its nonce")
		back := logInAtProvider(b, provider, "", oidctest.Bob)
		provider.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
			http.Error(w, oidctest.Markup, http.StatusBadGateway)
			return true
		})
		fails(b.Get(back), http.StatusServiceUnavailable, "own tokens still work")
		n.signIn("")
		if strings.ContainsAny(n.logged(), "\x1b\u202e") {
			t.Errorf("the log has control characters: %q", n.logged())
		}
	})
}

func TestProviderBehindAProxy(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		provider := n.startProvider("https://ops.example/atoll/")
		b := n.visitor()
		if link := providerLink(b.Get("/atoll/sign-in")); link != "https://ops.example/atoll/sign-in/provider" {
			t.Errorf("the link is %s", link)
		}
		begun := b.Get("/atoll/sign-in/provider", "Host", "ops.example").Want(http.StatusSeeOther)
		if back := provider.LogIn(begun.Header.Get("Location"), oidctest.Bob); !strings.HasPrefix(back.String(), "https://ops.example/atoll/sign-in/callback?") {
			t.Errorf("the browser returns to %s", back)
		}
		if cookie := begun.Header.Get("Set-Cookie"); !strings.Contains(cookie, "Secure") || !strings.Contains(cookie, "HttpOnly") {
			t.Error(cookie)
		}
	})
}

func TestCodeIsPassedToTheCommandLine(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.startProvider("")
		b := n.visitor()
		page := b.Get("/sign-in/callback?code=a%26b&state=cli.4711.x").Want(http.StatusOK, "Continue only if you ran")
		if link := webtest.Attr(page.ByID("continue"), "href"); link != "http://127.0.0.1:4711/sign-in/callback?code=a%26b&state=cli.4711.x" {
			t.Errorf("the link is %s", link)
		}
		b.Get("/sign-in/callback?code=%3Cb%3E&state=cli.0.x").Want(http.StatusOK, "Code <b>")
		b.Get("/sign-in/callback?error=access_denied&state=cli.0.x").Want(http.StatusUnauthorized, "access_denied")
		for _, state := range []string{"cli.80@evil.example", "cli.65536.x", "cli.-1.x"} {
			b.Get("/sign-in/callback?code=a&state=" + state).Want(http.StatusUnauthorized)
		}
	})
}
