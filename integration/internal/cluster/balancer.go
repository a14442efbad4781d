package cluster

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/rpc/porttest"
)

// StartBalancedGroup is like StartGroup, and gives each data node a BalancerAddr and the flags args.
func StartBalancedGroup(t *testing.T, count int, args ...string) *Group {
	t.Helper()
	g := StartGroup(t, 0)
	for range count {
		g.JoinWithBalancerAddr(args...)
	}
	return g
}

// JoinWithBalancerAddr is like Join, and gives the node a BalancerAddr.
func (g *Group) JoinWithBalancerAddr(args ...string) *Process {
	g.T.Helper()
	addr := porttest.Addrs(g.T, 1)[0]
	n := g.Join(append([]string{"--balancer-addr", addr}, args...)...)
	n.BalancerAddr = addr
	return n
}

// StartHAProxy starts HAProxy, which gives connections to the addresses in turn, and returns its own address. options are
// added to each server's line. The test is skipped if HAProxy is not installed.
func StartHAProxy(t *testing.T, options string, addrs ...string) string {
	t.Helper()
	NeedProgram(t, "haproxy")
	addr := porttest.Addrs(t, 1)[0]
	config := []byte("defaults\n mode tcp\n maxconn 500\n timeout connect 1m\n timeout client 10m\n timeout server 10m\n retries 5\n option redispatch 1\n" +
		"listen resp\n bind " + addr + "\n balance roundrobin\n")
	for i, server := range addrs {
		config = fmt.Appendf(config, " server n%d %s %s\n", i, server, options)
	}
	name := filepath.Join(t.TempDir(), "haproxy.cfg")
	Must(t, os.WriteFile(name, config, 0o600))
	cmd := exec.CommandContext(t.Context(), "haproxy", "-db", "-f", name)
	cmd.Stderr = t.Output()
	Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context has killed it.
	WaitFor(t, func() bool {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
		return err == nil && c.Close() == nil
	})
	return addr
}
