package console

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// linkLife is how long an unused sign-in link stays valid.
const linkLife = 5 * time.Minute

type signInPage struct {
	Next string // The page to go to afterwards, without the base path.
	Code string // The code of a sign-in link that the user has yet to confirm.
	Err  error

	Providers []issuerLink
}

func (r *request) showSignInPage(status int, page signInPage) {
	r.frame = frame{Title: "Sign in"}
	page.Providers = r.console.issuerLinks(page.Next)
	render(r, status, "sign_in", page)
}

// showSignIn shows the sign-in form, or follows a sign-in link.
func showSignIn(r *request) {
	page := signInPage{Next: r.FormValue("next"), Code: r.FormValue("code")}
	if page.Code != "" && r.openedFromOutsideBrowser() {
		signIn(r)
		return
	}
	if _, hadSession, _ := readCookie[session](r, sessionCookie); hadSession && page.Code == "" && statusOf(r.authorize("get-caller")) == http.StatusUnauthorized {
		page.Err = problem(http.StatusUnauthorized, "Your session has ended, or its token has expired or was revoked. Sign in again.")
		if r.Header.Get(refreshHeader) == "" { // The script loads this page once more, and the message must still be there.
			_ = setCookie(r, sessionCookie, session{}, -time.Second) // It can't fail where reading has succeeded.
		}
	}
	r.showSignInPage(http.StatusOK, page)
}

// openedFromOutsideBrowser reports whether a link was opened from outside the browser. Any other sign-in link needs a click, because another
// site could sign the user in with a token of its choice, and a preview of the link would use it up. Browsers don't say where
// a request comes from over plain HTTP, except to loopback addresses.
func (r *request) openedFromOutsideBrowser() bool {
	return r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Site") == "none" && r.Header.Get("Sec-Purpose") == ""
}

// signIn begins a session with a token, or with the code of a sign-in link.
func signIn(r *request) {
	page := signInPage{Next: r.FormValue("next")}
	token, now := strings.TrimSpace(r.PostFormValue("token")), r.console.config.Now()
	if code := r.FormValue("code"); code != "" {
		var ok bool
		if token, ok = r.console.links.get(code, now, true); !ok {
			page.Err = problem(http.StatusUnauthorized, "This link was used already, has expired, or comes from another metadata node. Run atoll console again.")
		}
	} else if token == "" || len(token) > adminapi.SecretBytesMax {
		page.Err = problem(http.StatusUnauthorized, "Enter a token of at most %d bytes.", adminapi.SecretBytesMax)
	}
	var tenant tenantKey
	if page.Err == nil {
		tenant, page.Err = r.checkToken(token)
	}
	if page.Err == nil {
		page.Err = r.beginSession(tenant, token)
	}
	if page.Err != nil {
		r.showSignInPage(statusOf(page.Err), page)
		return
	}
	r.redirect(r.console.sameOriginURL(page.Next))
}

// returnPath returns the page to which the user returns after signing in, or nothing for the home page.
func (r *request) returnPath() string {
	if r.URL.Path == "/" {
		return ""
	}
	return r.URL.RequestURI()
}

// sameOriginURL returns the URL of the console's page with this path and query. It ignores a scheme and a host, so that a link
// to the sign-in page can't send the user to another site.
func (c *Console) sameOriginURL(pathAndQuery string) string {
	u, err := url.Parse(pathAndQuery)
	if err != nil {
		return c.url()
	}
	return c.url(strings.Split(path.Clean("/" + u.Path)[1:], "/")...) + query(u.Query())
}

// signOut ends the session. This node also refuses copies of its cookie from now on. A person's session ends on all nodes.
func signOut(r *request) {
	var ended adminapi.EndedSignIn
	var endErr error
	if s, err := r.session(); err == nil {
		r.console.signedOut.put(s.Tenant, string(s.Token), s.ID, true, r.console.config.Now(), s.Expires)
		if token := string(s.Token); strings.HasPrefix(token, adminapi.SessionPrefix) {
			ended, endErr = r.client("").EndSignIn(r.Context(), adminapi.EndSignIn{Token: token})
		}
	}
	if err := setCookie(r, sessionCookie, session{}, -time.Second); err != nil {
		r.showErrorPage(err)
		return
	}
	if endErr != nil {
		status := statusOf(endErr)
		r.showSignInPage(status, signInPage{Err: problem(status, "This browser is signed out, but copies of the session stay valid until it expires: %v", endErr)})
		return
	}
	if ended.Revocation != nil && len(ended.Revocation.LaggingNodes) > 0 {
		const warning = "You are signed out, but some data nodes accept the session's temporary tokens until they receive the change."
		r.showSignInPage(http.StatusOK, signInPage{Err: problem(http.StatusOK, warning)})
		return
	}
	r.redirect(r.console.url("sign-in"))
}

// createLink answers "atoll console" with a one-time link that signs in with the request's bearer token.
func createLink(r *request) {
	token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	reply := json.NewEncoder(r.w) // Writing fails only if the client is gone.
	tenant, err := r.checkToken(token)
	if err == nil && len(token) > cookieTokenBytesMax {
		err = problem(http.StatusBadRequest, "the token is longer than the %d bytes that fit into a cookie: use atoll login, or sign in on the console's page", cookieTokenBytesMax)
	}
	if err != nil {
		p, ok := errors.AsType[*adminapi.Problem](err)
		if !ok {
			p = problem(http.StatusInternalServerError, "%v", err)
		}
		r.w.Header().Set("Content-Type", "application/problem+json")
		r.w.WriteHeader(p.Status)
		_ = reply.Encode(p)
		return
	}
	code, now := rand.Text(), r.console.config.Now()
	link := adminapi.ConsoleLink{URL: "/sign-in?code=" + code, ExpiresAt: now.Add(linkLife).UTC()}
	if external := r.console.external; external.Host != "" {
		link.URL = external.Scheme + "://" + external.Host + r.console.url("sign-in") + "?code=" + code
	}
	r.console.links.put(tenant, token, code, token, now, link.ExpiresAt)
	r.w.Header().Set("Content-Type", "application/json")
	_ = reply.Encode(link)
}
