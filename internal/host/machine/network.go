package machine

import (
	"context"
	"crypto/tls"
	"net"
)

// Network is the part of a Host that connects processes.
type Network interface {
	Dial(ctx context.Context, network, addr string) (net.Conn, error)
	Listen(ctx context.Context, network, addr string) (net.Listener, error)
	Sockets() Sockets
}

// Dial is [net.Dialer.DialContext].
func (m Machine) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return m.host().Dial(ctx, network, addr)
}

// DialTCP is Dial in the form that gRPC takes.
func (m Machine) DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return m.Dial(ctx, "tcp", addr)
}

// DialTLS is [tls.Dialer.DialContext]. config must not be nil.
func (m Machine) DialTLS(ctx context.Context, network, addr string, config *tls.Config) (net.Conn, error) {
	socket, err := m.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName = addr
		if host, _, err := net.SplitHostPort(addr); err == nil {
			config.ServerName = host
		}
	}
	conn := tls.Client(socket, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, err
	}
	return conn, nil
}

// Listen is [net.ListenConfig.Listen].
func (m Machine) Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	return m.host().Listen(ctx, network, addr)
}

// Dial looks the name up with a resolver of its own. Dials that share a resolver also share a lookup in progress, so one lost query
// would fail all of them for five seconds, even after a restarted node has got its name back.
func (realHost) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	shared := net.DefaultResolver
	dialer := net.Dialer{Resolver: &net.Resolver{PreferGo: shared.PreferGo, StrictErrors: shared.StrictErrors, Dial: shared.Dial}}
	return dialer.DialContext(ctx, network, addr)
}

func (realHost) Listen(ctx context.Context, network, addr string) (net.Listener, error) {
	return listenConfig().Listen(ctx, network, addr)
}
