package console

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/access/seal"
)

const (
	sessionLife = 12 * time.Hour
	noticeLife  = time.Minute

	sessionCookie = "session"
	noticeCookie  = "notice"
	attemptCookie = "attempt"

	// cookieTokenBytesMax is the longest token whose cookie stays below the 4,096 bytes that browsers store. It is enough for
	// any session of a person, but not for every token of an identity provider.
	cookieTokenBytesMax = 2048
)

// session is the content of the session cookie. The nodes store nothing, so any of them can serve the next request. The
// API checks the token on every request, so a session ends when its token does.
type session struct {
	ID      string
	Token   []byte
	Expires time.Time
	Tenant  tenantKey
}

// notice tells the user what a change has done. A cookie carries it to the page that follows the change.
type notice struct {
	Text    string
	Warning bool
}

// cookieKey returns the key that seals the console's cookies.
func (c *Console) cookieKey() (seal.Key, error) {
	secret := c.config.Secret()
	if secret == nil {
		return seal.Key{}, problem(http.StatusServiceUnavailable, "This metadata node has not joined a cluster yet.")
	}
	return seal.NewKey(secret, "atoll console cookies")
}

// cookieName returns a cookie's full name. A browser sends a host's cookies to all of its ports, so each cluster has names
// of its own.
func cookieName(key seal.Key, name string) string { return "atoll_" + key.ID + "_" + name }

// setCookie stores a value in the browser. A negative life deletes the cookie.
func setCookie[T session | notice | attempt](r *request, name string, value T, life time.Duration) error {
	key, err := r.console.cookieKey()
	if err != nil {
		return err
	}
	plain, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode the cookie: %w", err)
	}
	http.SetCookie(r.w, &http.Cookie{
		Name: cookieName(key, name), Value: key.Seal(name, plain),
		Path: path.Clean(r.console.url()), MaxAge: int(life.Seconds()), HttpOnly: true, SameSite: http.SameSiteLaxMode,
		// A deletion needn't be secure, and may answer a GET, which has no Origin.
		Secure: r.TLS != nil || life > 0 && r.proxiedFromHTTPS(),
	})
	return nil
}

// proxiedFromHTTPS reports whether the browser has sent a plain HTTP request by way of a proxy that terminates TLS. The
// Origin header decides if there is one, because a browser that bypasses the proxy would ignore a secure cookie. The
// headers need no trust: a false one affects only its sender's cookie.
func (r *request) proxiedFromHTTPS() bool {
	if scheme, _, ok := strings.Cut(r.Header.Get("Origin"), "://"); ok {
		return scheme == "https"
	}
	return r.console.external.Scheme == "https" || strings.HasPrefix(strings.ToLower(r.Header.Get("X-Forwarded-Proto")), "https") ||
		strings.Contains(strings.ReplaceAll(strings.ToLower(r.Header.Get("Forwarded")), `"`, ""), "proto=https")
}

// readCookie returns the value that setCookie has stored. ok is false if the cookie is missing or was changed.
func readCookie[T session | notice | attempt](r *request, name string) (value T, ok bool, err error) {
	key, err := r.console.cookieKey()
	if err != nil {
		return value, false, err
	}
	for _, cookie := range r.CookiesNamed(cookieName(key, name)) {
		if plain, ok := key.Open(name, cookie.Value); ok && json.Unmarshal(plain, &value) == nil {
			return value, true, nil
		}
	}
	return value, false, nil
}

// session returns the browser's session, or an error with the status 401 if it has none.
func (r *request) session() (session, error) {
	s, ok, err := readCookie[session](r, sessionCookie)
	if err != nil {
		return session{}, err
	}
	now := r.console.config.Now()
	if _, ended := r.console.signedOut.get(s.ID, now, false); !ok || ended || !now.Before(s.Expires) {
		return session{}, problem(http.StatusUnauthorized, "You are not signed in.")
	}
	return s, nil
}

func (r *request) beginSession(tenant tenantKey, token string) error {
	return setCookie(r, sessionCookie, session{rand.Text(), []byte(token), r.console.config.Now().Add(sessionLife), tenant}, sessionLife)
}

// takeNotice returns the notice that the previous page has left, if any, and deletes it.
func (r *request) takeNotice() *notice {
	n, ok, _ := readCookie[notice](r, noticeCookie)
	if !ok || setCookie(r, noticeCookie, notice{}, -time.Second) != nil {
		return nil
	}
	return &n
}
