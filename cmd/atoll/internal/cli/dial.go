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
	"os"
	"strings"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// RESPAddress is where a data node takes clients.
type RESPAddress struct {
	network, Addr string
	useTLS        bool // with TLS
}

// RESPAddressOf returns the address that the configuration has: one that a flag names before one of the environment or the file, that before a
// default, and then what asks least of a client, which is the socket, the plain port, and that with TLS.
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
	return best
}

func (a RESPAddress) Dial(ctx context.Context, private *tls.Config) (net.Conn, error) {
	if a.useTLS {
		return (&tls.Dialer{Config: private}).DialContext(ctx, a.network, a.Addr)
	}
	return new(net.Dialer).DialContext(ctx, a.network, a.Addr)
}

// DialTrusted connects to a data node that gets a token: with TLS its certificate must be good for the address, or be the one that this
// machine's node has.
func DialTrusted(ctx context.Context, c *config.Config) (net.Conn, error) {
	a := RESPAddressOf(c)
	if !a.useTLS {
		return a.Dial(ctx, nil)
	}
	private, err := clientTLS(c)
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(a.Addr)
	own := ownCertificate(c.Text("resp-tls-cert"))
	private.InsecureSkipVerify = true // VerifyConnection does it
	private.VerifyConnection = func(s tls.ConnectionState) error {
		chain := s.PeerCertificates
		if own != nil && bytes.Equal(chain[0].Raw, own) {
			return nil
		}
		o := x509.VerifyOptions{Roots: private.RootCAs, DNSName: host, Intermediates: x509.NewCertPool()}
		for _, cert := range chain[1:] {
			o.Intermediates.AddCert(cert)
		}
		_, err := chain[0].Verify(o)
		return err
	}
	conn, err := a.Dial(ctx, private)
	if unknown := new(x509.UnknownAuthorityError); errors.As(err, unknown) {
		err = fmt.Errorf("%w; use --ca to name the PEM file of the certificate authority", err)
	} else if other := new(x509.HostnameError); errors.As(err, other) {
		err = fmt.Errorf("%w; set --resp-tls-addr to a host name that the certificate is valid for", err)
	}
	return conn, err
}

// ownCertificate returns the certificate that a PEM file begins with, nil if it can't be read: then it is only not known.
func ownCertificate(path string) []byte {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	if block, _ := pem.Decode(data); block != nil {
		return block.Bytes
	}
	return nil
}

// clientTLS trusts the authorities of --ca, or the system's.
func clientTLS(c *config.Config) (*tls.Config, error) {
	file := c.Text("ca")
	if file == "" {
		return &tls.Config{MinVersion: tls.VersionTLS12}, nil
	}
	private, err := TrustCAFile(file)
	if err != nil {
		return nil, fmt.Errorf("--ca (%s): %w", config.EnvName("ca"), err)
	}
	return private, nil
}

// TrustCAFile trusts the authorities of a PEM file.
func TrustCAFile(file string) (*tls.Config, error) {
	data, err := config.ReadText(file)
	if err != nil {
		return nil, err
	}
	private := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !private.RootCAs.AppendCertsFromPEM(data) {
		return nil, fmt.Errorf("%s holds no certificate", file)
	}
	return private, nil
}

// DialableAddr turns an address that listens everywhere into one that can be dialled.
func DialableAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if ip := net.ParseIP(host); err == nil && (host == "" || ip != nil && ip.IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}

// AskRESP sends a command, and returns the first line of its reply.
func AskRESP(conn net.Conn, r *bufio.Reader, words ...string) (string, error) {
	b := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, w := range words {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(w), w)
	}
	if _, err := conn.Write(b); err != nil {
		return "", err
	}
	line, err := r.ReadString('\n')
	return strings.TrimSpace(line), err
}
