package console

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"strings"
	"time"
)

const (
	sessionLife = 12 * time.Hour
	noticeLife  = time.Minute

	sessionCookie = "session"
	noticeCookie  = "notice"
)

// session is the content of the session cookie. The nodes store nothing, so any of them can serve the next request. The
// API checks the token on every request, so a session ends when its token does.
type session struct {
	ID      string
	Token   []byte
	Expires time.Time
}

// notice tells the user what a change has done. A cookie carries it to the page that follows the change.
type notice struct {
	Text    string
	Warning bool
}

// cookies encrypts and authenticates the console's cookies.
type cookies struct {
	aead cipher.AEAD
	// A browser sends a host's cookies to all of its ports, so each cluster has names of its own.
	namePrefix string
}

func (c *Console) cookieCodec() (cookies, error) {
	secret := c.config.Secret()
	if secret == nil {
		return cookies{}, problem(http.StatusServiceUnavailable, "This metadata node has not joined a cluster yet.")
	}
	const keyBytes, nameBytes = 32, 4
	key, err := hkdf.Key(sha256.New, secret, nil, "atoll console cookies", keyBytes+nameBytes)
	if err != nil {
		return cookies{}, fmt.Errorf("derive the cookie key: %w", err)
	}
	block, err := aes.NewCipher(key[:keyBytes])
	if err != nil {
		return cookies{}, fmt.Errorf("use the cookie key: %w", err)
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return cookies{aead, "atoll_" + hex.EncodeToString(key[keyBytes:]) + "_"}, err
}

// setCookie stores a value in the browser. A negative life deletes the cookie.
func setCookie[T session | notice](r *request, name string, value T, life time.Duration) error {
	c, err := r.console.cookieCodec()
	if err != nil {
		return err
	}
	plain, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("encode the cookie: %w", err)
	}
	http.SetCookie(r.w, &http.Cookie{
		Name: c.namePrefix + name, Value: base64.RawURLEncoding.EncodeToString(c.aead.Seal(nil, nil, plain, []byte(name))),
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
func readCookie[T session | notice](r *request, name string) (value T, ok bool, err error) {
	c, err := r.console.cookieCodec()
	if err != nil {
		return value, false, err
	}
	for _, cookie := range r.CookiesNamed(c.namePrefix + name) {
		sealed, _ := base64.RawURLEncoding.DecodeString(cookie.Value) // Open rejects what can't be decoded.
		if plain, err := c.aead.Open(nil, nil, sealed, []byte(name)); err == nil && json.Unmarshal(plain, &value) == nil {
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

func (r *request) beginSession(token string) error {
	return setCookie(r, sessionCookie, session{rand.Text(), []byte(token), r.console.config.Now().Add(sessionLife)}, sessionLife)
}

// takeNotice returns the notice that the previous page has left, if any, and deletes it.
func (r *request) takeNotice() *notice {
	n, ok, _ := readCookie[notice](r, noticeCookie)
	if !ok || setCookie(r, noticeCookie, notice{}, -time.Second) != nil {
		return nil
	}
	return &n
}
