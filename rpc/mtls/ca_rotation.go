package mtls

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// ErrReplaced means that the cluster replaced its CA while this process was away, so no node accepts this process's
// certificate any more.
var ErrReplaced = errors.New("the cluster has replaced its certificate authority and no longer accepts this node's certificate: " +
	"invite the node again (atoll node invite --for ID), and start it with the new token as --join-token")

// An endorsement is a certificate in which a CA names its successor. Its URIs have the form atoll://<cluster
// id>/<kind>/<SHA-256 of a CA's certificate in hex>, with these kinds.
const (
	uriEndorsed = "authority" // The successor CA.
	uriReplaced = "replaces"  // An earlier CA that the successor replaces.
)

// formerMax limits how many earlier CAs are listed in an endorsement, the certificate in which a CA names its
// successor. The newest CAs are listed.
const formerMax = 64

// Endorse returns an endorsement in DER: a certificate by which this CA names next as its successor, so that a node
// that trusts this CA can trust next. It has the form of a leaf certificate, because this CA's path length constraint
// allows no intermediate CAs. Its URIs are not a valid node name.
func (a *Authority) Endorse(next *x509.Certificate, clusterID string, now time.Time) ([]byte, error) {
	uri := func(kind string, sum [sha256.Size]byte) *url.URL {
		return &url.URL{Scheme: "atoll", Host: clusterID, Path: "/" + kind + "/" + hex.EncodeToString(sum[:])}
	}
	former := append([][sha256.Size]byte{sha256.Sum256(a.CA.Raw)}, formerOf(a.endorsement)...)
	uris := []*url.URL{uri(uriEndorsed, sha256.Sum256(next.Raw))}
	for _, sum := range former[:min(len(former), formerMax)] {
		uris = append(uris, uri(uriReplaced, sum))
	}
	template := &x509.Certificate{
		SerialNumber: serial(), Subject: pkix.Name{Organization: []string{"atoll"}, CommonName: clusterID},
		NotBefore: now.Add(-clockSlop), NotAfter: a.CA.NotAfter, URIs: uris, KeyUsage: x509.KeyUsageDigitalSignature,
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, a.CA, next.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("endorse the next certificate authority: %w", err)
	}
	return cert, nil
}

// sumsOf returns the CA hashes in a certificate's URIs of the given kind.
func sumsOf(cert *x509.Certificate, kind string) (sums [][sha256.Size]byte) {
	if cert == nil {
		return nil
	}
	for _, u := range cert.URIs {
		text, ok := strings.CutPrefix(u.Path, "/"+kind+"/")
		b, err := hex.DecodeString(text)
		if u.Scheme == "atoll" && ok && err == nil && len(b) == sha256.Size {
			sums = append(sums, [sha256.Size]byte(b))
		}
	}
	return sums
}

// formerOf returns the hashes of the replaced CAs, newest first. It reads them from an endorsement, the certificate in
// which a CA names its successor.
func formerOf(endorsement *x509.Certificate) [][sha256.Size]byte {
	return sumsOf(endorsement, uriReplaced)
}

// endorses reports whether endorsement is a valid statement, signed by the CA "by", that the CA "of" is its successor
// in the given cluster.
func endorses(endorsement, by, of *x509.Certificate, clusterID string, now time.Time) bool {
	if endorsement == nil || endorsement.IsCA || now.After(by.NotAfter) {
		return false
	}
	sums := sumsOf(endorsement, uriEndorsed)
	return len(sums) == 1 && sums[0] == sha256.Sum256(of.Raw) && endorsement.URIs[0].Host == clusterID && endorsement.CheckSignatureFrom(by) == nil
}

