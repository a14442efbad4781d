package console

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

const (
	// attemptLife is how long a person may take to sign in at the identity provider.
	attemptLife = 15 * time.Minute
	// nextBytesMax keeps the cookie of an attempt below the size that browsers store. A longer address is forgotten.
	nextBytesMax = 1024
)

// attempt is a sign-in that waits for the browser to return from the identity provider. It is kept in a cookie, so the
// browser may return to any metadata node.
type attempt struct {
	State, Verifier, RedirectURI string
	Next                         []byte // As in signInPage. JSON could escape a string to six times its length.
	Expires                      time.Time
}

// issuerLink begins a sign-in with an issuer. The default issuer has no name.
type issuerLink struct{ Name, URL string }

func (c *Console) issuerLinks(next string) []issuerLink {
	var links []issuerLink
	if c.config.SignIn {
		links = append(links, issuerLink{URL: c.providerURL("", next)})
	}
	for _, name := range c.config.Issuers {
		links = append(links, issuerLink{Name: name, URL: c.providerURL(name, next)})
	}
	return links
}

// providerURL returns the link that begins a sign-in with an issuer. It leads through the reverse proxy if there is one,
// because the cookie must be set on the host to which the browser will return.
func (c *Console) providerURL(issuer, next string) string {
	link := c.url("sign-in", "provider") + query(url.Values{}, "issuer", issuer, "next", next)
	if c.external.Host != "" {
		return c.external.Scheme + "://" + c.external.Host + link
	}
	return link
}

// beginProviderSignIn sends the browser to the identity provider. It answers a link and not a form, because the content
// security policy doesn't let a form redirect to another origin.
func beginProviderSignIn(r *request) {
	next, scheme := r.FormValue("next"), "http"
	if len(next) > nextBytesMax {
		next = ""
	}
	if r.TLS != nil || r.proxiedFromHTTPS() {
		scheme = "https"
	}
	in := adminapi.BeginSignIn{RedirectURI: scheme + "://" + r.Host + adminapi.SignInCallbackPath, State: rand.Text(), Issuer: r.FormValue("issuer")}
	begun, err := r.client("").BeginSignIn(r.Context(), in)
	if err == nil {
		err = setCookie(r, attemptCookie, attempt{in.State, begun.Verifier, begun.RedirectURI, []byte(next), r.console.config.Now().Add(attemptLife)}, attemptLife)
	}
	if err != nil {
		r.showSignInPage(statusOf(err), signInPage{Next: next, Err: err})
		return
	}
	r.redirect(begun.URL)
}

// finishProviderSignIn answers the browser that returns from the identity provider.
func finishProviderSignIn(r *request) {
	offersSignIn := r.console.config.SignIn || len(r.console.config.Issuers) > 0
	if port, ok := adminapi.ParseCommandLineState(r.FormValue("state")); ok && offersSignIn {
		passCodeToCommandLine(r, port)
		return
	}
	a, ok, err := readCookie[attempt](r, attemptCookie)
	if err == nil && (!ok || a.State != r.FormValue("state") || !r.console.config.Now().Before(a.Expires)) {
		// Otherwise another site could sign the user in under an account of its choice.
		err = problem(http.StatusUnauthorized, "This sign-in was not begun in this browser, or has taken too long. Sign in again.")
	}
	if err == nil {
		_ = setCookie(r, attemptCookie, attempt{}, -time.Second) // It can't fail where reading has succeeded.
		err = r.providerRefusal()
	}
	var session adminapi.Session
	if err == nil {
		code := adminapi.QueryOfCallback(r.URL).Get("code")
		session, err = r.client("").FinishSignIn(r.Context(), adminapi.FinishSignIn{Code: code, RedirectURI: a.RedirectURI, Verifier: a.Verifier})
	}
	if err == nil {
		err = r.beginSession(tenantOfPerson(session.Name), session.Token)
	}
	if err != nil {
		r.showSignInPage(statusOf(err), signInPage{Next: string(a.Next), Err: err})
		return
	}
	r.redirect(r.console.sameOriginURL(string(a.Next)))
}

// providerRefusal returns the error that the identity provider has sent in place of a code, if any.
func (r *request) providerRefusal() error {
	if _, err := adminapi.CodeOfCallback(r.URL.Query()); err != nil {
		return problem(http.StatusUnauthorized, "%v", err)
	}
	return nil
}

// passCodeToCommandLine hands the provider's answer to "atoll login", so that the provider needs to know only one redirect
// address. The code is useless without the verifier, which only that command has. The person must click or paste, because another
// user of their machine may have begun the sign-in, and may be listening on the port.
func passCodeToCommandLine(r *request, port uint16) {
	answer := adminapi.QueryOfCallback(r.URL)
	page := struct{ Code, Link string }{Code: answer.Get("code")}
	if port != 0 {
		page.Link = fmt.Sprintf("http://127.0.0.1:%d%s%s", port, adminapi.SignInCallbackPath, query(answer))
	} else if err := r.providerRefusal(); err != nil {
		r.showSignInPage(statusOf(err), signInPage{Err: err})
		return
	}
	r.Title = "Finish signing in"
	render(r, http.StatusOK, "sign_in_code", page)
}

// showAccount shows a person's roles and namespaces. It is the home page of those without a cluster role.
func showAccount(r *request) error {
	if r.Caller.Person == nil {
		r.redirect(r.console.url())
		return nil
	}
	r.Title = "Your access"
	render(r, http.StatusOK, "account", r.Caller.Person)
	return nil
}
