// Package namepin keeps a sequence of admin API requests on the same namespaces.
//
// The API addresses a namespace by name, and between two requests of one command another namespace may take that name.
// So a response carries the namespace's id in a header. The client remembers it in the command's context, and sends it
// with each later request for that name. The API refuses the request if the name has another id by then.
package namepin

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
)

// Header holds a namespace's id, in requests and responses.
const Header = "Atoll-Namespace-Id"

type contextKey struct{}

type pins struct {
	mu  sync.Mutex
	ids map[string]uint64
}

// NewContext returns a context whose requests are pinned. With other contexts, this package's functions do nothing.
func NewContext(ctx context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, &pins{ids: map[string]uint64{}})
}

// Set pins a name to an id that the caller has from the body of a response, such as a list. The id 0 removes the pin.
func Set(ctx context.Context, name string, id uint64) {
	if p, ok := ctx.Value(contextKey{}).(*pins); ok {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.ids[name] = id
	}
}

// AddHeader adds the pinned id, if there is one, to a request.
func AddHeader(r *http.Request) {
	p, ok := r.Context().Value(contextKey{}).(*pins)
	if !ok {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if id := p.ids[nameIn(r.URL)]; id != 0 {
		r.Header.Set(Header, strconv.FormatUint(id, 10))
	}
}

// Learn pins the name in a request to the id in its response, unless the request was pinned already.
func Learn(r *http.Request, response *http.Response) {
	id, err := strconv.ParseUint(response.Header.Get(Header), 10, 64)
	if err == nil && r.Header.Get(Header) == "" {
		Set(r.Context(), nameIn(r.URL), id)
	}
}

// nameIn returns the name of the namespace that a request is about, or "".
func nameIn(u *url.URL) string {
	if _, rest, ok := strings.Cut(u.Path, "/v1/namespaces/"); ok {
		name, _, _ := strings.Cut(rest, "/")
		return name
	}
	return u.Query().Get("namespace")
}
