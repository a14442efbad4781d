package outage

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/sandbox"
)

const (
	bridge      = "switch"
	clusterPort = "7379"
)

func mustRun(t *testing.T, program string, args ...string) {
	t.Helper()
	cluster.Must(t, run(program, args...))
}

func run(program string, args ...string) error {
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}

// createBridge creates the network's switch in the sandbox, where the clients run too.
func createBridge(t *testing.T) {
	mustRun(t, "ip", "link", "set", "lo", "up")
	mustRun(t, "ip", "link", "add", bridge, "up", "type", "bridge")
	mustRun(t, "ip", "address", "add", "10.77.0.254/24", "dev", bridge)
}

// host is a network namespace with a link to the bridge.
type host struct {
	t      *testing.T
	thread *sandbox.Thread
	ip     string
	port   string // The device at the bridge's end of the link.
}

func newHost(t *testing.T, number int) *host {
	h := &host{t: t, thread: sandbox.NewThread(t, syscall.CLONE_NEWNET), ip: fmt.Sprint("10.77.0.", number), port: fmt.Sprint("port", number)}
	var threadID int
	cluster.Must(t, h.thread.Do(func() error {
		threadID = syscall.Gettid()
		return nil
	}))
	mustRun(t, "ip", "link", "add", h.port, "type", "veth", "peer", "name", "wire", "netns", strconv.Itoa(threadID))
	mustRun(t, "ip", "link", "set", h.port, "master", bridge, "up")
	h.run("ip", "address", "add", h.ip+"/24", "dev", "wire")
	h.run("ip", "link", "set", "wire", "up")
	h.run("ip", "link", "set", "lo", "up")
	return h
}

func (h *host) run(program string, args ...string) {
	h.t.Helper()
	cluster.Must(h.t, h.thread.Do(func() error { return run(program, args...) }))
}

func (h *host) launch(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return h.thread.Do(cmd.Start)
}

// firewall installs nftables rules for the host's incoming and outgoing packets, in one step. They don't apply to loopback.
func (h *host) firewall(input, output string) (repair func()) {
	h.run("nft", fmt.Sprintf(`table ip fault {
		chain input { type filter hook input priority 0; iif lo accept; %s; }
		chain output { type filter hook output priority 0; oif lo accept; %s; }
	}`, input, output))
	return func() { h.run("nft", "delete table ip fault") }
}

// limitIncoming limits the rate of all packets to the host.
func (h *host) limitIncoming(bytesPerSecond int) (repair func()) {
	mustRun(h.t, "tc", "qdisc", "add", "dev", h.port, "root", "tbf", "rate", fmt.Sprint(8*bytesPerSecond, "bit"), "burst", "16k", "latency", "100ms")
	return func() { mustRun(h.t, "tc", "qdisc", "delete", "dev", h.port, "root") }
}

// addressSet returns the nodes' addresses in the syntax of nftables.
func addressSet(nodes []*node) string {
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.host.ip)
	}
	return "{ " + strings.Join(addresses, ", ") + " }"
}
