// Package webtest is a client for tests of HTML pages that need no browser. It keeps cookies and submits forms, but runs
// no scripts and follows no redirects.
package webtest

import (
	"io"
	"iter"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"testing"

	"golang.org/x/net/html"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Client visits one server.
type Client struct {
	Jar  http.CookieJar
	Seen []*Page // Every response so far.

	t         testing.TB
	base      string
	transport http.RoundTripper
}

// NewClient returns a client without cookies. base is the server's scheme and host.
func NewClient(t testing.TB, base string) *Client { return NewClientOn(t, machine.Machine{}, base) }

// NewClientOn is NewClient on a machine, which may be simulated.
func NewClientOn(t testing.TB, m machine.Machine, base string) *Client {
	jar, _ := cookiejar.New(nil) // It can't fail without options.
	transport := &http.Transport{DialContext: m.Dial}
	t.Cleanup(transport.CloseIdleConnections)
	return &Client{Jar: jar, t: t, base: base, transport: transport}
}

// WithBaseURL returns a client of another server that shares this client's cookies.
func (c *Client) WithBaseURL(base string) *Client {
	return &Client{Jar: c.Jar, t: c.t, base: base, transport: c.transport}
}

// Get requests a page. Headers are given as names and values in turn, and may include Host.
func (c *Client) Get(path string, headers ...string) *Page {
	c.t.Helper()
	return c.Do(http.MethodGet, path, "", append([]string{"Accept", "text/html"}, headers...)...)
}

// Post sends a form.
func (c *Client) Post(path string, form url.Values, headers ...string) *Page {
	c.t.Helper()
	return c.Do(http.MethodPost, path, form.Encode(), append([]string{"Content-Type", "application/x-www-form-urlencoded"}, headers...)...)
}

// Do sends any request.
func (c *Client) Do(method, path, body string, headers ...string) *Page {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	r.Host = r.Header.Get("Host")
	client := http.Client{Transport: c.transport, Jar: c.Jar, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := client.Do(r)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	p := &Page{Path: path, Status: response.StatusCode, Header: response.Header, Body: string(content), client: c, method: method}
	if p.root, err = html.Parse(strings.NewReader(p.Body)); err != nil {
		c.t.Fatal(err)
	}
	c.Seen = append(c.Seen, p)
	return p
}

// Page is a response.
type Page struct {
	Path   string // As it was requested, with the query.
	Status int
	Header http.Header
	Body   string

	client *Client
	method string
	root   *html.Node
}

// Want ends the test unless the page has this status, and its text contains all of the given parts.
func (p *Page) Want(status int, parts ...string) *Page {
	p.client.t.Helper()
	text := Text(p.root)
	if p.Status != status || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
		p.client.t.Fatalf("%s %.200s: want status %d with %q, got %d: %.2000s", p.method, p.Path, status, parts, p.Status, text)
	}
	return p
}

// WantRedirect ends the test unless the response leads to this location.
func (p *Page) WantRedirect(location string) *Page {
	p.client.t.Helper()
	if got := p.Want(http.StatusSeeOther).Header.Get("Location"); got != location {
		p.client.t.Fatalf("%s %s leads to %s, want %s", p.method, p.Path, got, location)
	}
	return p
}

// Follow requests the page to which a redirect leads.
func (p *Page) Follow() *Page {
	p.client.t.Helper()
	return p.client.Get(p.Want(http.StatusSeeOther).Header.Get("Location"))
}

// Elements yields the page's elements in document order.
func (p *Page) Elements() iter.Seq[*html.Node] {
	return func(yield func(*html.Node) bool) {
		for n := range p.root.Descendants() {
			if n.Type == html.ElementNode && !yield(n) {
				return
			}
		}
	}
}

// ByID returns an element, and ends the test if there is none.
func (p *Page) ByID(id string) *html.Node {
	p.client.t.Helper()
	for n := range p.Elements() {
		if Attr(n, "id") == id {
			return n
		}
	}
	p.client.t.Fatalf("%s has no element %q: %.2000s", p.Path, id, Text(p.root))
	return nil
}

// Form returns the action of the page's last form, and the values that a browser would send. changes replace some of
// them, and are given as names and values in turn. The test ends if the form lacks one of those fields.
func (p *Page) Form(changes ...string) (action string, values url.Values) {
	p.client.t.Helper()
	values = url.Values{}
	for n := range p.Elements() {
		switch name := Attr(n, "name"); n.Data {
		case "form":
			action, values = Attr(n, "action"), url.Values{}
		case "input":
			values.Set(name, Attr(n, "value"))
		case "textarea":
			values.Set(name, "")
			if n.FirstChild != nil {
				values.Set(name, n.FirstChild.Data)
			}
		case "option":
			selected := slices.ContainsFunc(n.Attr, func(a html.Attribute) bool { return a.Key == "selected" })
			if menu := Attr(n.Parent, "name"); menu != "" && (selected || !values.Has(menu)) {
				values.Set(menu, Attr(n, "value"))
			}
		}
	}
	for pair := range slices.Chunk(changes, 2) {
		if !values.Has(pair[0]) {
			p.client.t.Fatalf("the form of %s has no field %q: %.2000s", p.Path, pair[0], Text(p.root))
		}
		values.Set(pair[0], pair[1])
	}
	return action, values
}

// Submit posts the page's last form, with the changes that Form takes.
func (p *Page) Submit(changes ...string) *Page {
	p.client.t.Helper()
	return p.client.Post(p.Form(changes...))
}

// Attr returns an attribute of an element, or an empty string.
func Attr(n *html.Node, name string) string {
	for _, a := range n.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}

// Text returns the text in a node, with single spaces between words and between elements.
func Text(n *html.Node) string {
	var words []string
	for d := range n.Descendants() {
		if d.Type == html.TextNode {
			words = append(words, strings.Fields(d.Data)...)
		}
	}
	return strings.Join(words, " ")
}
