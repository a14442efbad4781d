package mtls

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// The lifetimes of certificates. They are backdated by clockSlop to tolerate that much clock skew.
const (
	certLife  = 90 * 24 * time.Hour
	caLife    = 10 * 365 * 24 * time.Hour
	clockSlop = time.Hour
)

// Authority is a cluster's certificate authority (CA), which signs the nodes' certificates.
type Authority struct {
	CA  *x509.Certificate
	key *ecdsa.PrivateKey

	// A certificate in which the previous CA names this CA as its successor; nil for the first CA.
	endorsement *x509.Certificate
	trusted     []*x509.Certificate // Other CAs that are trusted during a CA rotation.
}

// Credential holds the certificates that a node presents and the CAs that it trusts, all in DER.
type Credential struct {
	Cert        []byte   // The node's certificate.
	CA          []byte   // The certificate of the CA that signed Cert.
	Endorsement []byte   // A certificate in which the previous CA names CA as its successor; empty for the first CA.
	Trusted     [][]byte // Other CAs that are trusted during a CA rotation.
}

// NewAuthority makes the authority of a cluster: its certificate in DER and its key in PKCS #8.
func NewAuthority(clusterID string, now time.Time) (cert, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("make the cluster's certificate authority: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{Organization: []string{"atoll"}, CommonName: clusterID},
		NotBefore: now.Add(-clockSlop), NotAfter: now.Add(caLife),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	cert, err = x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err == nil {
		key, err = x509.MarshalPKCS8PrivateKey(private)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("make the cluster's certificate authority: %w", err)
	}
	return cert, key, nil
}

// ReadAuthority parses a certificate and key as returned by NewAuthority.
func ReadAuthority(cert, key []byte) (*Authority, error) {
	ca, err := x509.ParseCertificate(cert)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's certificate authority: %w", err)
	}
	private, err := x509.ParsePKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("read the key of the cluster's certificate authority: %w", err)
	}
	ec, ok := private.(*ecdsa.PrivateKey)
	if !ok || !ec.PublicKey.Equal(ca.PublicKey) {
		return nil, errors.New("the key of the cluster's certificate authority doesn't match its certificate")
	}
	return &Authority{CA: ca, key: ec}, nil
}

// SetRotationCerts stores the certificates of a CA rotation, all in DER. endorsement is the certificate in which the previous CA
// names this CA as its successor. trusted are the other CAs that are still trusted.
func (a *Authority) SetRotationCerts(endorsement []byte, trusted ...[]byte) error {
	a.endorsement, a.trusted = nil, nil
	if len(endorsement) > 0 {
		cert, err := x509.ParseCertificate(endorsement)
		if err != nil {
			return fmt.Errorf("read the endorsement of the cluster's certificate authority: %w", err)
		}
		a.endorsement = cert
	}
	for _, der := range trusted {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return fmt.Errorf("read the certificate authority that is being replaced: %w", err)
		}
		a.trusted = append(a.trusted, cert)
	}
	return nil
}

// Issue signs a certificate for a node's public key, and returns it with the CA certificates that the node needs.
func (a *Authority) Issue(public any, name Name, now time.Time) (Credential, error) {
	cert, err := a.Sign(public, name, now)
	if err != nil {
		return Credential{}, err
	}
	return credential(cert, a.CA, a.endorsement, a.trusted), nil
}

// credential returns a node's DER certificate together with the DER of its CAs. endorsement may be nil.
func credential(cert []byte, ca, endorsement *x509.Certificate, trusted []*x509.Certificate) Credential {
	c := Credential{Cert: cert, CA: ca.Raw}
	if endorsement != nil {
		c.Endorsement = endorsement.Raw
	}
	for _, t := range trusted {
		c.Trusted = append(c.Trusted, t.Raw)
	}
	return c
}

// IsOrReplaces reports whether ca is the certificate of this CA, or of an earlier CA that this CA replaces.
func (a *Authority) IsOrReplaces(ca []byte) bool {
	return bytes.Equal(a.CA.Raw, ca) || slices.Contains(formerOf(a.endorsement), sha256.Sum256(ca))
}

// Sign returns a certificate in DER for a node's public key.
func (a *Authority) Sign(public any, name Name, now time.Time) ([]byte, error) {
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{Organization: []string{"atoll"}, CommonName: name.NodeID},
		NotBefore: now.Add(-clockSlop), NotAfter: now.Add(certLife), URIs: name.uris(),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, a.CA, public, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign the certificate of node %q: %w", name.NodeID, err)
	}
	return cert, nil
}

// ReadRequest checks a node's PKCS #10 request and returns its public key, with the SHA-256 of its PKIX form.
func ReadRequest(der []byte) (public *ecdsa.PublicKey, sum [sha256.Size]byte, err error) {
	r, err := x509.ParseCertificateRequest(der)
	if err == nil {
		err = r.CheckSignature()
	}
	if err != nil {
		return nil, sum, fmt.Errorf("request: not a signed PKCS #10 request: %w", err)
	}
	public, ok := r.PublicKey.(*ecdsa.PublicKey)
	if !ok || public.Curve != elliptic.P256() {
		return nil, sum, errors.New("request: the key must be ECDSA on P-256")
	}
	return public, sha256.Sum256(r.RawSubjectPublicKeyInfo), nil
}

// serial returns a random serial number for a certificate.
func serial() *big.Int {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never fails
	b[0] &= 0x7f
	return new(big.Int).SetBytes(b)
}
