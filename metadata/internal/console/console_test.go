package console

import (
	"io/fs"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
)

func TestCrossSitePostsAreRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		action, values := b.Get("/new-namespace").Form("name", "acme")
		values.Set("token", n.adminToken)
		for _, headers := range [][]string{
			{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"},
			{"Origin", "https://other.example"}, {"Origin", "http://127.0.0.1:1"}, {"Origin", "null"},
		} {
			for _, path := range []string{action, "/sign-in", "/sign-out", "/sign-in/links"} {
				n.unchanged(path, func() {
					if p := b.Post(path, values, headers...).Want(http.StatusForbidden, "another origin"); p.Header.Get("Set-Cookie") != "" {
						t.Errorf("POST %s with %v sets a cookie", path, headers)
					}
				})
			}
		}
		b.Post(action, values, "Sec-Fetch-Site", "same-origin", "Origin", n.url).Want(http.StatusOK, "Namespace created")
		b.Get("/namespaces/acme", "Sec-Fetch-Site", "cross-site").Want(http.StatusOK) // Other sites may link to a page.
	})
}

func TestForeignHostIsRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.visitor()
		for _, host := range []string{"other.example", "other.example:8379", "localhost.other.example", "meta.example.other.example"} {
			for _, path := range []string{"/", "/sign-in", "/static/console.js", "/nothing"} {
				b.Get(path, "Host", host).Want(http.StatusMisdirectedRequest, "not one of this node's names")
			}
			b.Post("/sign-in", url.Values{"token": {n.adminToken}}, "Host", host, "Origin", "http://"+host).Want(http.StatusMisdirectedRequest)
		}
		for _, host := range []string{"localhost:8379", "[::1]:8379", "META.example"} {
			b.Get("/sign-in", "Host", host).Want(http.StatusOK)
		}
	})
}

func TestSecurityHeaders(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		for _, path := range []string{"/", "/new-namespace", "/namespaces/nobody", "/nothing", "/sign-in", "/static/icon.svg"} {
			b.Get(path)
		}
		b.Post("/sign-out", nil, "Origin", "null")
		for _, p := range b.Seen {
			for name, want := range map[string]string{"X-Frame-Options": "DENY", "X-Content-Type-Options": "nosniff", "Cache-Control": "no-store", "Referrer-Policy": "same-origin"} {
				if got := p.Header.Get(name); got != want {
					t.Errorf("%s: %s is %q, want %q", p.Path, name, got, want)
				}
			}
			policy := p.Header.Get("Content-Security-Policy")
			for _, want := range []string{"default-src 'none'", "frame-ancestors 'none'", "base-uri 'none'", "form-action 'self'"} {
				if !strings.Contains(policy, want) {
					t.Errorf("%s: the policy %q lacks %s", p.Path, policy, want)
				}
			}
			if !regexp.MustCompile(`^([a-z-]+ '(self|none)'(; |$))+$`).MatchString(policy) {
				t.Errorf("%s: the policy %q allows more than the console's own files", p.Path, policy)
			}
		}
	})
}

