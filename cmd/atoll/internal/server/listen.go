package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// listeners are a process's listening sockets, and the addresses that it advertises for them.
type listeners struct {
	resp, respTLS, respSocket, sentinel, http, cluster, profiles, metrics, probes net.Listener
	balancer, balancerTLS                                                         net.Listener
	advertised                                                                    struct{ resp, respTLS, http, cluster string }
	budget                                                                        connlimit.Budget
}

// listen opens the listeners of the roles that the process has.
func (n *node) listen(ctx context.Context, meta, data bool) (l listeners, err error) {
	defer func() {
		if err != nil {
			l.close()
		}
	}()
	if l.budget, err = connlimit.Current(); err != nil {
		return l, err
	}
	if l.cluster, l.advertised.cluster, err = n.listenTCP(ctx, "cluster-addr", true); err != nil {
		return l, err
	}
	if meta {
		if l.http, l.advertised.http, err = n.listenTCP(ctx, "http-addr", n.config.Text("http-tls-cert") != ""); err != nil {
			return l, err
		}
		l.http = connlimit.Listen(l.http, l.budget.HTTP)
		if err = n.wrapHTTPInTLS(&l); err != nil {
			return l, err
		}
	}
	if addr := n.config.Text("pprof-addr"); addr != "" {
		if l.profiles, err = listenProfiles(ctx, n.config.Machine, addr); err != nil {
			return l, err
		}
	}
	if l.metrics, err = n.listenMetrics(ctx); err != nil {
		return l, err
	}
	if addr := n.config.Text("probe-addr"); addr != "" {
		if l.probes, err = listenAddr(ctx, n.config.Machine, "probe-addr", addr); err != nil {
			return l, err
		}
	}
	if data {
		err = n.listenRESP(ctx, &l)
	}
	return l, err
}

// listenRESP opens the listeners for Redis clients. A node with both a plain and a TLS port advertises both.
func (n *node) listenRESP(ctx context.Context, l *listeners) (err error) {
	plain, useTLS := n.config.Text("resp-addr") != "", n.config.Text("resp-tls-addr") != ""
	if !plain && !useTLS {
		return errors.New("--resp-addr and --resp-tls-addr are empty: other nodes and clients need one of them to reach this node")
	}
	if useTLS {
		if l.respTLS, l.advertised.respTLS, err = n.listenTCP(ctx, "resp-tls-addr", true); err != nil {
			return err
		}
	}
	if plain {
		if l.resp, l.advertised.resp, err = n.listenTCP(ctx, "resp-addr", false); err != nil {
			return err
		}
	}
	if err = n.resolveAdvertisedTLSAddr(l); err != nil {
		return err
	}
	if n.config.Text("sentinel-addr") != "" {
		if l.sentinel, _, err = n.listenTCP(ctx, "sentinel-addr", !plain); err != nil {
			return err
		}
	}
	if n.config.Text("balancer-addr") != "" {
		if l.balancer, _, err = n.listenTCP(ctx, "balancer-addr", false); err != nil {
			return err
		}
	}
	if n.config.Text("balancer-tls-addr") != "" {
		if l.balancerTLS, _, err = n.listenTCP(ctx, "balancer-tls-addr", true); err != nil {
			return err
		}
	}
	if path := n.config.Text("resp-socket"); path != "" {
		if l.respSocket, err = listenSocket(ctx, n.config.Machine, path, fs.FileMode(n.config.Int("resp-socket-mode"))); err != nil {
			return config.KeyError("resp-socket", err)
		}
	}
	return nil
}

// listenTCP listens on the address in a configuration key, and also returns the address to advertise.
func (n *node) listenTCP(ctx context.Context, key string, useTLS bool) (listener net.Listener, advertised string, err error) {
	addr := n.config.Text(key)
	if listener, err = listenAddr(ctx, n.config.Machine, key, addr); err != nil {
		return nil, "", err
	}
	if advertised, err = n.advertisedAddr(key, listener.Addr()); err != nil {
		return nil, "", errors.Join(err, listener.Close())
	}
	if !useTLS && !isLoopback(listener.Addr()) && !slices.Contains(n.config.Exposed, key) {
		if !n.config.Bool("allow-plaintext") {
			return nil, "", errors.Join(fmt.Errorf("--%s (%s): %s is not a loopback address, and its traffic would be unencrypted: use %s, or allow it with --allow-plaintext",
				key, config.EnvName(key), addr, tlsFlags(key)), listener.Close())
		}
		n.log.Warn("listening on a non-loopback address in plain text: anyone who can read the network traffic can read tokens and data", "key", key, "addr", listener.Addr().String())
	}
	return listener, advertised, nil
}

// tlsFlags returns the flags that enable TLS in place of the given plain-text address key.
func tlsFlags(key string) string {
	switch key {
	case "http-addr":
		return "--http-tls-cert and --http-tls-key"
	case "balancer-addr":
		return "--balancer-tls-addr"
	}
	return "--resp-tls-addr"
}

