package console

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/webtest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// wantValuesKept fails the test unless a page shows the form with these names and values.
func wantValuesKept(t *testing.T, p *webtest.Page, fields ...string) {
	t.Helper()
	_, values := p.Form()
	for pair := range slices.Chunk(fields, 2) {
		if got := values.Get(pair[0]); got != pair[1] {
			t.Errorf("%s: the field %s has %q, want %q", p.Path, pair[0], got, pair[1])
		}
	}
}

// wantFieldError fails the test unless the page has one error, at this field.
func wantFieldError(t *testing.T, p *webtest.Page, field string) {
	t.Helper()
	var alerts []string
	for e := range p.Elements() {
		if webtest.Attr(e, "role") == "alert" {
			alerts = append(alerts, webtest.Attr(e, "id")+": "+webtest.Text(e))
		}
	}
	input := p.ByID(field)
	if len(alerts) != 1 || !strings.HasPrefix(alerts[0], webtest.Attr(input, "aria-describedby")+": ") || webtest.Attr(input, "aria-invalid") != "true" {
		t.Errorf("%s: want one error at %s, got %q", p.Path, field, alerts)
	}
	if p.Status/100 != 4 {
		t.Errorf("%s: an error at %s has the status %d", p.Path, field, p.Status)
	}
}

func (n *node) namespace(name string) adminapi.Namespace {
	n.Helper()
	namespace, err := n.admin.Namespace(n.Context(), name)
	n.must(err)
	return namespace
}

func TestBadValueIsShownAtItsField(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		token := "/namespaces/acme/tokens/" + n.createNamespace("acme").Token.ID
		_, err := n.admin.CreateGroup(t.Context(), adminapi.CreateGroup{})
		n.must(err)
		b := n.signIn("")
		const markup = `"><b>&amp;</textarea> x`
		for _, c := range [][]string{ // A path, and then names and values, of which the first is wrong.
			{"/new-namespace", "name", markup, "labels", "\nenv=" + markup, "eviction", "allkeys-lru", "limits.keys.hard", "5k"},
			{"/new-namespace", "name", "", "durability", "local"},
			{"/new-namespace", "name", "acme", "labels", "a=b"},
			{"/new-namespace", "limits.bytes.hard", "lots", "name", "new"},
			{"/new-namespace", "labels", "a=1\na=2", "name", "new"},
			{"/new-namespace", "labels", "bad key=1", "name", "new"},
			{"/new-namespace", "durability", "forever", "name", "new"},
			{"/namespaces/acme/edit", "labels", "no value", "read_only", "true"},
			{"/namespaces/acme/limits", "limits.connections.hard", "-1", "limits.keys.hard", "10"},
			{"/namespaces/acme/limits", "limits.keys.hard", "10", "limits.keys.soft", "20"},
			{"/namespaces/acme/limits", "limits.bytes.hard", "99999999999TiB"},
			{"/namespaces/acme/tokens/new", "expires_at", "0s", "label", markup, "role", "read-only"},
			{"/namespaces/acme/tokens/new", "label", strings.Repeat("x", 129)},
			{"/namespaces/acme/tokens/new", "role", "admin"},
			{token + "/rotate", "overlap_ms", "soon", "confirm", "acme"},
			{"/namespaces/acme/restore", "at", "teatime", "only", "user:*", "confirm", "acme"},
			{"/namespaces/acme/move", "bytes_per_second", "fast"},
			{"/backups/schedule", "place", "relative/path", "keep_daily", "3"},
			{"/backups/schedule", "every_ms", "1s", "place", "/backups"},
			{"/backups/schedule", "keep_last", "0", "place", "/backups"},
		} {
			n.unchanged(c[0], func() {
				p := postWithFields(b, c[0], c[1:]...)
				wantFieldError(t, p, c[1])
				wantValuesKept(t, p, c[1:]...)
			})
		}
		// The form that shows the error can be corrected, also if the API has remembered its refusal.
		b.Get("/new-namespace").Submit("name", "acme", "limits.keys.hard", "5k").Submit("name", "new").Want(http.StatusOK, "Namespace created")
		if got := n.namespace("new").Limits["keys"].Hard; got != 5000 {
			t.Errorf("the limit is %d", got)
		}
	})
}

