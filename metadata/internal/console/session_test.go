package console

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func sessionCookieOf(t *testing.T, p *webtest.Page) *http.Cookie {
	t.Helper()
	cookie, err := http.ParseSetCookie(p.Header.Get("Set-Cookie"))
	if err != nil || !strings.HasSuffix(cookie.Name, sessionCookie) {
		t.Fatalf("%s sets no session cookie: %v", p.Path, err)
	}
	return cookie
}

// link returns the path and query of a new sign-in link.
func (n *node) link(b *webtest.Client, token string) string {
	n.Helper()
	var link adminapi.ConsoleLink
	n.must(json.Unmarshal([]byte(b.Post(adminapi.ConsoleLinksPath, nil, "Authorization", "Bearer "+token).Want(http.StatusOK).Body), &link))
	return link.URL
}

func TestSignInLink(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		const usedUp = "This link was used already, has expired"
		cli, viewer := n.visitor(), n.createToken("default", "viewer")
		link := n.link(cli, viewer.Secret)
		n.visitor().Get(link, "Sec-Fetch-Site", "none").Follow().Want(http.StatusOK, "Overview", "viewer")
		n.visitor().Get(link, "Sec-Fetch-Site", "none").Want(http.StatusUnauthorized, usedUp)

		// A link on another site, a preview and a prefetch neither sign in nor use the link up.
		link, b := n.link(cli, viewer.Secret), n.visitor()
		b.Do(http.MethodHead, link, "").Want(http.StatusOK)
		b.Get(link, "Sec-Fetch-Site", "none", "Sec-Purpose", "prefetch").Want(http.StatusOK, "Continue")
		b.Get(link).Want(http.StatusOK, "Continue") // Over plain HTTP, a browser doesn't say where the link was.
		b.Get(link, "Sec-Fetch-Site", "same-site").Want(http.StatusOK, "Continue")
		question := b.Get(link, "Sec-Fetch-Site", "cross-site").Want(http.StatusOK, "Continue")
		b.Get("/").WantRedirect("/sign-in")
		question.Submit().Follow().Want(http.StatusOK, "Overview")
		question.Submit().Want(http.StatusUnauthorized, usedUp)

		early, late := n.link(cli, viewer.Secret), n.link(cli, viewer.Secret)
		n.advance(3 * time.Minute)
		n.visitor().Get(early).Submit().WantRedirect("/")
		n.advance(2 * time.Minute)
		n.visitor().Get(late).Submit().Want(http.StatusUnauthorized, usedUp)

		link = n.link(cli, viewer.Secret)
		_, err := n.admin.RevokeToken(t.Context(), "default", viewer.ID)
		n.must(err)
		n.visitor().Get(link).Submit().Want(http.StatusUnauthorized, "revoked")
		cli.Post(adminapi.ConsoleLinksPath, nil, "Authorization", "Bearer "+viewer.Secret).Want(http.StatusUnauthorized)
		n.signIn("").Post(adminapi.ConsoleLinksPath, nil).Want(http.StatusUnauthorized) // A session can't prolong itself.
	})
}

func TestWrongToken(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.visitor()
		for token, want := range map[string]string{"": "Enter a token", strings.Repeat("x", 513): "Enter a token", "wrong": "The token is unknown", "a\nb\x00": "The token is unknown"} {
			p := b.Get("/sign-in?next=/audit").Submit("token", token).Want(http.StatusUnauthorized, want)
			if _, values := p.Form(); values.Get("next") != "/audit" || values.Get("token") != "" || p.Header.Get("Set-Cookie") != "" {
				t.Errorf("after the token %q, the form has %v and the headers are %v", token, values, p.Header)
			}
		}
		b.Post("/sign-in?token="+n.adminToken, nil).Want(http.StatusUnauthorized) // A token in a URL is never used.
	})
}

