package importer

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// replicaUser creates a user with the ACL permissions that docs/migrate.md requires.
const replicaUser = "ACL SETUSER mover on >secret +psync +replconf +ping +info +auth"

// certify creates a self-signed certificate for each host name or IP address. It returns the redis-server options for each
// certificate, and a client configuration that trusts all of them.
func certify(t *testing.T, names ...string) (options [][]string, trust *tls.Config) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	var all []byte
	for _, name := range names {
		public, private, err := ed25519.GenerateKey(rand.Reader)
		must(err)
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{name}}
		if ip := net.ParseIP(name); ip != nil {
			template.DNSNames, template.IPAddresses = nil, []net.IP{ip}
		}
		cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		must(err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		must(err)
		text, file := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), filepath.Join(dir, name)
		all = append(all, text...)
		must(os.WriteFile(file, append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
		options = append(options, []string{"--tls-cert-file", file, "--tls-key-file", file, "--tls-ca-cert-file", filepath.Join(dir, "all"), "--tls-auth-clients", "no"})
	}
	must(os.WriteFile(filepath.Join(dir, "all"), all, 0o600))
	trust = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	trust.RootCAs.AppendCertsFromPEM(all)
	return options, trust
}

func address(t *testing.T, text string, trust *tls.Config) Address {
	t.Helper()
	a, err := ParseAddress(text, trust)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// The documented ACL permissions are sufficient. If one is missing, the import fails with an error that names it.
func TestSourceUser(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	s.do("SET a 1", replicaUser)
	newMove(t, address(t, "redis://mover:wrong@"+s.addr.Host, nil)).stops("WRONGPASS")
	m := newMove(t, address(t, "redis://mover:secret@"+s.addr.Host, nil))
	m.finishes(1)
	m.replace = true
	for _, right := range []string{"psync", "replconf", "info"} {
		s.do(replicaUser + " -" + right)
		m.stops("+" + right)
	}
}

// The import fails if the source's certificate is untrusted, or was issued for another name.
func TestSourceTLS(t *testing.T) {
	t.Parallel()
	options, trust := certify(t, "127.0.0.1")
	s := startSource(t, "--tls-port", options[0]...)
	s.do("SET a 1")
	url := "rediss://" + s.addr.Host
	newMove(t, address(t, url, trust)).finishes(1)
	newMove(t, address(t, url, nil)).stops("certificate")
	trust.ServerName = "other.example"
	newMove(t, address(t, url, trust)).stops("certificate")
}

// A shard's certificate may be issued for the name that the user gave (like the first shard's), for the shard's address, or for
// the host name that the shard announces.
func TestClusterTLS(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"127.0.0.1", "high.example"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options, trust := certify(t, "low.example", name)
			low := startSource(t, "--tls-port", append(options[0], "--cluster-enabled", "yes", "--tls-cluster", "yes")...)
			high := startSource(t, "--tls-port", append(options[1], "--cluster-enabled", "yes", "--tls-cluster", "yes", "--cluster-announce-hostname", "high.example")...)
			meet(t, low, high)
			await(t, "the announced name", func() bool { return strings.Contains(low.do("CLUSTER NODES"), "high.example") })
			for _, s := range []*source{low, high} {
				s.do(replicaUser + " +cluster|nodes")
			}
			trust.ServerName = "low.example"
			newMove(t, address(t, "rediss://mover:secret@"+low.addr.Host, trust)).finishes(2)
		})
	}
}
