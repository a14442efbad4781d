package server

import (
	"crypto/x509"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// certificates are those that a process shows at its ports, by the port's word, and the cluster's authority.
type certificates map[string]*x509.Certificate

// certificates returns those in use at this moment: they are renewed while the process runs.
func (n *node) certificates() certificates {
	all := certificates{}
	all["cluster"], all["authority"] = n.identity.Certificates()
	all["http"] = leafOf(n.httpCerts)
	if n.data != nil {
		all["resp"] = leafOf(n.data.Certificates())
	}
	return all
}

// leafOf returns the certificate of files, nil if there are none.
func leafOf(c *tlsfiles.Certificates) *x509.Certificate {
	if c == nil {
		return nil
	}
	return c.Current().Certificates[0].Leaf
}

// certificateMetrics tell when certificates begin and end, so that an alert knows which part of their life is left.
func certificateMetrics(read func() certificates) prometheus.Collector {
	return metric.New([]string{"certificate"}, func(emit func(*x509.Certificate, ...string)) {
		for of, c := range read() {
			if c != nil {
				emit(c, of)
			}
		}
	},
		metric.Of("atoll_tls_not_before_seconds", "When the certificate begins, in Unix time: that of the cluster port, of the cluster's authority, or of the RESP or HTTP port.",
			func(c *x509.Certificate) float64 { return float64(c.NotBefore.Unix()) }),
		metric.Of("atoll_tls_not_after_seconds", "When the certificate ends, in Unix time.",
			func(c *x509.Certificate) float64 { return float64(c.NotAfter.Unix()) }))
}