func TestSessionCookie(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		cookie := sessionCookieOf(t, n.signIn("").Seen[1])
		if !cookie.HttpOnly || cookie.SameSite != http.SameSiteLaxMode || cookie.Secure || cookie.MaxAge != 12*60*60 {
			t.Errorf("the cookie is %v", cookie)
		}
		b := n.visitor()
		with := func(value string) *webtest.Page { return b.Get("/", "Cookie", cookie.Name+"="+value) }
		with(cookie.Value).Want(http.StatusOK)
		sealed, err := base64.RawURLEncoding.DecodeString(cookie.Value)
		n.must(err)
		for i := range sealed {
			sealed[i] ^= 1
			with(base64.RawURLEncoding.EncodeToString(sealed)).WantRedirect("/sign-in")
			sealed[i] ^= 1
		}
		otherCluster := sessionCookieOf(t, newNode(t).signIn("").Seen[1])
		for _, value := range []string{"", "!", cookie.Value[:8], cookie.Value + "AAAA", n.adminToken, otherCluster.Value} {
			with(value).WantRedirect("/sign-in")
		}
		if otherCluster.Name == cookie.Name {
			t.Error("two clusters on one host would overwrite each other's cookie")
		}
	})
}

func TestSecureCookie(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		behindProxy, form := n.serve(n.console("https://proxy.example")), url.Values{"token": {n.adminToken}}
		// A browser that bypasses the proxy over plain HTTP would drop a secure cookie.
		for origin, want := range map[string]bool{"https://proxy.example": true, "": true, behindProxy: false} {
			if got := sessionCookieOf(t, webtest.NewClientOn(t, hosttest.Machine(), behindProxy).Post("/sign-in", form, "Origin", origin)).Secure; got != want {
				t.Errorf("with the origin %q, Secure is %v", origin, got)
			}
		}
		direct := webtest.NewClientOn(t, hosttest.Machine(), behindProxy)
		direct.Post("/sign-in", form, "Origin", behindProxy)
		n.createNamespace("acme")
		action, values := direct.Get("/namespaces/acme/suspend").Form("confirm", "acme")
		deletions := direct.Post(action, values, "Origin", behindProxy).Follow().Header.Values("Set-Cookie")
		if len(deletions) != 1 || strings.Contains(deletions[0], "Secure") {
			t.Errorf("over plain HTTP, the notice's cookie is deleted with %q", deletions)
		}
		// An ingress that terminates TLS for one of http-hosts needs no console-url.
		ingress := n.serve(n.console(""))
		for _, c := range []struct {
			headers []string
			want    bool
		}{
			{[]string{"Origin", strings.Replace(ingress, "http:", "https:", 1)}, true},
			{[]string{"X-Forwarded-Proto", "https"}, true},
			{[]string{"Forwarded", `for=192.0.2.1;proto="https"`}, true},
			{[]string{"Origin", ingress, "X-Forwarded-Proto", "https"}, false},
		} {
			if got := sessionCookieOf(t, webtest.NewClientOn(t, hosttest.Machine(), ingress).Post("/sign-in", form, c.headers...)).Secure; got != c.want {
				t.Errorf("with the headers %q, Secure is %v", c.headers, got)
			}
		}
		c := n.console("")
		overTLS := n.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.TLS = &tls.ConnectionState{}
			c.ServeHTTP(w, r)
		}))
		if !sessionCookieOf(t, webtest.NewClientOn(t, hosttest.Machine(), overTLS).Post("/sign-in", form)).Secure {
			t.Error("over TLS, the cookie is not Secure")
		}
	})
}

