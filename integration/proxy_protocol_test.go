package integration

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// startBalancer runs HAProxy with one port for each server, which is an address with HAProxy's options for it. It returns
// the ports' addresses.
func startBalancer(t *testing.T, servers ...string) []string {
	t.Helper()
	addrs := porttest.Addrs(t, len(servers))
	var config strings.Builder
	config.WriteString("global\n  maxconn 100\ndefaults\n  mode tcp\n  timeout connect 1m\n  timeout client 1m\n  timeout server 1m\n")
	for i, server := range servers {
		fmt.Fprintf(&config, "listen port%d\n  bind %s\n  server atoll %s\n", i, addrs[i], server)
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	cluster.Must(t, os.WriteFile(file, []byte(config.String()), 0o600))
	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", file)
	cmd.Stderr = t.Output()
	cluster.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context has killed it.
	for _, addr := range addrs {
		cluster.WaitFor(t, func() bool {
			c, err := net.Dial("tcp", addr)
			return err == nil && c.Close() == nil
		})
	}
	return addrs
}

// dialBalancer returns a client with one connection, and that connection's local address. conf is nil without TLS.
func dialBalancer(t *testing.T, addr string, conf *tls.Config) (*redis.Conn, string) {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	cluster.Must(t, err)
	if conf != nil {
		nc = tls.Client(nc, conf)
	}
	client := cluster.NewRedis(&redis.Options{
		Dialer:     func(context.Context, string, string) (net.Conn, error) { return nc, nil },
		MaxRetries: -1, Protocol: 2, ReadTimeout: cluster.ReadyWait,
	})
	t.Cleanup(func() { _ = client.Close() })
	return client.Conn(), nc.LocalAddr().String()
}

// A node behind HAProxy sees the client's own address, and asks for a token although both are on its host.
func TestBehindHAProxy(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.NeedProgram(t, "haproxy")
	cert, key := selfSigned(t, t.TempDir())
	conf := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	conf.RootCAs.AppendCertsFromPEM([]byte(cluster.ReadText(cert)))
	tlsAddr := porttest.Addr(t)
	s := cluster.StartServer(t, "--trusted-proxies", "2001:db8::/64,127.0.0.0/8", "--resp-tls-addr", tlsAddr, "--resp-tls-cert", cert, "--resp-tls-key", key)
	token := s.CreateNamespace("shop")
	var servers []string
	for _, options := range []string{" send-proxy check", " send-proxy-v2 check", " send-proxy-v2 proxy-v2-options crc32c"} {
		servers = append(servers, s.RESPAddr+options, tlsAddr+options)
	}
	for i, addr := range startBalancer(t, servers...) {
		c, own := dialBalancer(t, addr, []*tls.Config{nil, conf}[i%2])
		if err := c.Get(t.Context(), "k").Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
			t.Errorf("%s: without a token: %v", servers[i], err)
		}
		cluster.Must(t, c.Auth(t.Context(), token).Err())
		if info, err := c.ClientInfo(t.Context()).Result(); err != nil || info.Addr != own || info.LAddr != addr {
			t.Errorf("%s: got %+v, %v, want the addresses %s and %s", servers[i], info, err, own, addr)
		}
	}
	if strings.Contains(s.Log(), "PROXY") {
		t.Error("the node has warned of a header")
	}
}

func TestHAProxyThatIsNotTrusted(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.NeedProgram(t, "haproxy")
	s := cluster.StartServer(t)
	for _, addr := range startBalancer(t, s.RESPAddr+" send-proxy", s.RESPAddr+" send-proxy-v2") {
		c, err := cluster.DialRaw(addr)
		cluster.Must(t, err)
		t.Cleanup(c.Close)
		session := rawSession{c, t}
		session.expect("SET k v", "trusted-proxies")
		session.expectClosed()
	}
	s.WaitLog("trusted-proxies")
	openSession(t, s, "").expect("EXISTS k", "0")
}

func TestInvalidTrustedProxyFailsTheStart(t *testing.T) {
	t.Parallel()
	s := cluster.NewProcess(t, "server", "--trusted-proxies", "192.0.2.7,192.0.2.0/33")
	s.Start()
	s.WaitFailure(`"192.0.2.0/33" is not an IP address`)
	if names, _ := filepath.Glob(filepath.Join(s.Dir, "data", "*")); len(names) > 0 {
		t.Errorf("the data node has created %v", names)
	}
}
