package server

import (
	"crypto/x509"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// certificates are a process's certificates by metric label: one for each TLS port, and the cluster's CA.
type certificates map[string]*x509.Certificate

// certificates returns the certificates in use now. They are renewed while the process runs.
func (n *node) certificates() certificates {
	all := certificates{}
	all["cluster"], all["authority"] = n.identity.Certificates()
	all["http"] = leafOf(n.httpCerts)
	if n.data != nil {
		all["resp"] = leafOf(n.data.Certificates())
	}
	return all
}

// leafOf returns the current leaf certificate of c, or nil if c is nil.
func leafOf(c *tlsfiles.Certificates) *x509.Certificate {
	if c == nil {
		return nil
	}
	return c.Current().Certificates[0].Leaf
}

// certificateMetrics exports the validity period of each certificate, so that an alert can compute the fraction of its
// lifetime that is left.
func certificateMetrics(read func() certificates) prometheus.Collector {
	return metric.New([]string{"certificate"}, func(emit func(*x509.Certificate, ...string)) {
		for of, c := range read() {
			if c != nil {
				emit(c, of)
			}
		}
	},
		metric.Of("atoll_tls_not_before_seconds", "Unix time at which the certificate becomes valid. Covers the certificates of the cluster port, the cluster's certificate authority, and the RESP and HTTP ports.",
			func(c *x509.Certificate) float64 { return float64(c.NotBefore.Unix()) }),
		metric.Of("atoll_tls_not_after_seconds", "Unix time at which the certificate expires.",
			func(c *x509.Certificate) float64 { return float64(c.NotAfter.Unix()) }))
}
