package cluster

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
)

// MainFunc is the atoll program as a function, which returns the exit code.
type MainFunc func(ctx context.Context, m machine.Machine, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int

// world is everything that a simulated test's nodes and clients share.
type world struct {
	main      MainFunc
	seed      uint64
	log       io.Writer // The merged log of all nodes.
	network   *machinetest.Network
	client    *machinetest.Computer // Runs the test's clients and the operator's commands.
	machine   machine.Machine       // The test's own process there.
	computers atomic.Int64
	powerCuts atomic.Uint64
}

// simulated is nil in tests of real processes. It is global because a simulated test has a Go process to itself.
var simulated *world

// BeginSimulation makes this package simulate everything from now on. Tests call simulation.Run instead.
func BeginSimulation(main MainFunc, seed uint64, log io.Writer) {
	network := machinetest.NewNetwork(seed)
	client := network.NewComputer("client")
	simulated = &world{main: main, seed: seed, log: log, network: network, client: client, machine: client.NewProcess().Machine()}
	http.DefaultTransport = &http.Transport{DialContext: Dial}
}

// Simulated reports whether the test runs in simulation.
func Simulated() bool { return simulated != nil }

// Machine returns the machine of the test's clients.
func Machine() machine.Machine {
	if simulated == nil {
		return machine.Machine{}
	}
	return simulated.machine
}

// Dial connects to a node. A client that a simulated test makes by itself needs it as its dialer.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return Machine().Dial(ctx, network, addr)
}

// Logf adds a line to the merged log of a simulation. With real processes it does nothing.
func Logf(format string, args ...any) {
	if simulated != nil {
		fmt.Fprintf(simulated.log, "%-9s time=%s %s\n", "test", time.Now().Format("2006-01-02T15:04:05.000Z07:00"), fmt.Sprintf(format, args...))
	}
}

func (w *world) newComputer(kind string) *machinetest.Computer {
	return w.network.NewComputer(fmt.Sprintf("%s#%d", kind, w.computers.Add(1)))
}

// mergedLogWriter copies a node's log to the merged log. Each write must consist of whole lines.
type mergedLogWriter struct {
	name  string
	onLog func(line string) // May be nil.
}

func (w mergedLogWriter) Write(b []byte) (int, error) {
	for line := range bytes.Lines(b) {
		if _, err := fmt.Fprintf(simulated.log, "%-9s %s", w.name, line); err != nil {
			return 0, err
		}
		if w.onLog != nil {
			w.onLog(string(line))
		}
	}
	return len(b), nil
}

// LinkTo returns the link that carries the connections which this simulated node opens to another.
func (p *Process) LinkTo(other *Process) *machinetest.Part {
	return simulated.network.Link(p.Computer, other.Computer)
}

// LinkFromClients returns the link that carries the test's own connections to this simulated node.
func (p *Process) LinkFromClients() *machinetest.Part {
	return simulated.network.Link(simulated.client, p.Computer)
}

// CutPower turns a simulated node's computer off. Start turns it on again.
func (p *Process) CutPower() {
	Logf("cutting the power of %s", p.Computer.Name)
	if err := p.Computer.CutPower(rand.New(rand.NewPCG(simulated.seed, simulated.powerCuts.Add(1)))); err != nil {
		p.T.Error(err)
	}
	p.Kill()
}

// drawLoopBudget returns the setting loop-budget for a node's next start. It is between 0.3 and 300 µs, so that requests are
// interrupted at every point.
func (w *world) drawLoopBudget(p *Process) time.Duration {
	start := crc32.ChecksumIEEE(fmt.Append(nil, p.T.Name(), p.Computer.Name, len(p.LogFiles)))
	rng := rand.New(rand.NewPCG(w.seed, uint64(start)))
	return time.Duration(300 * math.Pow(1000, rng.Float64()*rng.Float64()))
}