// The security policy would block inline code and other sites' files, and only a browser would show that.
func TestFilesAreSelfContained(t *testing.T) {
	inline := regexp.MustCompile(`(?i)<style|<script[^>]*>[^<]|[\s}"](style|on[a-z]+)\s*=|javascript:`)
	external := regexp.MustCompile(`(?i)https?://|["'(]//\w|@import`)
	err := fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := files.ReadFile(name)
		text := strings.ReplaceAll(string(content), `xmlns="http://www.w3.org/2000/svg"`, "")
		if found := external.FindString(text); found != "" {
			t.Errorf("%s refers to another site: %s", name, found)
		}
		if found := inline.FindString(text); found != "" && !strings.HasSuffix(name, ".js") {
			t.Errorf("%s has inline code: %s", name, found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestBasePath(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		const base, origin = "/ops/atoll", "http://proxy.example"
		c := n.console(origin + base + "/")
		for name, proxy := range map[string]http.Handler{"keeps the path": c, "strips the path": http.StripPrefix(base, c)} {
			t.Log("a proxy that", name)
			b := webtest.NewClientOn(t, hosttest.Machine(), n.serve(proxy))
			signIn := b.Get(base + "/namespaces?sort=name").WantRedirect(base + "/sign-in?next=%2Fnamespaces%3Fsort%3Dname").Follow()
			action, values := signIn.Form("token", n.adminToken)
			// The proxy has replaced the Host header, which therefore differs from the origin.
			signedIn := b.Post(action, values, "Origin", origin).WantRedirect(base + "/namespaces?sort=name")
			if cookie := sessionCookieOf(t, signedIn); cookie.Path != base {
				t.Errorf("the cookie's path is %q", cookie.Path)
			}
			b.Get(base+"/namespaces/acme/edit").Submit().WantRedirect(base+"/namespaces/acme/settings").Follow().Want(http.StatusOK, "settings are saved")
			for _, route := range Routes() {
				b.Get(base + strings.NewReplacer("{name}", "acme", "{id}", "1", "{$}", "").Replace(route.Path))
			}
			for _, p := range b.Seen {
				for e := range p.Elements() {
					for _, attribute := range []string{"href", "src", "action"} {
						if to := webtest.Attr(e, attribute); strings.HasPrefix(to, "/") && !strings.HasPrefix(to, base+"/") {
							t.Errorf("%s refers to %s", p.Path, to)
						}
					}
				}
			}
			b.Get(base+"/static/console.css").Want(http.StatusOK, "color")
			b.Get(base+"/sign-in", "Host", "PROXY.example").Want(http.StatusOK)
			b.Get(base+"/sign-in", "Host", "other.example").Want(http.StatusMisdirectedRequest)
			b.Post(action, values, "Origin", "http://other.example").Want(http.StatusForbidden)
			b.Post(base+"/sign-in/links", nil, "Authorization", "Bearer "+n.adminToken).Want(http.StatusOK, origin+base+"/sign-in?code=")
		}
		webtest.NewClientOn(t, hosttest.Machine(), n.serve(c)).Get(base).WantRedirect(base + "/sign-in")
		for _, path := range []string{"/v1", "/namespaces/", "/static/atoll", "/sign-in"} {
			if _, err := New(n.consoleConfig(origin + path)); err == nil {
				t.Errorf("the base path %s is accepted, although the node has paths that begin with it", path)
			}
		}
	})
}

func TestOtherRequestsReachTheAPI(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		with, without := n.signIn(""), webtest.NewClientOn(t, hosttest.Machine(), n.serve(n.api))
		for _, r := range []struct{ method, path, accept string }{
			{"GET", "/nothing", "*/*"},
			{"GET", "/namespaces/../v1/cluster", "*/*"},
			{"POST", "/nothing", "text/html"},
			{"DELETE", "/namespaces/default", "text/html"},
			{"GET", "/healthz", "text/html"},
			{"GET", "/openapi.json", "text/html"},
			{"GET", "/v1/nothing", "text/html"},
			{"GET", "/v1/namespaces", "text/html"}, // The session's cookie is no credential for the API.
		} {
			got, want := with.Do(r.method, r.path, "", "Accept", r.accept), without.Do(r.method, r.path, "", "Accept", r.accept)
			if got.Status != want.Status || got.Body != want.Body || got.Header.Get("Content-Type") != want.Header.Get("Content-Type") {
				t.Errorf("%v: got %d %.200s, want %d %.200s", r, got.Status, got.Body, want.Status, want.Body)
			}
		}
		with.Get("/nothing").Want(http.StatusNotFound, "There is no page at this address.")
	})
}

func TestSignInLeadsOnlyToOwnPages(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		for next, want := range map[string]string{
			"/audit?actor=a+b":          "/audit?actor=a+b",
			"https://other.example/x":   "/x",
			"//other.example/x":         "/x",
			"///other.example":          "/other.example",
			`/\other.example`:           "/%5Cother.example",
			"/%2Fother.example":         "/other.example",
			"/.//other.example":         "/other.example",
			"/\t/other.example":         "/",
			"javascript:alert(1)":       "/",
			"/x%0D%0ASet-Cookie:%20a=b": "/x%0D%0ASet-Cookie:%20a=b",
		} {
			n.visitor().Get("/sign-in?next="+url.QueryEscape(next)).Submit("token", n.adminToken).WantRedirect(want)
		}
	})
}

func TestUnreadableFormsChangeNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		b := n.signIn("")
		const form = "application/x-www-form-urlencoded"
		// Read as a form with empty fields, each of these would remove all limits.
		for _, r := range []struct {
			contentType, body string
			status            int
		}{
			{"", "a=b", http.StatusUnsupportedMediaType},
			{"text/plain", "a=b", http.StatusUnsupportedMediaType},
			{"multipart/form-data; boundary=b", "--b--", http.StatusUnsupportedMediaType},
			{form, "limits.keys.hard=%zz", http.StatusBadRequest},
			{form, "a=" + strings.Repeat("b", formBytesMax), http.StatusRequestEntityTooLarge},
		} {
			for _, path := range []string{"/namespaces/acme/limits", "/namespaces/acme/prompt"} {
				n.unchanged(path, func() { b.Do(http.MethodPost, path, r.body, "Content-Type", r.contentType).Want(r.status) })
			}
		}
	})
}
