package security

import (
	"net"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Nodes connect to each other directly, even if the environment names a proxy. Go never uses a proxy for a loopback
// address, so the test joins by 0.0.0.0, which also stays on this machine.
func TestNodesBypassTheProxy(t *testing.T) {
	sizetest.MediumOrLong(t)
	cluster.TolerateStalls(t)
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	cluster.Must(t, err)
	defer proxy.Close()
	var asked atomic.Int64
	go func() { // Closing the listener ends this goroutine.
		for {
			conn, err := proxy.Accept()
			if err != nil {
				return
			}
			asked.Add(1)
			_ = conn.Close()
		}
	}()
	for _, name := range []string{"HTTPS_PROXY", "HTTP_PROXY", "ALL_PROXY"} {
		t.Setenv(name, "http://"+proxy.Addr().String())
	}
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "")

	server := cluster.StartServer(t)
	_, port, err := net.SplitHostPort(server.ClusterAddr)
	cluster.Must(t, err)
	for _, kind := range []string{"data", "meta"} {
		p := cluster.NewProcess(t, kind, "--join", "0.0.0.0:"+port)
		p.JoinToken = server.Invite(adminapi.CreateInvite{Role: kind})
		p.Start()
		p.WaitReady()
	}
	if n := asked.Load(); n != 0 {
		t.Errorf("the proxy was asked %d times", n)
	}
}
