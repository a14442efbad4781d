package mtls

import (
	"crypto/x509"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// AppendLife appends the validity period of c, the certificate of the named port, to list. It does nothing if c is nil.
func AppendLife(list []*atollpb.CertificateLife, port string, c *x509.Certificate) []*atollpb.CertificateLife {
	if c == nil {
		return list
	}
	return append(list, &atollpb.CertificateLife{Port: port, NotBeforeMs: c.NotBefore.UnixMilli(), NotAfterMs: c.NotAfter.UnixMilli()})
}
