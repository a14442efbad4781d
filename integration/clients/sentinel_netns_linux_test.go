package clients

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// The test's network namespace (near) and the second one (far) each have an address for clients and one for cluster traffic.
const (
	nearClients, farClients = "198.51.100.1", "198.51.100.2"
	nearCluster, farCluster = "203.0.113.1", "203.0.113.2"
)

// inOwnNetwork reports whether the test runs in its own network namespace. If not, it has run the test again in a child
// process that does.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	const inside = "ATOLL_TEST_OWN_NETWORK"
	if os.Getenv(inside) != "" {
		return true
	}
	for _, tool := range []string{"ip", "nsenter"} {
		_, err := exec.LookPath(tool)
		cluster.Need(t, "namespaces", err)
	}
	args := append(slices.Clone(os.Args[1:]), "-test.run=^"+t.Name()+"$", "-test.count=1", "-test.testlogfile=", "-test.v")
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits.
	defer runtime.UnlockOSThread()
	var out strings.Builder
	c := exec.CommandContext(t.Context(), os.Args[0], args...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), inside+"=1", "ATOLL_PROGRAM="+programtest.Path(t)), &out, &out
	c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	cluster.Need(t, "namespaces", c.Start())
	if err := c.Wait(); err != nil {
		t.Errorf("in its network namespace: %v", err)
	}
	t.Log(out.String())
	return false
}

// farMachine is a second network namespace, connected to the test's own by a veth pair.
type farMachine struct {
	t   *testing.T
	pid string // of a process in the namespace
}

func newFarMachine(t *testing.T) *farMachine {
	t.Helper()
	holder := exec.Command("cat") // ends when the pipe is closed
	holder.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET}
	alive, err := holder.StdinPipe()
	cluster.Must(t, err)
	cluster.Must(t, holder.Start())
	t.Cleanup(func() {
		_ = alive.Close()
		_ = holder.Wait()
	})
	m := &farMachine{t, strconv.Itoa(holder.Process.Pid)}
	m.shell("ip link add name near0 type veth peer name far0 netns " + m.pid)
	const up = "%[1]sip link set lo up && %[1]sip address add %[3]s/24 dev %[2]s && %[1]sip address add %[4]s/24 dev %[2]s && %[1]sip link set %[2]s up"
	m.shell(fmt.Sprintf(up, "", "near0", nearClients, nearCluster))
	m.shell(fmt.Sprintf(up, m.enter(), "far0", farClients, farCluster))
	return m
}

// enter returns the prefix that runs a shell command on the machine.
func (m *farMachine) enter() string { return "nsenter --net --target " + m.pid + " " }

func (m *farMachine) shell(line string) {
	m.t.Helper()
	if out, err := exec.Command("sh", "-c", line).CombinedOutput(); err != nil {
		m.t.Fatalf("%s: %v\n%s", line, err, out)
	}
}

// program returns a script that runs a program on the machine.
func (m *farMachine) program(path string) string {
	script := filepath.Join(m.t.TempDir(), "far")
	syscall.ForkLock.RLock() // A concurrent fork would inherit the writable descriptor, and executing the script would fail.
	defer syscall.ForkLock.RUnlock()
	cluster.Must(m.t, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec %s'%s' \"$@\"\n", m.enter(), path), 0o700))
	return script
}

// cutOff drops the cluster's packets to the machine. Clients still reach it.
func (m *farMachine) cutOff() { m.shell("ip route add blackhole " + farCluster) }

func (m *farMachine) reconnect() { m.shell("ip route del blackhole " + farCluster) }

// addrAt returns an address with an unused port on a host.
func addrAt(t *testing.T, host string) string {
	_, port, _ := net.SplitHostPort(porttest.Addr(t))
	return net.JoinHostPort(host, port)
}

// startAcross starts a group of three with Sentinel ports. Its first node, the primary, is on the far machine.
func startAcross(t *testing.T, far *farMachine) (g *cluster.Group, at sentinels) {
	t.Helper()
	g = &cluster.Group{T: t, Meta: cluster.NewProcess(t, "meta")}
	g.Meta.ClusterAddr = addrAt(t, nearCluster)
	cluster.MetaNodes.Store(g.Meta.ClusterAddr, g.Meta)
	g.Meta.Start()
	g.Meta.WaitReady()
	for i := range 3 {
		clients, clusterHost, program := nearClients, nearCluster, ""
		if i == 0 {
			clients, clusterHost, program = farClients, farCluster, far.program(programtest.Path(t))
		}
		own := addrAt(t, clients)
		n := cluster.NewProcess(t, "data", "--join", g.Meta.ClusterAddr, "--sentinel-addr", own, "--allow-plaintext")
		n.RESPAddr, n.ClusterAddr, n.Program, n.HTTPAddr, n.TokenDir = addrAt(t, clients), addrAt(t, clusterHost), program, g.Meta.HTTPAddr, g.Meta.TokenDir
		n.Start()
		g.Nodes, g.IDs = append(g.Nodes, n), append(g.IDs, g.Meta.AwaitNodeID(n))
		at.resp, at.own = append(at.resp, n.RESPAddr), append(at.own, own)
	}
	return g, at
}
