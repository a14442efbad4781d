package mtls

import (
	"context"
	"crypto/ed25519"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/atolldb/atoll/internal/host/machine"
)

// The bounds of a cluster secret's length.
const (
	ClusterSecretBytesMin = 32
	ClusterSecretBytesMax = 512
)

// Anybody who reaches the cluster port sees the public key that is derived from the secret, and can test guesses
// against it. The rounds of PBKDF2 slow each guess down.
const (
	secretRounds = 100_000
	secretSalt   = "atoll cluster secret"
)

// ErrOtherSecret means that the peer has a different cluster secret.
var ErrOtherSecret = errors.New("the other node has a different cluster-secret")

// ClusterSecret authenticates nodes that have no certificate yet to each other. All nodes derive the same key pair from
// the secret, and each side of a TLS handshake requires the other to hold that key. The secret itself is never sent.
type ClusterSecret struct {
	Machine machine.Machine // The computer that Dial connects from. The zero value is the real one.
	config  *tls.Config
}

// NewClusterSecret derives the key pair. It fails if the secret's length is out of bounds. Errors never quote the
// secret.
func NewClusterSecret(secret string) (*ClusterSecret, error) {
	if len(secret) < ClusterSecretBytesMin || len(secret) > ClusterSecretBytesMax {
		return nil, fmt.Errorf("the secret has %d bytes: expected %d to %d", len(secret), ClusterSecretBytesMin, ClusterSecretBytesMax)
	}
	seed, err := pbkdf2.Key(sha256.New, secret, []byte(secretSalt), secretRounds, ed25519.SeedSize)
	if err != nil {
		return nil, fmt.Errorf("derive a key from the secret: %w", err)
	}
	key := ed25519.NewKeyFromSeed(seed)
	public := key.Public().(ed25519.PublicKey)
	template := &x509.Certificate{SerialNumber: serial()} // Only the key is checked, so names and dates don't matter.
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		return nil, fmt.Errorf("make a certificate from the secret: %w", err)
	}
	return &ClusterSecret{config: &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{protoBootstrap}, SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		ClientAuth:   tls.RequireAnyClientCert,
		// VerifyConnection checks the peer's key instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !public.Equal(s.PeerCertificates[0].PublicKey) {
				return ErrOtherSecret
			}
			return nil
		},
	}}, nil
}

// Dial connects to the bootstrap part of a metadata node's cluster port. It fails with ErrOtherSecret if that node has
// another secret.
func (s *ClusterSecret) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := s.Machine.DialTLS(ctx, "tcp", addr, s.config)
	if err != nil && strings.Contains(err.Error(), "no application protocol") { // crypto/tls exports no type for this alert.
		return nil, errors.New("the other node is not a metadata node with a cluster-secret, or runs an earlier release")
	}
	return conn, err
}
