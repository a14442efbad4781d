package mtls

import (
	"context"
	"crypto/sha256"
	"net"

	"github.com/atolldb/atoll/rpc"
)

// Deprecated: Use SetRotationCerts.
func (a *Authority) Follow(endorsement []byte, trusted ...[]byte) error {
	return a.SetRotationCerts(endorsement, trusted...)
}

// Deprecated: Use IsOrReplaces.
func (a *Authority) Succeeds(ca []byte) bool { return a.IsOrReplaces(ca) }

// Deprecated: Use IsPredecessorCA.
func (i *Identity) Replaced(authority [sha256.Size]byte) bool { return i.IsPredecessorCA(authority) }

// Deprecated: Use RestrictTrust.
func (i *Identity) Trust(authorities [][]byte) error { return i.RestrictTrust(authorities) }

// Deprecated: Use OwnName.
func (i *Identity) Own() (Peer, bool) { return i.OwnName() }

// Deprecated: Use CertificateRequest.
func (i *Identity) Request() ([]byte, error) { return i.CertificateRequest() }

// Deprecated: Use NeedsRenewal.
func (i *Identity) Due() bool { return i.NeedsRenewal() }

// Deprecated: Use StoreAuthority.
func (i *Identity) KeepAuthority(a *Authority) error { return i.StoreAuthority(a) }

// Deprecated: Use StoredAuthority.
func (i *Identity) KeptAuthority() (*Authority, error) { return i.StoredAuthority() }

// Deprecated: Use HasCertificate.
func (p Peer) Known() bool { return p.HasCertificate() }

// Deprecated: Use CACertificate.
func (i *Identity) Authority() []byte { return i.CACertificate() }

// Deprecated: Use AcceptFunc.
func (i *Identity) Accept(refused func(remote net.Addr, err error)) func(context.Context, net.Conn) (net.Conn, rpc.Part, error) {
	return i.AcceptFunc(refused)
}

// Deprecated: Use AcceptFuncWithOptions.
func (i *Identity) AcceptWith(o AcceptOptions) func(context.Context, net.Conn) (net.Conn, rpc.Part, error) {
	return i.AcceptFuncWithOptions(o)
}