func TestDestructiveChangesNeedTheName(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		token := "/tokens/" + n.createNamespace("acme").Token.ID
		n.createNamespace("target")
		b := n.signIn("")
		for _, c := range []struct {
			path, name string
			fields     []string
		}{
			{"/limits", "acme", []string{"eviction", "allkeys-lru", "limits.keys.hard", "10"}}, // The usage is unknown.
			{"/restore", "acme", []string{"at", "1 minute ago"}},
			{"/restore", "target", []string{"at", "1 minute ago", "only", "user:*", "into", "target"}},
			{"/prompt", "acme", []string{"command", "flushall"}},
			{"/prompt", "acme", []string{"command", `FLUSH"DB" async`}},
			{"/prompt", "acme", []string{"command", `"\x46LUSHALL"`}},
			{token + "/rotate", "acme", nil},
			{token + "/revoke", "acme", nil},
			{"/suspend", "acme", nil},
			{"/delete", "acme", nil},
		} {
			var requests []string
			n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet && !r.URL.Query().Has("dry_run") {
					requests = append(requests, r.Method+" "+r.URL.Path)
				}
				n.api.ServeHTTP(w, r)
			})
			p := b.Get("/namespaces/acme" + c.path).Submit(c.fields...)
			for _, wrong := range []string{"", "ACME", "acme2", "acme", "target"} {
				if wrong != c.name {
					p = p.Submit("confirm", wrong).Want(http.StatusUnprocessableEntity, "Type "+c.name+" to confirm")
				}
			}
			if wantValuesKept(t, p, c.fields...); requests != nil {
				t.Errorf("%s without the name: %v", c.path, requests)
			}
			if p.Submit("confirm", c.name); len(requests) != 1 {
				t.Errorf("%s with the name: want one request, got %v", c.path, requests)
			}
		}
	})
}

func TestSubmittingTwiceHasOneEffect(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		token := "/namespaces/acme/tokens/" + n.createNamespace("acme").Token.ID
		n.createNamespace("gone")
		n.deleteNamespace("gone")
		b := n.signIn("")
		undelete := ""
		for e := range b.Get("/namespaces").Elements() {
			if webtest.Attr(e, "aria-label") == "Undelete gone" {
				undelete = webtest.Attr(e, "href")
			}
		}
		for _, c := range [][]string{
			{"/new-namespace", "name", "new"},
			{undelete},
			{"/namespaces/acme/tokens/new", "expires_at", "12h"},
			{token + "/rotate", "confirm", "acme"},
			{token + "/revoke", "confirm", "acme"},
			{"/namespaces/acme/limits", "limits.keys.hard", "10"},
			{"/namespaces/acme/edit", "labels", "a=b"},
			{"/namespaces/acme/suspend", "confirm", "acme"},
		} {
			form := b.Get(c[0])
			first := form.Submit(c[1:]...)
			n.advance(5 * time.Second)
			n.unchanged(c[0], func() {
				second := form.Submit(c[1:]...).Want(first.Status)
				if first.Status != http.StatusSeeOther && webtest.Text(first.ByID("secret")) != webtest.Text(second.ByID("secret")) {
					t.Errorf("%s shows another token the second time", c[0])
				}
			})
		}

		// Back, and the same form with other values.
		form := b.Get("/namespaces/acme/tokens/new")
		form.Submit("label", "one").Want(http.StatusOK)
		var warned *webtest.Page
		n.unchanged("a form that was used", func() { warned = form.Submit("label", "two") })
		warned.Want(warned.Status, "This form was already submitted").Submit().Want(http.StatusOK, "Token created")
	})
}

