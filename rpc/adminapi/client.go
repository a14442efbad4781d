package adminapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/internal/access/secrettext"
)

// replyBytesMax limits the size of a response that the client reads.
const replyBytesMax = 16 << 20

// pageLen is the number of records that the client requests per page. Such a page fits into replyBytesMax even if every
// namespace has the maximum number of labels, and JSON escaping doubles every byte.
const pageLen = 400

// Client calls the admin API through any one metadata node of the cluster. It is safe for concurrent use. An error
// response of the server is returned as a *Problem.
type Client struct {
	base  string
	token string
	http  *http.Client
}

// ClientOption configures a Client.
type ClientOption func(*http.Transport)

// WithTLS sets the TLS configuration for an https address, such as the certificates to trust.
func WithTLS(c *tls.Config) ClientOption {
	return func(t *http.Transport) { t.TLSClientConfig = c }
}

// ShownAddr returns an address (host:port or a URL) for display. It masks the parts that may be secret: the user, the
// password and the query.
func ShownAddr(addr string) string { return secrettext.MaskAddress(addr) }

// NewClient returns a client for a metadata node's HTTP address (host:port or a URL). Only the health checks work with
// an empty token. User information and a query in the URL are ignored.
func NewClient(addr, token string, options ...ClientOption) (*Client, error) {
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Host == "" {
		return nil, fmt.Errorf("admin address %q must be host:port or a URL", ShownAddr(addr))
	}
	if secrettext.HasStrayAt(addr) { // Otherwise part of the password would be resolved as a host name and appear in errors.
		return nil, fmt.Errorf("admin address %q: a '/' in a password must be written as %%2F, '?' as %%3F and '#' as %%23", ShownAddr(addr))
	}
	u.User, u.RawQuery, u.Fragment = nil, "", "" // Request errors quote the URL.
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return nil, errors.New("the admin token has control characters")
	}
	transport := &http.Transport{MaxIdleConnsPerHost: 64, IdleConnTimeout: 30 * time.Second}
	for _, o := range options {
		o(transport)
	}
	return &Client{base: strings.TrimSuffix(u.String(), "/"), token: token, http: &http.Client{
		Transport: transport,
		// The API never redirects. Following a redirect would send the request and the token to another path.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Option changes one request.
type Option func(*http.Request)

// WithIdempotencyKey makes requests that carry the same key take effect only once.
func WithIdempotencyKey(key string) Option {
	return func(r *http.Request) { r.Header.Set(IdempotencyKey, key) }
}

// WithIfMatch makes a change fail with CodeMismatch unless the record's modified_revision equals revision.
func WithIfMatch(revision uint64) Option {
	return func(r *http.Request) { r.Header.Set(IfMatch, ETag(revision)) }
}

// ETag returns the ETag of a record.
func ETag(revision uint64) string { return `"` + strconv.FormatUint(revision, 10) + `"` }

// DryRun makes the server validate a change of a namespace and respond as usual, without applying the change.
func DryRun() Option {
	return func(r *http.Request) {
		q := r.URL.Query()
		q.Set("dry_run", "true")
		r.URL.RawQuery = q.Encode()
	}
}

// WaitApplied delays the response until every live data node has applied the change, or for at most d (60 seconds or
// less). The response lists the nodes that have not applied it.
func WaitApplied(d time.Duration) Option {
	return func(r *http.Request) {
		q := r.URL.Query()
		q.Set("wait", "applied")
		q.Set("wait_ms", strconv.FormatInt(d.Milliseconds(), 10))
		r.URL.RawQuery = q.Encode()
	}
}

// call sends one request, with in as its body if not nil, and returns the decoded answer.
func call[T any](ctx context.Context, c *Client, method string, to target, in any, opts ...Option) (T, error) {
	var out T
	if to.err != nil {
		return out, to.err
	}
	data, err := c.do(ctx, method, to.path, in, opts)
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal(data, &out); err != nil {
		return out, fmt.Errorf("decode the admin API's answer: %w", err)
	}
	return out, nil
}

// do sends one request and returns the body of a successful answer.
func (c *Client) do(ctx context.Context, method, path string, in any, opts []Option) ([]byte, error) {
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return nil, fmt.Errorf("encode request: %w", err)
		}
		body = bytes.NewReader(data)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, body)
	if err != nil {
		return nil, fmt.Errorf("build request: %w", err)
	}
	if in != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	req.Header.Set("Accept", "application/json")
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	namepin.AddHeader(req)
	for _, o := range opts {
		o(req)
	}
	var sends atomic.Int32 // If a connection breaks, net/http repeats a request that has an idempotency key.
	req = req.WithContext(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sends.Add(1) }}))
	resp, err := c.http.Do(req)
	if err != nil && sends.Load() > 0 {
		err = doubt(req, err)
	}
	if err != nil {
		return nil, fmt.Errorf("call the admin API: %w", err)
	}
	defer resp.Body.Close()
	namepin.Learn(req, resp)
	data, err := io.ReadAll(io.LimitReader(resp.Body, replyBytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("read the admin API's answer: %w", doubt(req, err))
	}
	if len(data) > replyBytesMax {
		return nil, fmt.Errorf("the admin API's answer is longer than %d bytes", replyBytesMax)
	}
	if resp.StatusCode/100 == 2 {
		return data, nil
	}
	if sends.Load() > 1 { // The refusal says nothing about the earlier attempt.
		return nil, doubt(req, problemOf(resp, data))
	}
	return nil, problemOf(resp, data)
}

