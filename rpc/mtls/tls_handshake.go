package mtls

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/atolldb/atoll/internal/network/nonblock"
	"github.com/atolldb/atoll/rpc"
)

// The ALPN protocol names of the cluster port.
const (
	protoGRPC      = "h2"
	protoRaft      = "atoll-raft"
	protoHandoff   = "atoll-handoff"
	protoBootstrap = "atoll-bootstrap"
	protoDirect    = "atoll-direct"

	// identityWait limits how long a handshake waits for this process to get its first certificate. A new cluster
	// issues it within a second.
	identityWait = 4 * time.Second
)

// verify checks a certificate chain against the CAs in pool at the local time now, and returns the peer that it
// identifies.
func verify(certs []*x509.Certificate, pool *x509.CertPool, now time.Time) (Peer, error) {
	if len(certs) == 0 {
		return Peer{}, fmt.Errorf("%w: it presented no certificate", ErrForeign)
	}
	chains, err := certs[0].Verify(x509.VerifyOptions{Roots: pool, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return Peer{}, fmt.Errorf("%w: its certificate has expired or is not yet valid: %w; is a clock wrong?", ErrForeign, err)
	}
	if err != nil {
		return Peer{}, fmt.Errorf("%w: %w", ErrForeign, err)
	}
	p, err := peerOf(certs[0])
	if chain := chains[0]; err == nil {
		p.Authority = sha256.Sum256(chain[len(chain)-1].Raw)
	}
	return p, err
}

// verifyPeer verifies a peer of this identity's own cluster.
func (i *Identity) verifyPeer(certs []*x509.Certificate) (Peer, error) {
	m := i.current.Load()
	if m == nil {
		return Peer{}, ErrNoIdentity
	}
	return m.verifyPeer(certs, i.now())
}

// serverConfig builds the TLS configuration per connection, so that a renewed certificate is used at once. A client may
// connect without a certificate in order to enroll, but a certificate that it presents must be valid.
func (i *Identity) serverConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	ctx, cancel := context.WithTimeout(hello.Context(), identityWait)
	defer cancel()
	m, err := i.awaitCertificate(ctx)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protoGRPC, protoRaft, protoHandoff, protoDirect}, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{m.tls}, ClientAuth: tls.RequestClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return nil
			}
			_, err := i.verifyPeer(s.PeerCertificates)
			return err
		},
	}, nil
}

// clientConfig builds the TLS configuration per connection. Host names are not verified; the peer must present a
// certificate of this cluster instead.
func (i *Identity) clientConfig(ctx context.Context, proto string, ok func(Peer) error) (*tls.Config, error) {
	m, err := i.awaitCertificate(ctx)
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{proto}, Certificates: []tls.Certificate{m.tls},
		InsecureSkipVerify: true, // VerifyConnection verifies the peer, ignoring host names.
		VerifyConnection: func(s tls.ConnectionState) error {
			p, err := i.verifyPeer(s.PeerCertificates)
			if errors.Is(err, ErrReplaced) && p.Has(Meta) {
				i.recordCertRejected(m)
			}
			if err == nil && ok != nil {
				err = ok(p)
			}
			return err
		},
	}, nil
}

// AcceptFunc returns a function for rpc.SplitBy that performs the TLS handshake and routes the connection by its ALPN
// protocol. Only metadata nodes may use Raft, and only data nodes may hand off sessions. refused is called for each
// failed connection, unless the cause is that this process has no certificate yet.
func (i *Identity) AcceptFunc(refused func(remote net.Addr, err error)) func(context.Context, net.Conn) (net.Conn, rpc.Part, error) {
	return i.AcceptFuncWithOptions(AcceptOptions{Refused: refused})
}

// AcceptOptions configure AcceptFuncWithOptions. Only Refused is required.
type AcceptOptions struct {
	Refused func(remote net.Addr, err error)
	// Secret admits bootstrap connections from nodes with the same secret, even before this process has a certificate.
	Secret *ClusterSecret
	// Misdirected reports whether the host name that a client has dialed is another node's. That happens when this
	// node has taken over the other's IP address. Refusing the connection makes the client resolve the name again,
	// which gRPC would never do while its connection works.
	Misdirected func(host string) bool
}

// AcceptFuncWithOptions is like AcceptFunc, with options.
func (i *Identity) AcceptFuncWithOptions(o AcceptOptions) func(context.Context, net.Conn) (net.Conn, rpc.Part, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		switch {
		case o.Misdirected != nil && hello.ServerName != "" && o.Misdirected(hello.ServerName):
			return nil, fmt.Errorf("the client wanted to connect to %s, which is another node", hello.ServerName)
		case o.Secret != nil && slices.Contains(hello.SupportedProtos, protoBootstrap):
			return o.Secret.config, nil
		}
		return i.serverConfig(hello)
	}}
	return func(ctx context.Context, raw net.Conn) (net.Conn, rpc.Part, error) {
		conn := tls.Server(nonblock.Wrap(i.machine.Sockets(), raw), config)
		err := conn.HandshakeContext(ctx) // the caller has set a deadline
		if err == nil {
			var routed net.Conn
			var part rpc.Part
			if routed, part, err = i.routeConn(conn); err == nil {
				return routed, part, nil
			}
		}
		if !errors.Is(err, ErrNoIdentity) {
			o.Refused(raw.RemoteAddr(), err)
		}
		return nil, 0, err
	}
}

// Declined reports whether a handshake failed because the client rejected this process's certificate.
func Declined(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	// crypto/tls exports no type for this alert.
	return ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate")
}

