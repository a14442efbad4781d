package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strconv"
	"time"

	"github.com/atolldb/atoll/internal/access/namepin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// sectionWait bounds the API calls for one section of a page, so that a data node that hangs doesn't hide the rest.
const sectionWait = 5 * time.Second

// request is one request of a browser.
type request struct {
	*http.Request
	frame
	console *Console
	w       http.ResponseWriter
	api     *adminapi.Client // Calls the API with the user's token. It is set by authorize.
}

// frame holds what the layout shows around the content of every page.
type frame struct {
	Title         string
	Tab           string              // The navigation item to highlight.
	Caller        *adminapi.Caller    // Nil if the user is not known.
	Name          string              // The name of the namespace that the page is about, if any.
	Namespace     *adminapi.Namespace // That namespace, or nil if it could not be read.
	Notice        *notice             // The outcome of the change that led to this page.
	Live          bool                // The script reloads the elements with the attribute data-live.
	RefreshSlowly bool                // The script reloads the page only once a minute, because it is costly.
}

// May reports whether the API allows the user an operation, on the page's namespace if it has one.
func (f frame) May(operation string) bool {
	return f.Caller != nil && slices.Contains(f.Caller.Operations, operation)
}

func (c *Console) newRequest(w http.ResponseWriter, r *http.Request) *request {
	r = r.WithContext(namepin.NewContext(r.Context()))
	return &request{Request: r, console: c, w: w, frame: frame{Name: r.PathValue("name")}}
}

// authorize asks the API who the user is, and reads the page's namespace. It fails if the user may not call the
// operation. That only saves showing a useless page, because the API checks each call again.
func (r *request) authorize(operation string) error {
	s, err := r.session()
	if err != nil {
		return err
	}
	r.api = r.client(string(s.Token))
	caller, err := identify(r.Context(), r.api, r.Name)
	if err != nil {
		return err
	}
	r.Caller = &caller
	if !r.May(operation) && caller.Person != nil {
		return problem(http.StatusForbidden, "None of your roles allows this.")
	} else if !r.May(operation) {
		return problem(http.StatusForbidden, "Your token, which has the role %s, is not allowed to do this.", caller.Token.Role)
	}
	if r.Name == "" {
		return nil
	}
	n, err := r.api.Namespace(r.Context(), r.Name)
	if err == nil {
		r.Namespace = &n
	}
	return err
}

// client returns a client that calls the API on behalf of the browser.
func (r *request) client(token string) *adminapi.Client {
	return adminapi.NewClientWithTransport(r.transport(), token)
}

func (r *request) transport() handlerTransport {
	return handlerTransport{r.console.config.API, r.console.config.Log, r.RemoteAddr}
}

// handlerTransport is an http.RoundTripper that calls a handler in this process.
type handlerTransport struct {
	handler    http.Handler
	log        *slog.Logger
	remoteAddr string // The browser's address, for the audit log and the delay after wrong tokens.
}

// RoundTrip implements http.RoundTripper.
func (t handlerTransport) RoundTrip(r *http.Request) (_ *http.Response, err error) {
	defer func() { // Pages call the API from goroutines of their own, where net/http can't keep a panic from ending the process.
		if p := recover(); p != nil {
			t.log.Error("an API call of the console panicked", "path", r.URL.Path, "panic", p, "stack", string(debug.Stack()))
			err = problem(http.StatusInternalServerError, "The request has failed unexpectedly. See this node's log.")
		}
	}()
	r = r.Clone(r.Context())
	r.RemoteAddr = t.remoteAddr
	if r.Body == nil {
		r.Body = http.NoBody
	}
	w := &bufferedResponse{header: http.Header{}, status: http.StatusOK}
	t.handler.ServeHTTP(w, r)
	return &http.Response{StatusCode: w.status, Header: w.header, Body: io.NopCloser(&w.Buffer), Request: r}, nil
}

// bufferedResponse is an http.ResponseWriter that keeps the response in memory.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
	status int
}

func (b *bufferedResponse) Header() http.Header    { return b.header }
func (b *bufferedResponse) WriteHeader(status int) { b.status = status }

// section is the data of one part of a page, or the error that is shown in its place.
type section[T any] struct {
	Value T
	Err   error
}

// loadSection calls the API for one section of a page.
func loadSection[T any](r *request, load func(context.Context) (T, error)) section[T] {
	ctx, cancel := context.WithTimeout(r.Context(), sectionWait)
	defer cancel()
	value, err := load(ctx)
	if err != nil && ctx.Err() != nil {
		err = problem(http.StatusServiceUnavailable, "The node that has this information did not answer within %v.", sectionWait)
	}
	return section[T]{value, err}
}

// numberParam returns a parameter of the query or the form, or 0 if it is empty.
func (r *request) numberParam(name string, bits int) (uint64, error) {
	text := r.FormValue(name)
	n, err := strconv.ParseUint(text, 10, bits)
	if err != nil && text != "" {
		return 0, problem(http.StatusBadRequest, "The parameter %s must be a whole number below 2^%d.", name, bits)
	}
	return n, nil
}

// currentURL returns the URL of the present page, with some query parameters replaced. They are given as names and values in
// turn, and an empty value removes a parameter.
func (r *request) currentURL(params ...string) string {
	return r.console.url() + r.URL.EscapedPath()[1:] + query(r.URL.Query(), params...)
}

// query returns a URL's query, including the question mark, after changing q as request.currentURL does.
func query(q url.Values, params ...string) string {
	for pair := range slices.Chunk(params, 2) {
		if q.Del(pair[0]); pair[1] != "" {
			q.Set(pair[0], pair[1])
		}
	}
	if len(q) == 0 {
		return ""
	}
	return "?" + q.Encode()
}

// namespaceURL returns the URL of a page of the present namespace.
func (r *request) namespaceURL(segments ...string) string {
	return r.console.url(append([]string{"namespaces", r.Name}, segments...)...)
}

func (r *request) redirect(to string) { http.Redirect(r.w, r.Request, to, http.StatusSeeOther) }

// showErrorPage shows an error in place of the page's content. Without a valid session, it leads to the sign-in page.
func (r *request) showErrorPage(err error) {
	if cause := regionalCause(err); cause != "" && r.api != nil && r.Method == http.MethodGet {
		err = r.showStandby(cause)
		if err == nil {
			return
		}
	}
	status := statusOf(err)
	if status == http.StatusUnauthorized && r.Method != http.MethodPost {
		r.redirect(r.console.url("sign-in") + query(url.Values{}, "next", r.returnPath()))
		return
	}
	// A failure on the server's side is usually brief, so the script keeps trying.
	r.Title, r.Live = http.StatusText(status), status >= http.StatusInternalServerError && r.Method == http.MethodGet
	render(r, status, "error", err)
}

// problem returns an error of the console itself, in the form of the API's errors.
func problem(status int, format string, args ...any) *adminapi.Problem {
	return &adminapi.Problem{Status: status, Detail: fmt.Sprintf(format, args...)}
}

// statusOf returns the HTTP status of a page that shows err, which may be nil.
func statusOf(err error) int {
	if p, ok := errors.AsType[*adminapi.Problem](err); ok {
		return p.Status
	}
	if err != nil {
		return http.StatusBadRequest // The client has refused to send the request.
	}
	return http.StatusOK
}
