// Package mtls authenticates the nodes of a cluster to each other. It provides the cluster's own certificate authority
// (CA), the join tokens with which new nodes get a certificate, mutual TLS 1.3, and the authorization of gRPC methods
// by role.
//
// A certificate names a node, its cluster and its roles in URIs: atoll://<cluster id>/<role>/<node id>. Host names are
// ignored, because a node may move.
package mtls

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/ident"
)

// The errors of this package.
var (
	// ErrNoIdentity means that the process has no certificate yet.
	ErrNoIdentity = errors.New("this node has no cluster certificate yet")
	// ErrForeign means that the peer's certificate was not issued by this cluster.
	ErrForeign = errors.New("the peer is not a member of this cluster")
	// ErrToken means that a string is not a valid join token.
	ErrToken = errors.New("not a join token")
	// ErrDamage means that the node's key file or certificate file is unusable.
	ErrDamage = errors.New("the node's certificate is damaged")
)

// Role is a node's role: metadata node or data node.
type Role = atollpb.NodeRole

// The roles.
const (
	Meta = atollpb.NodeRole_NODE_ROLE_META
	Data = atollpb.NodeRole_NODE_ROLE_DATA
)

// RoleWord returns a role's name as it appears in certificates and messages.
func RoleWord(r Role) string {
	switch r {
	case Meta:
		return "meta"
	case Data:
		return "data"
	}
	return "unknown"
}

// Name is the identity of a node, as stated in its certificate.
type Name struct {
	ClusterID string
	NodeID    string
	Roles     []Role
}

// Has reports whether the node has a role.
func (n Name) Has(r Role) bool { return slices.Contains(n.Roles, r) }

func (n Name) equal(other Name) bool {
	return n.ClusterID == other.ClusterID && n.NodeID == other.NodeID && slices.Equal(n.Roles, other.Roles)
}

// uris encodes the name as certificate URIs, one per role.
func (n Name) uris() []*url.URL {
	var list []*url.URL
	for _, r := range n.Roles {
		list = append(list, &url.URL{Scheme: "atoll", Host: n.ClusterID, Path: "/" + RoleWord(r) + "/" + n.NodeID})
	}
	return list
}

// NameOf returns the node identity that a certificate's URIs state. It fails if they name no node, or more than one
// node.
func NameOf(cert *x509.Certificate) (Name, error) {
	var n Name
	for _, u := range cert.URIs {
		word, node, ok := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
		if u.Scheme != "atoll" || !ok || ident.Check(node) != nil || ident.Check(u.Host) != nil {
			return Name{}, fmt.Errorf("%w: its certificate has the name %q", ErrForeign, u)
		}
		var role Role
		for _, r := range []Role{Meta, Data} {
			if RoleWord(r) == word {
				role = r
			}
		}
		switch {
		case role == 0:
			return Name{}, fmt.Errorf("%w: its certificate has the unknown role %q", ErrForeign, word)
		case n.NodeID != "" && (n.NodeID != node || n.ClusterID != u.Host):
			return Name{}, fmt.Errorf("%w: its certificate names two nodes", ErrForeign)
		}
		n.ClusterID, n.NodeID, n.Roles = u.Host, node, append(n.Roles, role)
	}
	if n.NodeID == "" {
		return Name{}, fmt.Errorf("%w: its certificate names no node", ErrForeign)
	}
	return n, nil
}

// Peer is the authenticated other end of a connection. The zero value is a peer that presented no certificate.
type Peer struct {
	Name
	KeySHA256 [sha256.Size]byte // SHA-256 of the public key's PKIX encoding.
	PublicKey any
	NotAfter  time.Time         // When the peer's certificate expires.
	Authority [sha256.Size]byte // SHA-256 of the DER certificate of the CA that signed the peer's certificate.

	endorser [sha256.Size]byte // The trusted CA that has endorsed Authority, if Authority itself was not trusted at the handshake.
}

// HasCertificate reports whether the peer has presented a certificate.
func (p Peer) HasCertificate() bool { return p.NodeID != "" }

func peerOf(cert *x509.Certificate) (Peer, error) {
	n, err := NameOf(cert)
	if err != nil {
		return Peer{}, err
	}
	return Peer{Name: n, KeySHA256: sha256.Sum256(cert.RawSubjectPublicKeyInfo), PublicKey: cert.PublicKey, NotAfter: cert.NotAfter}, nil
}

// AppendLife appends the validity period of c, the certificate of the named port, to list. It does nothing if c is nil.
func AppendLife(list []*atollpb.CertificateLife, port string, c *x509.Certificate) []*atollpb.CertificateLife {
	if c == nil {
		return list
	}
	return append(list, &atollpb.CertificateLife{Port: port, NotBeforeMs: c.NotBefore.UnixMilli(), NotAfterMs: c.NotAfter.UnixMilli()})
}
