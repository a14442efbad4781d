package mtls

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func newSecret(t *testing.T, letter string) *ClusterSecret {
	t.Helper()
	s, err := NewClusterSecret(strings.Repeat(letter, ClusterSecretBytesMin))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// listenWith returns the address of a cluster port, and a channel with the errors of the connections that it refuses.
func listenWith(t *testing.T, i *Identity, o AcceptOptions) (addr string, mux *rpc.Mux, refused chan error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	refused = make(chan error, 64)
	o.Refused = func(_ net.Addr, err error) { refused <- err }
	mux = rpc.SplitBy(l, i.AcceptFuncWithOptions(o))
	t.Cleanup(func() { _ = mux.Close() })
	return l.Addr().String(), mux, refused
}

func TestClusterSecret(t *testing.T) {
	empty, err := OpenIdentity(t.TempDir()) // It has no certificate.
	if err != nil {
		t.Fatal(err)
	}
	addr, mux, refused := listenWith(t, empty, AcceptOptions{Secret: newSecret(t, "a")})
	conn, err := newSecret(t, "a").Dial(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	defer time.AfterFunc(time.Minute, func() { _ = mux.Close() }).Stop() // Don't wait for ever if the server has refused.
	accepted, err := mux.BootstrapListener().Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()

	other := newSecret(t, "b")
	if _, err := other.Dial(t.Context(), addr); !errors.Is(err, ErrOtherSecret) {
		t.Errorf("with another secret: %v", err)
	}
	<-refused
	// The server checks too, whatever the client thinks of it.
	careless := other.config.Clone()
	careless.VerifyConnection = nil
	if conn, err := tls.Dial("tcp", addr, careless); err == nil {
		defer conn.Close()
	}
	select {
	case err := <-refused:
		if !errors.Is(err, ErrOtherSecret) {
			t.Errorf("the server refuses with %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the server accepts another secret")
	}

	addr, _, _ = listenWith(t, newCluster(t, "c1", time.Now()).identity("m1", time.Now(), Meta), AcceptOptions{})
	if _, err := other.Dial(t.Context(), addr); err == nil || !strings.Contains(err.Error(), "not a metadata node with a cluster-secret") {
		t.Errorf("at a node without a secret: %v", err)
	}
}

// TestMisdirectedCall checks that a gRPC client tells the server which name it has dialed.
func TestMisdirectedCall(t *testing.T) {
	c := newCluster(t, "c1", time.Now())
	addr, _, refused := listenWith(t, c.identity("m1", time.Now(), Meta), AcceptOptions{Misdirected: func(host string) bool { return host == "m2.example" }})
	conn, err := rpc.Dial(addr, append(c.identity("m3", time.Now(), Meta).DialOptions(), grpc.WithAuthority("m2.example:7379"))...)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := atollpb.NewConsensusClient(conn).ReadIndex(t.Context(), &atollpb.ReadIndexRequest{}); err == nil {
		t.Fatal("the call succeeds")
	}
	select {
	case err := <-refused:
		if !strings.Contains(err.Error(), "m2.example, which is another node") {
			t.Errorf("the server refuses with %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the server accepts the connection")
	}
}