func TestRetryAfterUnknownOutcome(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		form := n.signIn("").Get("/namespaces/acme/tokens/new")
		n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost { // The token is created, but the response is lost.
				n.api.ServeHTTP(httptest.NewRecorder(), r)
				panic("test panic")
			}
			n.api.ServeHTTP(w, r)
		})
		failed := form.Submit("label", "web", "expires_at", "1d").Want(http.StatusInternalServerError)
		n.interceptAPI(nil)
		n.advance(time.Minute)
		n.unchanged("the retry", func() { failed.Submit().Want(http.StatusOK, "Copy the token now") })
	})
}

func TestPanicInTheAPI(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		n.interceptAPI(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/caller" {
				panic("test panic")
			}
			n.api.ServeHTTP(w, r)
		})
		const message = "The request has failed unexpectedly"
		b.Get("/namespaces/default").Want(http.StatusInternalServerError, message)
		b.Get("/").Want(http.StatusOK, message) // Its sections are loaded by other goroutines.
		if !strings.Contains(n.logged(), "test panic") {
			t.Error("the panic is not in the log")
		}
	})
}

func TestNamespaceIsGoneMeanwhile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		for _, c := range [][]string{
			{"/delete", "confirm", "acme"}, {"/suspend", "confirm", "acme"}, {"/limits", "limits.keys.hard", "10"},
			{"/edit", "labels", "a=b", "read_only", "true"}, {"/tokens/new", "label", "web", "role", "read-only"}, {"/prompt", "command", "SET k v"},
		} {
			n.createNamespace("acme")
			form := b.Get("/namespaces/acme" + c[0])
			n.deleteNamespace("acme")
			b.Get(form.Path).Want(http.StatusNotFound, "acme")
			missing := form.Submit(c[1:]...).Want(http.StatusNotFound)
			wantValuesKept(t, missing, c[1:]...)

			n.createNamespace("acme")
			n.unchanged(c[0], func() {
				const replaced = "another one has its name now"
				wantValuesKept(t, missing.Submit().Want(http.StatusConflict, replaced).Submit().Want(http.StatusConflict, replaced), c[1:]...)
			})
			n.deleteNamespace("acme")
		}
	})
}

func TestConcurrentChangeOfLimits(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		mine, theirs := n.signIn("").Get("/namespaces/acme/limits"), n.signIn("").Get("/namespaces/acme/limits")
		const odd = 10<<30 + 1 // A form must not round it.
		theirs.Submit("limits.keys.hard", "7", "limits.bytes.hard", "10737418241").Follow().Want(http.StatusOK, "The limits are saved")
		conflict := mine.Submit("limits.keys.hard", "9").Want(http.StatusConflict, "was changed after you opened this page")
		n.signIn("").Get("/namespaces/acme/limits").Submit().Want(http.StatusSeeOther)
		if limits := n.namespace("acme").Limits; limits["keys"].Hard != 7 || limits["bytes"].Hard != odd {
			t.Errorf("after the conflict, the limits are %v", limits)
		}
		conflict.Submit().Want(http.StatusSeeOther)
		if limits := n.namespace("acme").Limits; limits["keys"].Hard != 9 {
			t.Errorf("after the second submission, the limits are %v", limits)
		}
	})
}

func TestFormOutlivesItsSession(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		b := n.signIn("")
		form := b.Get("/new-namespace")
		n.advance(sessionLife)
		signedOut := form.Submit("name", "acme", "durability", "local").Want(http.StatusUnauthorized, "Sign in again in a new tab")
		b.Get("/sign-in").Submit("token", n.adminToken)
		signedOut.Submit().Want(http.StatusOK, "Namespace created")
		if got := n.namespace("acme").Durability; got != "local" {
			t.Errorf("the durability is %q", got)
		}
	})
}

func TestRestoreSaysWhyItNeedsTheTargetsName(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.createNamespace("acme")
		n.signIn(n.adminToken).Get("/namespaces/acme/restore").Submit("at", "1 minute ago", "only", "user:*", "into", "target", "confirm", "acme").
			Want(http.StatusUnprocessableEntity, "Type target to confirm", "will be overwritten")
	})
}
