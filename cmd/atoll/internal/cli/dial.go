package cli

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// RESPAddress is an address at which a data node accepts Redis clients.
type RESPAddress struct {
	machine       machine.Machine
	network, Addr string
	useTLS        bool
}

// RESPAddressOf chooses among the configured RESP addresses by where each was set: a flag wins over the environment and
// the config file, and any of these wins over a default. In a tie, the order is unix socket, plain port, TLS port.
func RESPAddressOf(c *config.Config) RESPAddress {
	var best RESPAddress
	rank := -1
	for _, key := range []string{"resp-socket", "resp-addr", "resp-tls-addr"} {
		addr, named := c.Text(key), 0
		switch c.Source[key] {
		case "":
		case "--" + key:
			named = 2
		default:
			named = 1
		}
		if addr == "" || named <= rank {
			continue
		}
		best, rank = RESPAddress{network: "tcp", Addr: DialableAddr(addr), useTLS: key == "resp-tls-addr"}, named
		if key == "resp-socket" {
			best.network, best.Addr = "unix", addr
		}
	}
	best.machine = c.Machine
	return best
}

// Dial connects to the address. The TLS configuration is used only if the address needs TLS.
func (a RESPAddress) Dial(ctx context.Context, tlsConfig *tls.Config) (net.Conn, error) {
	if a.useTLS {
		return a.machine.DialTLS(ctx, a.network, a.Addr, tlsConfig)
	}
	return a.machine.Dial(ctx, a.network, a.Addr)
}

// DialTrusted connects to a data node to which the caller will send a token. With TLS, the node's certificate must be
// valid for the address, or be the certificate in resp-tls-cert.
func DialTrusted(ctx context.Context, c *config.Config) (net.Conn, error) {
	a := RESPAddressOf(c)
	if !a.useTLS {
		return a.Dial(ctx, nil)
	}
	tlsConfig, err := ClientTLS(c)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(a.Addr)
	own := ownCertificate(c.Text("resp-tls-cert"))
	tlsConfig.InsecureSkipVerify = true // VerifyConnection verifies the certificate instead.
	tlsConfig.VerifyConnection = func(s tls.ConnectionState) error {
		chain := s.PeerCertificates
		if own != nil && bytes.Equal(chain[0].Raw, own) {
			return nil
		}
		o := x509.VerifyOptions{Roots: tlsConfig.RootCAs, DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range chain[1:] {
			o.Intermediates.AddCert(cert)
		}
		_, err := chain[0].Verify(o)
		return err
	}
	conn, err := a.Dial(ctx, tlsConfig)
	if unknown := new(x509.UnknownAuthorityError); errors.As(err, unknown) {
		err = fmt.Errorf("%w; use --ca to name the PEM file of the certificate authority", err)
	} else if other := new(x509.HostnameError); errors.As(err, other) {
		err = fmt.Errorf("%w; set --resp-tls-addr to a host name that the certificate is valid for", err)
	}
	return conn, err
}

// ownCertificate returns the first certificate of a PEM file, or nil if the file can't be read.
func ownCertificate(path string) []byte {
	data, err := config.ReadText(path)
	if err != nil {
		return nil
	}
	if block, _ := pem.Decode(data); block != nil {
		return block.Bytes
	}
	return nil
}

// ClientTLS returns a TLS configuration that trusts the CAs in --ca, or the system's CAs.
func ClientTLS(c *config.Config) (*tls.Config, error) {
	file := c.Text("ca")
	if file == "" {
		return &tls.Config{MinVersion: tls.VersionTLS12}, nil
	}
	tlsConfig, err := TrustCAFile(file)
	if err != nil {
		return nil, config.KeyError("ca", err)
	}
	return tlsConfig, nil
}

// TrustCAFile returns a TLS configuration that trusts the CAs in a PEM file.
func TrustCAFile(file string) (*tls.Config, error) {
	data, err := config.ReadText(file)
	if err != nil {
		return nil, err
	}
	tlsConfig := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !tlsConfig.RootCAs.AppendCertsFromPEM(tlsfiles.CleanPEM(data)) {
		return nil, fmt.Errorf("%s holds no certificate", file)
	}
	return tlsConfig, nil
}

// DialableAddr replaces the unspecified host of a listen address, such as ":6379", by the loopback address.
func DialableAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}

// AskRESP sends a command, and returns the first line of its reply.
func AskRESP(conn net.Conn, r *bufio.Reader, words ...string) (string, error) {
	if _, err := conn.Write(respclient.AppendCommand(nil, words...)); err != nil {
		return "", err
	}
	line, err := r.ReadString('\n')
	return strings.TrimSpace(line), err
}
