package server

import (
	"fmt"
	"net"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// resolveAdvertisedTLSAddr settles the address that clients with TLS are told. It leaves l.advertised.respTLS empty if they are told
// the same address as other clients.
func (n *node) resolveAdvertisedTLSAddr(l *listeners) error {
	const key = "advertise-resp-tls-addr"
	a, configured := &l.advertised, n.config.Text(key)
	switch host, port, _ := net.SplitHostPort(configured); {
	case l.respTLS == nil:
		return nil
	case configured != "" && (host == "" || port == "0"):
		return fmt.Errorf("--%s (%s): %s has no host or uses port 0: the address must include a host and a non-zero port", key, config.EnvName(key), configured)
	case configured != "":
		a.respTLS = configured
	case l.resp != nil && n.config.Text("advertise-resp-addr") != "":
		// If the plain port is published under another number, the number of the TLS port can't be guessed. If it is on
		// loopback, an address elsewhere may already lead to the TLS port.
		if host, port, _ := net.SplitHostPort(a.resp); port == portOf(l.resp) && (!isLoopback(l.resp.Addr()) || isLoopback(l.respTLS.Addr())) {
			a.respTLS = net.JoinHostPort(host, portOf(l.respTLS))
		}
	}
	if l.resp == nil {
		a.resp = a.respTLS
	}
	if a.respTLS == a.resp {
		a.respTLS = ""
	}
	return nil
}

func portOf(l net.Listener) string {
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return port
}
