package mtls

import (
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/internal/network/nonblock"
)

// newDirectConn prepares a connection for a direct stream, after its handshake. The peer needs a certificate. Access checks its
// role when it opens the stream.
func (i *Identity) newDirectConn(conn *tls.Conn) (*directrpc.Conn, error) {
	s := conn.ConnectionState()
	if s.NegotiatedProtocol != protoDirect {
		return nil, errors.New("the peer didn't negotiate a direct stream")
	}
	p, err := i.verifyPeer(s.PeerCertificates)
	if err != nil {
		return nil, err
	}
	socket := conn.NetConn().(*nonblock.Conn)
	socket.StopBlocking()
	return &directrpc.Conn{Conn: i.track(conn, p), Socket: socket, AuthInfo: infoOf(p)}, nil
}

// DialDirect connects to the part of a data node's cluster port that serves direct streams.
func (i *Identity) DialDirect(ctx context.Context, addr string) (net.Conn, error) {
	config, err := i.clientConfig(ctx, protoDirect, func(p Peer) error {
		if !p.Has(Data) {
			return errWrongServer(p, Data)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	config.ServerName, _, _ = net.SplitHostPort(addr) // See AcceptOptions.Misdirected. An IP address is not sent.
	socket, err := i.machine.Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	secured := tls.Client(nonblock.Wrap(i.machine.Sockets(), socket), config)
	var conn *directrpc.Conn
	err = secured.HandshakeContext(ctx)
	if err == nil {
		conn, err = i.newDirectConn(secured)
	}
	if err != nil {
		_ = socket.Close()
		return nil, err
	}
	return conn, nil
}
