package bootstrap

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/mtls"
)

// listen returns a node whose only peer is its own cluster port, and the listener of that port's bootstrap connections.
func listen(t *testing.T) (*Node, net.Listener) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	secret, err := mtls.NewClusterSecret(strings.Repeat("s", mtls.ClusterSecretBytesMin))
	must(err)
	identity, err := mtls.OpenIdentity(t.TempDir())
	must(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	mux := rpc.SplitBy(l, identity.AcceptFuncWithOptions(mtls.AcceptOptions{Secret: secret, Refused: func(net.Addr, error) {}}))
	t.Cleanup(func() { _ = mux.Close() })
	return New(Config{Secret: secret, Peers: []string{l.Addr().String()}, Expect: 1, NodeID: "a", Identity: identity, Log: slog.New(slog.DiscardHandler)}), mux.BootstrapListener()
}

// A response that stops half-way, or is too long, must not count as that of an empty node.
func TestBrokenResponses(t *testing.T) {
	for _, response := range []string{"", "\x20\x0a\x01a", "\xff\xff\xff\x7f"} {
		n, l := listen(t)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			defer cancel() // This stands for the timeout.
			if conn, err := l.Accept(); err == nil {
				t.Cleanup(func() { _ = conn.Close() })
				_, _ = io.WriteString(conn, response)
			}
		})
		if a := n.askPeer(ctx, n.config.Peers[0], false); a.err == nil {
			t.Errorf("the response %q is taken as %v", response, a.BootstrapResponse)
		}
		wg.Wait()
	}
}

// Until its directory is open, a metadata node must not say that it is empty.
func TestStartingNodeIsNotEmpty(t *testing.T) {
	n, l := listen(t)
	var wg sync.WaitGroup
	wg.Go(func() { n.Serve(t.Context(), l) })
	if a := n.askPeer(t.Context(), n.config.Peers[0], false); a.err == nil || a.err.Error() != "the node is still starting" {
		t.Errorf("got %v, %v", a.BootstrapResponse, a.err)
	}
	_ = l.Close()
	wg.Wait()
}