func (i *Identity) routeConn(conn *tls.Conn) (net.Conn, rpc.Part, error) {
	s := conn.ConnectionState()
	switch s.NegotiatedProtocol {
	case protoGRPC:
		return conn, rpc.PartGRPC, nil
	case protoBootstrap: // Only the cluster secret's configuration offers this protocol.
		return conn, rpc.PartBootstrap, nil
	case protoHandoff:
		routed, err := i.checkHandoffConn(conn)
		return routed, rpc.PartHandoff, err
	case protoDirect:
		routed, err := i.newDirectConn(conn)
		return routed, rpc.PartDirect, err
	case protoRaft:
		p, err := i.verifyPeer(s.PeerCertificates)
		if err == nil && !p.Has(Meta) {
			err = fmt.Errorf("%w: node %q is not a metadata node, so it may not use Raft", ErrForeign, p.NodeID)
		}
		return i.track(conn, p), rpc.PartRaft, err
	}
	return nil, 0, errors.New("the client negotiated no ALPN protocol")
}

// DialRaft connects to the Raft part of a metadata node's cluster port.
func (i *Identity) DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	var peer Peer
	config, err := i.clientConfig(ctx, protoRaft, func(p Peer) error {
		peer = p
		if !p.Has(Meta) {
			return fmt.Errorf("%w: node %q is not a metadata node", ErrForeign, p.NodeID)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("dial raft: %w", err)
	}
	conn, err := i.machine.DialTLS(ctx, "tcp", addr, config)
	if err != nil {
		return nil, fmt.Errorf("dial raft: %w", err)
	}
	return i.track(conn, peer), nil
}

// authInfo attaches the peer's identity to a gRPC connection.
type authInfo struct {
	credentials.CommonAuthInfo
	peer Peer
}

// AuthType implements credentials.AuthInfo.
func (authInfo) AuthType() string { return "tls" }

func infoOf(p Peer) authInfo {
	return authInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}, p}
}

// serverCredentials are gRPC credentials for connections whose TLS handshake Accept has already done.
type serverCredentials struct {
	i         *Identity
	anonymous *anonymousConns
}

// ServerCredentials returns the gRPC server credentials for connections whose TLS handshake Accept has already done.
func (i *Identity) ServerCredentials() credentials.TransportCredentials {
	return serverCredentials{i, new(anonymousConns)}
}

// ServerHandshake implements credentials.TransportCredentials.
func (c serverCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, ok := raw.(*tls.Conn)
	if !ok {
		return nil, nil, errors.New("not a TLS connection")
	}
	certs := conn.ConnectionState().PeerCertificates
	if len(certs) == 0 {
		limited, err := c.anonymous.admit(conn)
		return limited, infoOf(Peer{}), err
	}
	p, err := c.i.verifyPeer(certs)
	return c.i.track(conn, p), infoOf(p), err
}

// ClientHandshake implements credentials.TransportCredentials.
func (serverCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server credentials can't be used by a client")
}

// Info implements credentials.TransportCredentials.
func (serverCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// Clone implements credentials.TransportCredentials.
func (c serverCredentials) Clone() credentials.TransportCredentials { return c }

// OverrideServerName implements credentials.TransportCredentials. It does nothing, because host names are not verified.
func (serverCredentials) OverrideServerName(string) error { return nil }

// clientCredentials are the gRPC credentials for outgoing connections to other nodes.
type clientCredentials struct {
	serverCredentials
	track  func(net.Conn, Peer) net.Conn
	config func(context.Context) (*tls.Config, error)
	who    func([]*x509.Certificate) (Peer, error)
}

// ClientHandshake implements credentials.TransportCredentials.
func (c clientCredentials) ClientHandshake(ctx context.Context, addr string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	config, err := c.config(ctx)
	if err != nil {
		return nil, nil, err
	}
	config.ServerName, _, _ = net.SplitHostPort(addr) // See AcceptOptions.Misdirected. An IP address is not sent.
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, nil, err
	}
	s := conn.ConnectionState()
	if s.NegotiatedProtocol != protoGRPC {
		return nil, nil, errors.Join(errors.New("the peer didn't negotiate gRPC"), conn.Close())
	}
	p, err := c.who(s.PeerCertificates)
	return c.track(conn, p), infoOf(p), err
}

// Clone implements credentials.TransportCredentials.
func (c clientCredentials) Clone() credentials.TransportCredentials { return c }

// ClientCredentials returns gRPC's credentials for connections to processes of the cluster.
func (i *Identity) ClientCredentials() credentials.TransportCredentials {
	return clientCredentials{track: i.track, who: i.verifyPeer, config: func(ctx context.Context) (*tls.Config, error) {
		return i.clientConfig(ctx, protoGRPC, nil)
	}}
}

// pinnedCredentials returns gRPC credentials for a process that has only a join token. They present no certificate, and
// accept only a metadata node of the CA that the token pins. refused receives the reason for rejecting a server,
// because gRPC itself only reports a failed connection.
func (i *Identity) pinnedCredentials(in Invitation, refused func(error)) credentials.TransportCredentials {
	who := func(certs []*x509.Certificate) (Peer, error) { return in.checkPinned(certs, i.now()) }
	return clientCredentials{track: i.track, who: who, config: func(context.Context) (*tls.Config, error) {
		return &tls.Config{
			MinVersion: tls.VersionTLS13, NextProtos: []string{protoGRPC},
			InsecureSkipVerify: true, // VerifyConnection verifies the peer against the pinned CA.
			VerifyConnection: func(s tls.ConnectionState) error {
				_, err := who(s.PeerCertificates)
				if err != nil {
					refused(err)
				}
				return err
			},
		}, nil
	}}
}