func TestSessionEnds(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		for name, end := range map[string]func(*webtest.Client, adminapi.CreatedToken){
			"after 12 hours": func(b *webtest.Client, _ adminapi.CreatedToken) {
				n.advance(11 * time.Hour)
				b.Get("/reference").Want(http.StatusOK)
				n.advance(time.Hour)
			},
			"token expired": func(_ *webtest.Client, token adminapi.CreatedToken) {
				_, err := n.admin.UpdateToken(t.Context(), token.Namespace, token.ID, adminapi.UpdateToken{ExpiresAt: n.now().Add(time.Hour).Format(time.RFC3339)})
				n.must(err)
				n.advance(time.Hour)
			},
			"token revoked": func(_ *webtest.Client, token adminapi.CreatedToken) {
				_, err := n.admin.RevokeToken(t.Context(), token.Namespace, token.ID)
				n.must(err)
			},
			"namespace replaced": func(_ *webtest.Client, token adminapi.CreatedToken) {
				n.deleteNamespace(token.Namespace)
				n.createNamespace(token.Namespace)
			},
		} {
			namespace := strings.ReplaceAll(name, " ", "-")
			token, home := *n.createNamespace(namespace).Token, "/namespaces/"+namespace
			b := n.signIn(token.Secret)
			b.Get("/").WantRedirect(home).Follow().Want(http.StatusOK)
			end(b, token)
			b.Get(home).WantRedirect("/sign-in?next="+url.QueryEscape(home)).Follow().Want(http.StatusOK, "Your session has ended")
		}
	})
}

func TestSignOut(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b, other := n.signIn(""), n.signIn("")
		cookie := sessionCookieOf(t, b.Seen[1])
		b.Get("/sign-out").Want(http.StatusNotFound) // A link on another site can't sign the user out.
		if deleted := sessionCookieOf(t, b.Post("/sign-out", nil).WantRedirect("/sign-in")); deleted.MaxAge >= 0 {
			t.Errorf("signing out sets the cookie %v", deleted)
		}
		n.advance(11 * time.Hour)
		n.visitor().Get("/", "Cookie", cookie.Name+"="+cookie.Value).WantRedirect("/sign-in")
		other.Get("/").Want(http.StatusOK)
	})
}

func TestNodeWithoutCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c, err := New(Config{KnowsHost: func(string) bool { return true }, Secret: func() []byte { return nil }, Now: time.Now})
		n := &node{T: t}
		n.must(err)
		webtest.NewClientOn(t, hosttest.Machine(), n.serve(c)).Get("/").Want(http.StatusServiceUnavailable, "has not joined a cluster yet")
	})
}

func TestTokenIsNeverShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		token, mistyped, b := n.adminToken, n.adminToken[:len(n.adminToken)-1], n.visitor()
		b.Get("/sign-in").Submit("token", mistyped).Want(http.StatusUnauthorized).Submit("token", token).Follow()
		b.Get(n.link(b, token), "Sec-Fetch-Site", "cross-site").Submit().Follow()
		for _, route := range Routes() {
			b.Get(strings.NewReplacer("{name}", "acme", "{id}", "1", "{$}", "").Replace(route.Path))
		}
		for _, command := range []string{"AUTH ", ` "auth" default `, "hello 3 AUTH default "} {
			b.Get("/namespaces/acme/prompt").Submit("command", command+token)
		}
		// A new token is shown in the response to its form, and nowhere else.
		created := b.Get("/namespaces/acme/tokens/new").Submit().Want(http.StatusOK)
		secret := webtest.Text(created.ByID("secret"))
		created.Body = ""
		b.Get("/namespaces/acme/tokens")
		b.Get("/audit")
		b.Post("/sign-out", nil)

		places := map[string]string{"the log": n.logged()}
		for i, p := range b.Seen {
			var sealed []byte
			if cookie, err := http.ParseSetCookie(p.Header.Get("Set-Cookie")); err == nil {
				sealed, _ = base64.RawURLEncoding.DecodeString(cookie.Value)
			}
			places[fmt.Sprintf("response %d, to %s", i, p.Path)] = fmt.Sprint(p.Path, p.Header, p.Body, string(sealed))
		}
		for place, text := range places {
			for _, hidden := range []string{mistyped, secret, base64.StdEncoding.EncodeToString([]byte(token))} {
				if strings.Contains(text, hidden) {
					t.Errorf("%s contains a token", place)
				}
			}
		}
	})
}
