package adminapi

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// ConsoleLinksPath is where a metadata node's console issues sign-in links.
const ConsoleLinksPath = "/sign-in/links"

// ConsoleLink signs a browser in to the console with the token that asked for it. It works once, and only on the
// metadata node that issued it.
type ConsoleLink struct {
	URL       string    `json:"url"`
	ExpiresAt time.Time `json:"expires_at"`
}

// ConsoleLink returns a sign-in link for the client's token. It fails with CodeNotFound if the node has no console.
func (c *Client) ConsoleLink(ctx context.Context) (ConsoleLink, error) {
	link, err := call[ConsoleLink](ctx, c, http.MethodPost, at(ConsoleLinksPath), nil)
	if err == nil && strings.HasPrefix(link.URL, "/") { // The node doesn't know the address at which it was reached.
		link.URL = c.base + link.URL
	}
	return link, err
}

// NewClientWithTransport returns a client that passes its requests to a transport, such as one that calls the API's
// handler in the same process. The requests are for the host localhost.
func NewClientWithTransport(transport http.RoundTripper, token string) *Client {
	base := url.URL{Scheme: "http", Host: "localhost"}
	return &Client{base: base.String(), token: token, http: &http.Client{Transport: transport}}
}
