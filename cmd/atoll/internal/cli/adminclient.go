package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// NewAdminClient returns a client for the admin API at admin-addr.
func NewAdminClient(c *config.Config, token string) (*adminapi.Client, error) {
	return NewAdminClientAt(c, c.Text("admin-addr"), token)
}

// NewAdminClientAt is like NewAdminClient, for the metadata node at addr.
func NewAdminClientAt(c *config.Config, addr, token string) (*adminapi.Client, error) {
	tlsConfig, err := ClientTLS(c)
	if err != nil {
		return nil, err
	}
	return adminapi.NewClient(addr, token, adminapi.WithTLS(tlsConfig), DialFrom(c.Machine))
}

// DialFrom makes an admin API client connect through the machine m.
func DialFrom(m machine.Machine) adminapi.ClientOption {
	return func(t *http.Transport) { t.DialContext = m.Dial }
}

// ConnectAdmin returns an admin API client that uses BearerToken, and that token.
func ConnectAdmin(c *config.Config) (client *adminapi.Client, token string, err error) {
	if token, err = BearerToken(c); err == nil {
		client, err = NewAdminClient(c, token)
	}
	return client, token, err
}

// WithNewKey gives a request a new idempotency key, so that it is applied once even if the HTTP client resends it.
func WithNewKey() adminapi.Option { return adminapi.WithIdempotencyKey(NewIdempotencyKey()) }

// NewIdempotencyKey returns a random idempotency key that includes its creation time.
func NewIdempotencyKey() string { return fmt.Sprintf("cli-%d-%s", time.Now().Unix(), rand.Text()) }

// HasCode reports whether err is an admin API error with the given code.
func HasCode(err error, code string) bool {
	p, ok := errors.AsType[*adminapi.Problem](err)
	return ok && p.Code() == code
}
