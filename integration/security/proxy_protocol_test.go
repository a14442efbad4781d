package security

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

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
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	cluster.NeedProgram(t, "haproxy")
	cert, key := cluster.SelfSigned(t, t.TempDir())
	conf := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	conf.RootCAs.AppendCertsFromPEM([]byte(cluster.ReadText(cert)))
	tlsAddr := porttest.Addr(t)
	s := cluster.StartServer(t, "--trusted-proxies", "2001:db8::/64,127.0.0.0/8", "--resp-tls-addr", tlsAddr, "--resp-tls-cert", cert, "--resp-tls-key", key)
	token := s.CreateNamespace("shop")
	for _, options := range []string{"send-proxy check", "send-proxy-v2 check", "send-proxy-v2 proxy-v2-options crc32c"} {
		for server, conf := range map[string]*tls.Config{s.RESPAddr: nil, tlsAddr: conf} {
			addr := cluster.StartHAProxy(t, options, server)
			c, own := dialBalancer(t, addr, conf)
			if err := c.Get(t.Context(), "k").Err(); !redis.HasErrorPrefix(err, "NOAUTH") {
				t.Errorf("%s, TLS %t: without a token: %v", options, conf != nil, err)
			}
			cluster.Must(t, c.Auth(t.Context(), token).Err())
			if info, err := c.ClientInfo(t.Context()).Result(); err != nil || info.Addr != own || info.LAddr != addr {
				t.Errorf("%s, TLS %t: got %+v, %v, want the addresses %s and %s", options, conf != nil, info, err, own, addr)
			}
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
	for _, options := range []string{"send-proxy", "send-proxy-v2"} {
		c, err := cluster.DialRaw(cluster.StartHAProxy(t, options, s.RESPAddr))
		cluster.Must(t, err)
		t.Cleanup(c.Close)
		session := cluster.Session{RawClient: c, T: t}
		session.Expect("SET k v", "trusted-proxies")
		session.ExpectClosed()
	}
	s.WaitLog("trusted-proxies")
	cluster.OpenSession(t, s, "").Expect("EXISTS k", "0")
}

func TestInvalidTrustedProxyFailsTheStart(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.NewProcess(t, "server", "--trusted-proxies", "192.0.2.7,192.0.2.0/33")
		s.Start()
		s.WaitFailure(`"192.0.2.0/33" is not an IP address`)
		if names, _ := filepath.Glob(filepath.Join(s.Dir, "data", "*")); len(names) > 0 {
			t.Errorf("the data node has created %v", names)
		}
	})
}
