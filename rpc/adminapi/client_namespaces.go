package adminapi

import (
	"context"
	"net/http"
	"strconv"

	"github.com/atolldb/atoll/internal/access/namepin"
)

func deleted(id uint64) target {
	return at("/v1/deleted-namespaces").withPathSegment("id", strconv.FormatUint(id, 10))
}

// CreateNamespace makes a namespace.
func (c *Client) CreateNamespace(ctx context.Context, in CreateNamespace, opts ...Option) (CreatedNamespace, error) {
	out, err := call[CreatedNamespace](ctx, c, http.MethodPost, at("/v1/namespaces"), in, opts...)
	if err == nil && !out.DryRun {
		namepin.Set(ctx, in.Name, out.Namespace.ID)
	}
	return out, err
}

// WithLabel filters a list of namespaces by a label, given as key=value. It may be repeated.
func WithLabel(label string) Option { return withQuery("label", label) }

// WithState filters a list of namespaces by state (StateActive, StateSuspended or StateInGrace).
func WithState(state string) Option { return withQuery("state", state) }

// WithUsage includes each namespace's resource usage in a list.
func WithUsage() Option { return withQuery("usage", "true") }

func withQuery(name, value string) Option {
	return func(r *http.Request) {
		q := r.URL.Query()
		q.Add(name, value)
		r.URL.RawQuery = q.Encode()
	}
}

// Namespaces returns the namespaces, page by page, in the order of their names.
func (c *Client) Namespaces(ctx context.Context, opts ...Option) ([]Namespace, error) {
	return pages(at("/v1/namespaces"), func(to target) ([]Namespace, string, error) {
		page, err := call[NamespaceList](ctx, c, http.MethodGet, to, nil, opts...)
		return page.Namespaces, page.Next, err
	})
}

// Namespace returns one namespace, with its usage.
func (c *Client) Namespace(ctx context.Context, name string) (Namespace, error) {
	return call[Namespace](ctx, c, http.MethodGet, namespace(name), nil)
}

// UpdateNamespace changes a namespace's settings.
func (c *Client) UpdateNamespace(ctx context.Context, name string, in UpdateNamespace, opts ...Option) (UpdatedNamespace, error) {
	return call[UpdatedNamespace](ctx, c, http.MethodPatch, namespace(name), in, opts...)
}

// AtOnce makes a deletion skip the grace period, so the data can't be recovered.
func AtOnce() Option { return withQuery("now", "true") }

// DeleteNamespace deletes a namespace and its tokens. The data is deleted when the grace period ends.
func (c *Client) DeleteNamespace(ctx context.Context, name string, opts ...Option) (DeletedNamespaceReply, error) {
	return call[DeletedNamespaceReply](ctx, c, http.MethodDelete, namespace(name), nil, opts...)
}

// DeletedNamespaces returns, ordered by ID, the deleted namespaces that are in their grace period or that some node has
// not purged yet.
func (c *Client) DeletedNamespaces(ctx context.Context) ([]DeletedNamespace, error) {
	return pages(at("/v1/deleted-namespaces"), func(to target) ([]DeletedNamespace, string, error) {
		page, err := call[DeletedNamespaceList](ctx, c, http.MethodGet, to, nil)
		return page.Namespaces, page.Next, err
	})
}

// DeletedNamespace returns a deleted namespace.
func (c *Client) DeletedNamespace(ctx context.Context, id uint64) (DeletedNamespace, error) {
	return call[DeletedNamespace](ctx, c, http.MethodGet, deleted(id), nil)
}

// UndeleteNamespace restores a deleted namespace during its grace period.
func (c *Client) UndeleteNamespace(ctx context.Context, id uint64, in Undelete, opts ...Option) (CreatedNamespace, error) {
	return call[CreatedNamespace](ctx, c, http.MethodPost, deleted(id).withSuffix("/undelete"), in, opts...)
}

// PurgeNamespace ends a deleted namespace's grace period, so its data is deleted immediately.
func (c *Client) PurgeNamespace(ctx context.Context, id uint64, opts ...Option) (DeletedNamespaceReply, error) {
	return call[DeletedNamespaceReply](ctx, c, http.MethodPost, deleted(id).withSuffix("/purge"), nil, opts...)
}

func token(name, id string) target {
	return namespace(name).withSuffix("/tokens").withPathSegment("token id", id)
}

// CreateToken makes a token of a namespace.
func (c *Client) CreateToken(ctx context.Context, name string, in CreateToken, opts ...Option) (CreatedTokenReply, error) {
	return call[CreatedTokenReply](ctx, c, http.MethodPost, namespace(name).withSuffix("/tokens"), in, opts...)
}

// Tokens returns the tokens of a namespace, with their time of last use and connection counts.
func (c *Client) Tokens(ctx context.Context, name string) ([]Token, error) {
	return pages(namespace(name).withSuffix("/tokens"), func(to target) ([]Token, string, error) {
		page, err := call[TokenList](ctx, c, http.MethodGet, to, nil)
		return page.Tokens, page.Next, err
	})
}

// TokenPage returns at most limit tokens of a namespace, beginning after the given id.
func (c *Client) TokenPage(ctx context.Context, name, after string, limit int) (TokenList, error) {
	q := withoutEmpty(map[string]string{"after": after, "limit": numeral(uint64(limit))})
	return call[TokenList](ctx, c, http.MethodGet, namespace(name).withSuffix("/tokens?"+q.Encode()), nil)
}

// AllTokens returns the tokens of all namespaces. If the caller is an admin, they include their hashes.
func (c *Client) AllTokens(ctx context.Context) ([]Token, error) {
	return pages(at("/v1/tokens"), func(to target) ([]Token, string, error) {
		page, err := call[TokenList](ctx, c, http.MethodGet, to, nil)
		return page.Tokens, page.Next, err
	})
}

// Token returns one token of a namespace, with its time of last use and connection count.
func (c *Client) Token(ctx context.Context, name, id string) (Token, error) {
	return call[Token](ctx, c, http.MethodGet, token(name, id), nil)
}

// UpdateToken changes a token of a namespace.
func (c *Client) UpdateToken(ctx context.Context, name, id string, in UpdateToken, opts ...Option) (UpdatedToken, error) {
	return call[UpdatedToken](ctx, c, http.MethodPatch, token(name, id), in, opts...)
}

// RotateToken replaces a token with a new one.
func (c *Client) RotateToken(ctx context.Context, name, id string, in RotateToken, opts ...Option) (CreatedTokenReply, error) {
	return call[CreatedTokenReply](ctx, c, http.MethodPost, token(name, id).withSuffix("/rotate"), in, opts...)
}

// RevokeToken revokes a token of a namespace.
func (c *Client) RevokeToken(ctx context.Context, name, id string, opts ...Option) (Change, error) {
	return call[Change](ctx, c, http.MethodDelete, token(name, id), nil, opts...)
}
