package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/logqueue"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc/metric"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// scrapesMax limits concurrent scrapes. Any more get a 503.
const scrapesMax = 4

// newRegistry returns a registry with the metrics of the process, its certificates and its nodes. meta and data may be
// nil.
func newRegistry(log *logqueue.Queue, certs func() certificates, meta *metadata.Node, data *datanode.Node, namespaces int) (*prometheus.Registry, error) {
	list := []prometheus.Collector{
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		metric.New([]string{"version", "goversion"}, func(emit func(bool, ...string)) { emit(true, cli.Version, runtime.Version()) },
			metric.Of("atoll_build_info", "Always 1. The labels give the version of the program.", metric.Bool)),
		logMetrics(log),
		certificateMetrics(certs),
	}
	if meta != nil {
		list = append(list, meta.Metrics()...)
	}
	if data != nil {
		list = append(list, data.Metrics(namespaces)...)
	}
	r := prometheus.NewPedanticRegistry()
	var errs []error
	for _, c := range list {
		errs = append(errs, r.Register(c))
	}
	return r, errors.Join(errs...)
}

// listenMetrics listens on metrics-addr. It returns nil if that is not set.
func (n *node) listenMetrics(ctx context.Context) (net.Listener, error) {
	addr := n.config.Text("metrics-addr")
	if addr == "" {
		return nil, nil
	}
	l, err := listenAddr(ctx, n.config.Machine, "metrics-addr", addr)
	if err != nil {
		return nil, err
	}
	if !isLoopback(l.Addr()) {
		if !n.config.Bool("allow-plaintext") {
			return nil, errors.Join(fmt.Errorf("--metrics-addr (%s): %s is not a loopback address, and its traffic would be unencrypted and unauthenticated: "+
				"put a proxy in front of it, or allow it with --allow-plaintext",
				config.EnvName("metrics-addr"), addr), l.Close())
		}
		n.log.Warn("serving metrics on a non-loopback address: anyone who can reach it can read the names and usage of namespaces", "addr", l.Addr().String())
	}
	return l, nil
}

// serveMetrics answers /metrics until the context ends.
func (n *node) serveMetrics(ctx context.Context) error {
	r, err := newRegistry(n.logQueue, n.certificates, n.meta, n.data, int(n.config.Int("metrics-namespaces")))
	if err != nil {
		return errors.Join(err, n.lis.metrics.Close())
	}
	errorLog := slog.NewLogLogger(n.log.Handler(), slog.LevelWarn)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{
		ErrorLog: errorLog, ErrorHandling: promhttp.HTTPErrorOnError, MaxRequestsInFlight: scrapesMax,
	}))
	return n.serveHTTP(ctx, n.lis.metrics, &http.Server{Handler: mux, ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 2 * time.Minute})
}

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