// wrapHTTPInTLS wraps the admin API's listener in TLS, if a certificate is configured.
func (n *node) wrapHTTPInTLS(l *listeners) (err error) {
	files := tlsfiles.Files{Cert: n.config.Text("http-tls-cert"), Key: n.config.Text("http-tls-key")}
	if (files.Cert == "") != (files.Key == "") {
		return errors.New("--http-tls-cert and --http-tls-key must be set together")
	}
	if files.Cert == "" {
		return nil
	}
	if n.httpCerts, err = tlsfiles.Open(files); err != nil {
		return fmt.Errorf("--http-tls-cert: %w", err)
	}
	l.http = n.httpCerts.Listen(l.http)
	return nil
}

// consoleURL returns the address at which a browser reaches the console.
func (n *node) consoleURL() string {
	scheme := "http://"
	if n.httpCerts != nil {
		scheme = "https://"
	}
	return cmp.Or(n.config.Text("console-url"), scheme+n.lis.advertised.http+"/")
}

// clientURL returns the URL at which Redis clients reach this process, or "" if it has no data node. It prefers the port with TLS.
func (l listeners) clientURL() string {
	switch {
	case l.advertised.resp == "":
		return ""
	case l.advertised.respTLS != "":
		return "rediss://" + l.advertised.respTLS
	// With one address for both ports, that address leads to the TLS port if other machines can reach only that one.
	case l.respTLS != nil && (l.resp == nil || isLoopback(l.resp.Addr()) && !isLoopback(l.respTLS.Addr())):
		return "rediss://" + l.advertised.resp
	}
	return "redis://" + l.advertised.resp
}

// listenAddr listens on addr, which is the value of a configuration key.
func listenAddr(ctx context.Context, m machine.Machine, key, addr string) (net.Listener, error) {
	l, err := m.Listen(ctx, "tcp", addr)
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, &addrInUseError{keys: []string{key}, addrs: []string{addr}}
	}
	if err != nil {
		return nil, config.KeyError(key, err)
	}
	return l, nil
}

// addrInUseError names the addresses that another process listens on.
type addrInUseError struct{ keys, addrs []string }

func (e *addrInUseError) Error() string {
	verb, others := "is", "another address"
	if len(e.keys) > 1 {
		verb, others = "are", "other addresses"
	}
	return fmt.Sprintf("%s %s taken by another process: stop it, or choose %s with --%s",
		strings.Join(e.addrs, ", "), verb, others, strings.Join(e.keys, ", --"))
}

// findOtherAddrsInUse adds every other configured address that is in use to the error, so that a user who starts a
// second server learns of all conflicts at once.
func (n *node) findOtherAddrsInUse(ctx context.Context, first *addrInUseError, meta, data bool) {
	keys := []string{"cluster-addr", "pprof-addr", "metrics-addr", "probe-addr"}
	if meta {
		keys = append(keys, "http-addr")
	}
	if data {
		keys = append(keys, "resp-tls-addr", "resp-addr", "sentinel-addr", "balancer-addr", "balancer-tls-addr")
	}
	for _, key := range keys {
		addr := n.config.Text(key)
		if addr == "" || key == first.keys[0] {
			continue
		}
		l, err := n.config.Machine.Listen(ctx, "tcp", addr)
		if err == nil {
			_ = l.Close()
		} else if errors.Is(err, syscall.EADDRINUSE) {
			first.keys, first.addrs = append(first.keys, key), append(first.addrs, addr)
		}
	}
}

// advertisedAddr returns the address that clients and other nodes use to reach a listener. It fails if the listener is on
// all interfaces and no host is configured.
func (n *node) advertisedAddr(key string, addr net.Addr) (string, error) {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok {
		return "", fmt.Errorf("--%s: %s is not a TCP address", key, addr)
	}
	if configured := n.config.Text("advertise-resp-addr"); configured != "" && strings.HasPrefix(key, "resp-") {
		if h, p, _ := net.SplitHostPort(configured); h == "" || p == "0" {
			return "", fmt.Errorf("--advertise-resp-addr (%s): %s has no host or uses port 0: the address must include a host and a non-zero port", config.EnvName("advertise-resp-addr"), configured)
		}
		return configured, nil
	}
	host, port := tcp.IP.String(), fmt.Sprint(tcp.Port)
	if h := n.config.Text("advertise-host"); h != "" {
		return net.JoinHostPort(h, port), nil
	}
	// Prefer a configured host name to the IP address that it resolved to.
	if h, _, err := net.SplitHostPort(n.config.Text(key)); err == nil && h != "" && net.ParseIP(h) == nil {
		host = h
	} else if slices.Contains(n.config.Exposed, key) { // A single container's ports are usually published on the host's loopback.
		host = "127.0.0.1"
	} else if tcp.IP.IsUnspecified() {
		return "", fmt.Errorf("--%s %s listens on all interfaces: set --advertise-host to the host that others use to reach this node", key, n.config.Text(key))
	}
	return net.JoinHostPort(host, port), nil
}

func isLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}

// close closes all listeners. Closing one that its server has already closed is harmless.
func (l listeners) close() {
	for _, listener := range []net.Listener{l.resp, l.respTLS, l.respSocket, l.sentinel, l.balancer, l.balancerTLS, l.http, l.cluster, l.profiles, l.metrics, l.probes} {
		if listener != nil {
			_ = listener.Close()
		}
	}
}