// endorsedAmong searches a peer's certificates for a CA that a trusted CA has named as its successor. It returns the
// successor and that trusted CA, or nil if it finds no such pair.
func endorsedAmong(certs, trusted []*x509.Certificate, clusterID string, now time.Time) (next, by *x509.Certificate) {
	for _, endorsement := range certs[min(1, len(certs)):] {
		for _, of := range certs[1:] {
			for _, by := range trusted {
				if of.IsCA && endorses(endorsement, by, of, clusterID, now) {
					return of, by
				}
			}
		}
	}
	return nil, nil
}

// presentedMax limits how many of a peer's certificates are examined. A peer needs four during a CA rotation: its own, the
// new CA's, the old CA's, and the certificate in which the old CA names its successor.
const presentedMax = 4

// verifyPeer verifies a peer of the same cluster.
func (m *material) verifyPeer(certs []*x509.Certificate, now time.Time) (Peer, error) {
	certs = certs[:min(len(certs), presentedMax)]
	p, err := verify(certs, m.pool, now)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](err); unknown {
		p, err = m.verifyUntrustedCAPeer(certs, now, err)
	}
	if err == nil && p.ClusterID != m.peer.ClusterID {
		err = fmt.Errorf("%w: it belongs to cluster %s, but this node belongs to cluster %s", ErrForeign, p.ClusterID, m.peer.ClusterID)
	}
	return p, err
}

// verifyUntrustedCAPeer verifies a peer whose CA is not trusted. That CA may be the successor of this process's CA, or a
// predecessor that was replaced.
func (m *material) verifyUntrustedCAPeer(certs []*x509.Certificate, now time.Time, unknown error) (Peer, error) {
	next, by := endorsedAmong(certs, m.trusted, m.peer.ClusterID, now)
	if next == nil {
		for _, cert := range certs[1:] {
			if m.isPredecessor(sha256.Sum256(cert.Raw)) {
				return Peer{}, fmt.Errorf("%w any more: its certificate was signed by an authority that the cluster has replaced", ErrForeign)
			}
		}
		return Peer{}, unknown
	}
	pool := x509.NewCertPool()
	pool.AddCert(next)
	p, err := verify(certs, pool, now)
	p.endorser = sha256.Sum256(by.Raw)
	if err == nil && by.Equal(m.ca) && !presents(certs, m.ca) {
		return p, ErrReplaced // The peer no longer trusts this process's CA.
	}
	return p, err
}

func presents(certs []*x509.Certificate, ca *x509.Certificate) bool {
	return slices.ContainsFunc(certs[1:], ca.Equal)
}

// isPredecessor reports whether the given CA is a predecessor of this process's CA, even if both are still trusted.
func (m *material) isPredecessor(authority [sha256.Size]byte) bool {
	return slices.Contains(formerOf(m.endorsement), authority)
}

// IsPredecessorCA reports whether a CA, given by the SHA-256 of its certificate, is a predecessor of this process's CA.
func (i *Identity) IsPredecessorCA(authority [sha256.Size]byte) bool {
	m := i.current.Load()
	return m != nil && m.isPredecessor(authority)
}

// RestrictTrust reduces the trusted CAs to those in authorities, the cluster's list of CA certificates in DER. The list may be
// older than this process's certificate. So RestrictTrust never adds a CA, and does nothing if the list lacks this process's
// own CA. Connections to peers that are no longer trusted are closed within CutWait.
func (i *Identity) RestrictTrust(authorities [][]byte) error {
	m := i.current.Load()
	if m == nil || len(m.trusted) == 1 || !contains(authorities, m.ca.Raw) {
		return nil
	}
	c := credential(m.leaf.Raw, m.ca, m.endorsement, m.trusted[1:])
	c.Trusted = slices.DeleteFunc(c.Trusted, func(ca []byte) bool { return !contains(authorities, ca) })
	if len(c.Trusted) == len(m.trusted)-1 {
		return nil
	}
	return i.Install(c)
}

func contains(list [][]byte, b []byte) bool {
	return slices.ContainsFunc(list, func(of []byte) bool { return bytes.Equal(of, b) })
}
