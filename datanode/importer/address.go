package importer

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/internal/host/machine"
)

// Address is a server's client address, and the credentials to use there.
type Address struct {
	Network  string // tcp or unix
	Host     string // host:port, or the path of a socket
	User     string // empty: the default one
	Password string
	TLS      *tls.Config     // nil: none
	Patience time.Duration   // How long the server may be silent or unreachable. 0 means one minute.
	Machine  machine.Machine // The computer that connects. The zero value is the real one.
	aliases  []string        // Other host names that the server's certificate may be issued for.
}

// dialTimeout bounds how long a server may take to answer a new connection.
const dialTimeout = 10 * time.Second

// ParseAddress parses `redis://[user[:password]@]host[:port]`, `rediss://...` (TLS, with the given configuration),
// `unix:///path`, or `host[:port]`. Its errors never include the password.
func ParseAddress(text string, private *tls.Config) (a Address, err error) {
	return parseAddress(text, private, "source", "all databases are imported; use --map to select databases")
}

// ParseTargetAddress is ParseAddress with errors that speak of the target of an export.
func ParseTargetAddress(text string, private *tls.Config) (Address, error) {
	return parseAddress(text, private, "target", "databases keep their numbers; use --map to give them others")
}

func parseAddress(text string, private *tls.Config, side, whyNoDatabase string) (a Address, err error) {
	if !strings.Contains(text, "://") {
		text = "redis://" + text
	}
	u, err := url.Parse(text)
	if err != nil || secrettext.HasStrayAt(text) { // The error's text would include the password.
		return a, fmt.Errorf("the %s's address is invalid: expected redis://[user:password@]host:port, with special characters percent-encoded", side)
	}
	a = Address{Network: "tcp", User: u.User.Username()}
	a.Password, _ = u.User.Password()
	db := strings.Trim(u.Path, "/") // Application URLs often end in /0, which is the same as no database.
	switch {
	case u.Scheme == "unix" && u.Path != "" && u.Host == "":
		a.Network, a.Host = "unix", u.Path
		return a, nil
	case u.Scheme != "redis" && u.Scheme != "rediss":
		return a, fmt.Errorf("the %s's address begins with %s://: expected redis://, rediss:// or unix://", side, u.Scheme)
	case u.Hostname() == "":
		return a, fmt.Errorf("the %s's address has no host", side)
	case u.RawQuery != "" || u.Fragment != "" || strings.Trim(db, "0123456789") != "":
		return a, fmt.Errorf("the %s's address goes on after its host and port: remove that part, and put a password before the host", side)
	case db != "" && db != "0":
		return a, fmt.Errorf("the %s's address ends in %q: remove that part, because %s", side, u.Path, whyNoDatabase)
	}
	port := cmp.Or(u.Port(), "6379")
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 {
		return a, fmt.Errorf("the %s's port is invalid: expected 1 to 65535", side)
	}
	a.Host = net.JoinHostPort(u.Hostname(), port)
	if u.Scheme == "rediss" {
		if private == nil {
			private = &tls.Config{MinVersion: tls.VersionTLS12}
		}
		a.TLS = private.Clone()
		a.TLS.ServerName = cmp.Or(a.TLS.ServerName, u.Hostname())
	}
	return a, nil
}

// Dial connects and logs in.
func (a *Address) Dial(ctx context.Context) (*Conn, error) {
	ctx, done := context.WithTimeout(ctx, dialTimeout)
	defer done()
	var raw net.Conn
	var err error
	if a.TLS != nil {
		raw, err = a.dialTLS(ctx)
	} else {
		raw, err = a.Machine.Dial(ctx, a.Network, a.Host)
	}
	if err != nil {
		return nil, err
	}
	c := NewConn(raw)
	c.SetIdleTimeout(cmp.Or(a.Patience, Patience))
	if err := c.login(ctx, a.User, a.Password); err != nil {
		_ = c.Close()
		return nil, fmt.Errorf("log in at %s: %w", a.Host, err)
	}
	return c, nil
}

// dialTLS tries the server name and then each alias, until the certificate matches one.
func (a *Address) dialTLS(ctx context.Context) (c net.Conn, err error) {
	for _, name := range append([]string{a.TLS.ServerName}, a.aliases...) {
		config := a.TLS.Clone()
		config.ServerName = name
		c, err = a.Machine.DialTLS(ctx, a.Network, a.Host, config)
		if _, other := errors.AsType[x509.HostnameError](err); !other {
			break
		}
	}
	return c, err
}

func (c *Conn) login(ctx context.Context, user, password string) (err error) {
	switch {
	case user != "":
		_, err = c.Do(ctx, "AUTH", user, password)
	case password != "":
		_, err = c.Do(ctx, "AUTH", password)
	}
	return err
}
