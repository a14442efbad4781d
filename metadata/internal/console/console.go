// Package console serves the web console of a metadata node: HTML pages for operators and tenants.
//
// The console is a client of the admin API that happens to run in the same process. Each page calls the API's handler
// with the token of the signed-in user, so roles, validation, limits and the audit log apply as they do to any other
// client, and the console has no rules of its own. It even asks the API which controls to show. See DESIGN.md.
package console

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"html/template"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/atolldb/atoll/rpc/adminapi"
)

//go:embed templates static
var files embed.FS

// securityPolicy allows only the console's own files, so that markup which escaped a template could run no script.
const securityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

// formBytesMax bounds the body of a request. Percent-encoding may triple the size of what becomes an API request.
const formBytesMax = 3 * adminapi.BodyBytesMax

// Config configures the console.
type Config struct {
	API http.Handler // The admin API. It also receives every request that is not for the console.
	// KnowsHost reports whether a Host header names this node.
	KnowsHost func(hostport string) bool
	// Secret returns a secret that all metadata nodes of the cluster share, or nil until this node has joined one.
	Secret func() []byte
	// URL is the address at which a reverse proxy publishes the console. It is empty if there is no proxy.
	URL string
	// SignIn offers to sign in with the API's default issuer, and Issuers with those that have these names.
	SignIn  bool
	Issuers []string
	Now     func() time.Time
	Log     *slog.Logger
}

// Console is the handler of a metadata node's HTTP listener.
type Console struct {
	config        Config
	external      *url.URL // Config.URL. Its host is empty if there is no proxy.
	base          string   // The prefix of all links: empty, or a path without a trailing slash.
	mux           *http.ServeMux
	origins       *http.CrossOriginProtection
	templates     func() map[string]*template.Template // By page name, parsed at the first visit.
	staticVersion string                               // A hash of the static files, which is part of their URLs.
	links         expiringMap[string]                  // Token secrets, by the code of an unused sign-in link.
	signedOut     expiringMap[bool]                    // The ids of sessions that were ended on this node.
	submissions   expiringMap[time.Time]               // When forms first arrived, by the hash of their Idempotency-Key.
}

// New returns a console in front of the admin API.
func New(config Config) (*Console, error) {
	external, err := url.Parse(config.URL)
	if err != nil {
		return nil, fmt.Errorf("console URL: %w", err)
	}
	c := &Console{config: config, external: external, mux: http.NewServeMux(), origins: http.NewCrossOriginProtection()}
	c.base = strings.TrimSuffix(path.Clean("/"+external.Path), "/")
	c.templates, c.staticVersion = sync.OnceValue(c.parseTemplates), hashStaticFiles()
	if external.Host != "" { // The proxy may replace the Host header, with which the Origin header is otherwise compared.
		if err := c.origins.AddTrustedOrigin(external.Scheme + "://" + strings.ToLower(external.Host)); err != nil {
			return nil, fmt.Errorf("console URL: %w", err)
		}
	}
	c.registerRoutes()
	if first := firstSegment(c.base); slices.Contains(reservedSegments(), first) {
		return nil, fmt.Errorf("console URL: its path can't begin with /%s, which is one of the node's own paths", first)
	}
	return c, nil
}

// ServeHTTP serves the console's pages, and passes all other requests on to the API.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r = c.stripBasePath(r)
	_, pattern := c.mux.Handler(r)
	known := pattern != "" && path.Clean(r.URL.Path) == r.URL.Path
	wantsPage := r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html") && !isAPIPath(r.URL.Path)
	if !known && !wantsPage {
		c.config.API.ServeHTTP(w, r)
		return
	}

	h := w.Header()
	h.Set("Content-Security-Policy", securityPolicy)
	h.Set("X-Frame-Options", "DENY")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	r.Body = http.MaxBytesReader(w, r.Body, formBytesMax)
	switch {
	case !c.config.KnowsHost(r.Host) && !c.isProxyHost(r.Host):
		http.Error(w, fmt.Sprintf("The host %q is not one of this node's names. Use its IP address or its --advertise-host, or set --console-url or --http-hosts.", r.Host),
			http.StatusMisdirectedRequest)
	case c.origins.Check(r) != nil:
		http.Error(w, "The request comes from a page of another origin. Behind a reverse proxy, set --console-url.", http.StatusForbidden)
	case !known:
		c.newRequest(w, r).showErrorPage(problem(http.StatusNotFound, "There is no page at this address."))
	default:
		c.mux.ServeHTTP(w, r)
	}
}

// isProxyHost reports whether a Host header names the reverse proxy. Proxies often leave out the port.
func (c *Console) isProxyHost(hostport string) bool {
	return c.external.Host != "" && strings.EqualFold((&url.URL{Host: hostport}).Hostname(), c.external.Hostname())
}

// stripBasePath returns a request whose path lacks the base path. Some proxies have removed it already, and others don't.
func (c *Console) stripBasePath(r *http.Request) *http.Request {
	if c.base == "" || !strings.HasPrefix(r.URL.Path+"/", c.base+"/") {
		return r
	}
	r = r.Clone(r.Context())
	r.URL.Path, r.URL.RawPath = "/"+strings.TrimPrefix(r.URL.Path[len(c.base):], "/"), ""
	return r
}

// url returns the path of a page, given its unescaped segments.
func (c *Console) url(segments ...string) string {
	escaped := make([]string, len(segments))
	for i, s := range segments {
		escaped[i] = url.PathEscape(s)
	}
	return (&url.URL{Path: c.base}).EscapedPath() + "/" + strings.Join(escaped, "/")
}

// serveStatic serves the stylesheet, the script and the icon. Browsers may keep them for good, unless the page that asks
// for them has come from a node with another version.
func (c *Console) serveStatic(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("v") == c.staticVersion {
		w.Header().Set("Cache-Control", "max-age=31536000, immutable")
	}
	http.ServeFileFS(w, r, files, r.URL.Path)
}

func hashStaticFiles() string {
	sum := sha256.New()
	names, _ := fs.Glob(files, "static/*") // Embedded files can't fail to be read.
	for _, name := range names {
		data, _ := files.ReadFile(name)
		sum.Write(data)
	}
	return hex.EncodeToString(sum.Sum(nil)[:6])
}