// openStream sends a GET request whose response is streamed. accept is the Accept header, or empty for none. The caller must
// close the body of the response.
func (c *Client) openStream(ctx context.Context, path, accept string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+path, nil)
	if err != nil {
		return nil, fmt.Errorf("build request: %w", err)
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("call the admin API: %w", err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, replyBytesMax))
	if err != nil {
		return nil, fmt.Errorf("read the admin API's answer: %w", err)
	}
	return nil, problemOf(resp, data)
}

// doubt wraps a request's error with ErrMaybe, unless the request was a read or a dry run. The server may have applied
// the request.
func doubt(req *http.Request, err error) error {
	if req.Method == http.MethodGet || req.URL.Query().Has("dry_run") {
		return err
	}
	return fmt.Errorf("%w: %w", ErrMaybe, err)
}

func problemOf(resp *http.Response, data []byte) error {
	p := &Problem{}
	if json.Unmarshal(data, p) != nil || p.Status == 0 {
		p = &Problem{Title: http.StatusText(resp.StatusCode)}
	}
	p.Status = resp.StatusCode
	return p
}

// target is the path of a request. If err is set, the path is invalid and the request must not be sent.
type target struct {
	path string
	err  error
}

func at(path string) target { return target{path: path} }

// withSuffix appends a constant suffix to the path, without escaping it.
func (t target) withSuffix(path string) target { return target{t.path + path, t.err} }

// withPathSegment appends a caller-supplied value as a path segment. It rejects "", "." and "..", because servers and proxies remove
// such segments, and the request would then address another resource.
func (t target) withPathSegment(field, value string) target {
	if value == "" || value == "." || value == ".." {
		return target{t.path, errors.Join(t.err, fmt.Errorf("%s %q is not valid, because it can't be used in an HTTP path", field, value))}
	}
	return t.withSuffix("/" + url.PathEscape(value))
}

// pages fetches all pages of a list. Each page returns the cursor after which the next page begins.
func pages[T any](to target, fetch func(target) ([]T, string, error)) ([]T, error) {
	all := []T{}
	q := url.Values{"limit": {strconv.Itoa(pageLen)}}
	for {
		page, next, err := fetch(to.withSuffix("?" + q.Encode()))
		if err != nil {
			return nil, err
		}
		all = append(all, page...)
		if next == "" {
			return all, nil
		}
		q.Set("after", next)
	}
}

func namespace(name string) target { return at("/v1/namespaces").withPathSegment("namespace", name) }

func node(id string) target { return at("/v1/nodes").withPathSegment("node id", id) }

// Nodes returns the registered data nodes.
func (c *Client) Nodes(ctx context.Context) (NodeList, error) {
	var last NodeList
	all, err := pages(at("/v1/nodes"), func(to target) ([]Node, string, error) {
		var err error
		last, err = call[NodeList](ctx, c, http.MethodGet, to, nil)
		return last.Nodes, last.Next, err
	})
	return NodeList{Revision: last.Revision, Nodes: all}, err
}

// Node returns one data node.
func (c *Client) Node(ctx context.Context, id string) (Node, error) {
	return call[Node](ctx, c, http.MethodGet, node(id), nil)
}

// UpdateNode changes a data node's settings: whether it may become primary, and whether it is draining.
func (c *Client) UpdateNode(ctx context.Context, id string, in UpdateNode, opts ...Option) (UpdatedNode, error) {
	return call[UpdatedNode](ctx, c, http.MethodPatch, node(id), in, opts...)
}

// RemoveNode removes a data node's registration.
func (c *Client) RemoveNode(ctx context.Context, id string, opts ...Option) (Change, error) {
	return call[Change](ctx, c, http.MethodDelete, node(id), nil, opts...)
}

// Cluster returns the metadata service's state.
func (c *Client) Cluster(ctx context.Context) (Cluster, error) {
	return call[Cluster](ctx, c, http.MethodGet, at("/v1/cluster"), nil)
}

// UpdateCluster changes the cluster's settings.
func (c *Client) UpdateCluster(ctx context.Context, in UpdateCluster, opts ...Option) (UpdatedCluster, error) {
	return call[UpdatedCluster](ctx, c, http.MethodPatch, at("/v1/cluster"), in, opts...)
}

// Ready returns nil when the metadata node has a leader and an initialised state.
func (c *Client) Ready(ctx context.Context) error {
	_, err := call[Health](ctx, c, http.MethodGet, at("/readyz"), nil)
	return err
}

// Alive returns nil when the metadata node's process answers and its Raft has not stopped.
func (c *Client) Alive(ctx context.Context) error {
	_, err := call[Health](ctx, c, http.MethodGet, at("/healthz"), nil)
	return err
}

// RemoveMetadataNode takes a stopped metadata node out of the cluster.
func (c *Client) RemoveMetadataNode(ctx context.Context, id string) (Change, error) {
	return call[Change](ctx, c, http.MethodDelete, at("/v1/metadata-nodes").withPathSegment("node id", id), nil)
}

// TransferLeadership makes another metadata node the Raft leader.
func (c *Client) TransferLeadership(ctx context.Context, in Transfer) (Change, error) {
	return call[Change](ctx, c, http.MethodPost, at("/v1/metadata-nodes/transfer"), in)
}
