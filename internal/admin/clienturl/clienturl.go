// Package clienturl parses the setting client-url, the address at which Redis clients reach a cluster, and builds connection strings from it.
package clienturl

import (
	"errors"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

const defaultPort = "6379"

// Address is where Redis clients connect. Its fields need no escaping in a URL, in a shell, or in a string literal of a program.
type Address struct {
	Host, Port string // An IPv6 host has no brackets.
	TLS        bool
}

var hostName = regexp.MustCompile(`^[\w.-]{1,253}$`)

// Parse parses a URL of the form redis://HOST[:PORT] or rediss://HOST[:PORT]. Its errors don't quote the text, which may contain a password.
func Parse(text string) (Address, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "redis" && u.Scheme != "rediss" || u.Hostname() == "" {
		return Address{}, errors.New("expected a redis or rediss URL with a host, such as rediss://atoll.example.com:6379")
	}
	a := Address{Host: u.Hostname(), Port: u.Port(), TLS: u.Scheme == "rediss"}
	if a.Port == "" {
		a.Port = defaultPort
	}
	ip := net.ParseIP(a.Host)
	port, err := strconv.ParseUint(a.Port, 10, 16)
	switch {
	case u.User != nil || strings.Trim(u.Path, "/") != "" || strings.ContainsAny(text, "?#"):
		return Address{}, errors.New("the URL must not have a user, a password, a database or a query, because every tenant sees it")
	case ip == nil && !hostName.MatchString(a.Host) || ip.IsUnspecified():
		return Address{}, errors.New("the URL's host must be a DNS name or an IP address that clients can connect to")
	case err != nil || port == 0:
		return Address{}, errors.New("the URL's port must be between 1 and 65535")
	}
	a.Port = strconv.FormatUint(port, 10) // Without leading zeros, which some languages read as octal.
	return a, nil
}

// Placeholder returns what to show in place of an address that is unknown.
func Placeholder() Address { return Address{Host: "HOST", Port: defaultPort} }

// HostPort returns the address as host:port.
func (a Address) HostPort() string { return net.JoinHostPort(a.Host, a.Port) }

// String returns the URL without credentials.
func (a Address) String() string { return a.scheme() + a.HostPort() }

// WithCredentials returns the connection string for a token. user is empty for a token without a user name.
func (a Address) WithCredentials(user, secret string) string {
	if user == "" {
		user = "default" // redis-cli sends an empty user name as it is.
	}
	return a.scheme() + escape(user) + ":" + escape(secret) + "@" + a.HostPort()
}

func (a Address) scheme() string {
	if a.TLS {
		return "rediss://"
	}
	return "redis://"
}

// escape also encodes the characters that url.UserPassword leaves, such as $ and &, so that a shell takes the URL as one word.
func escape(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
