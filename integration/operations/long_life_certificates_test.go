package operations

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/rpc/porttest"
)

// The manual promises these times for a node's certificate.
const (
	certificateLife    = 90 * oneDay
	certificateRenewal = 60 * oneDay
)

// lifeCertificates follows the nodes' own certificates, and replaces those of the clients' ports as cert-manager would.
type lifeCertificates struct {
	t         *testing.T
	dir       string
	cert, key string // The files of the clients' ports.

	expiries map[*cluster.Process][]time.Time // Of each certificate that a node has had.
}

func newLifeCertificates(t *testing.T) *lifeCertificates {
	c := &lifeCertificates{t: t, dir: t.TempDir(), expiries: map[*cluster.Process][]time.Time{}}
	c.replaceClientFiles()
	return c
}

func (c *lifeCertificates) replaceClientFiles() {
	c.cert, c.key = cluster.SelfSignedBetween(c.t, c.dir, time.Now().Add(-time.Minute), time.Now().Add(certificateLife))
}

// prepare gives a data node a TLS port for Redis clients, and a separate metadata node an admin API with TLS.
func (c *lifeCertificates) prepare(p *cluster.Process) {
	if p.Kind == "meta" {
		p.Args = append(p.Args, "--http-tls-cert", c.cert, "--http-tls-key", c.key)
		return
	}
	p.Args = append(p.Args, "--resp-tls-addr", porttest.Addr(c.t), "--resp-tls-cert", c.cert, "--resp-tls-key", c.key)
}

// check requires that no node's certificate is due for renewal, and that the clients' ports present the newest files.
func (c *lifeCertificates) check(nodes []*cluster.Process) {
	for _, p := range nodes {
		var expiry time.Time
		awaitSlowly(p, "holding a renewed certificate", func(context.Context) error {
			expiry = nodeCertificate(c.t, p).NotAfter
			if time.Until(expiry) < certificateLife-certificateRenewal {
				return fmt.Errorf("its certificate expires in %v", time.Until(expiry))
			}
			return nil
		})
		if seen := c.expiries[p]; len(seen) == 0 || !seen[len(seen)-1].Equal(expiry) {
			c.expiries[p] = append(seen, expiry)
		}
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cluster.ReadText(c.cert)))
	for _, p := range nodes {
		addr := cmp.Or(cluster.FlagValue(p.Args, "--resp-tls-addr"), p.HTTPAddr)
		awaitSlowly(p, "presenting the newest TLS files", func(ctx context.Context) error {
			conn, err := cluster.Machine().DialTLS(ctx, "tcp", addr, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", MinVersion: tls.VersionTLS12})
			if err != nil {
				return err
			}
			return conn.Close()
		})
	}
}

// checkRenewalCounts requires that no node has renewed more or less often than it should.
func (c *lifeCertificates) checkRenewalCounts(age time.Duration) {
	for p, expiries := range c.expiries {
		renewals := len(expiries) - 1
		c.t.Logf("%s has renewed its certificate %d times", p.Computer.Name, renewals)
		if want := int(age / certificateRenewal); renewals != want {
			c.t.Errorf("%s has had certificates that expire at %v, want %d renewals", p.Computer.Name, expiries, want)
		}
	}
}

// nodeCertificate returns the certificate with which a node authenticates to the others.
func nodeCertificate(t *testing.T, p *cluster.Process) *x509.Certificate {
	text := cluster.ReadText(filepath.Join(p.Dir, "tls", "node.crt"))
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		t.Fatalf("%s has no certificate: %s", p.Computer.Name, text)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	cluster.Must(t, err)
	return cert
}
