// Package hosttest is the computer on which the tests of the metadata service run their nodes, servers and clients. It is
// simulated between Begin and the end of the test. Otherwise it is the real one, which the benchmarks use.
package hosttest

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/porttest"
)

const (
	// networkSeed chooses the latencies. It is fixed, so that a test is the same scenario in each run.
	networkSeed = 1

	// firstReservedPort is below the ports that the simulated network assigns by itself.
	firstReservedPort = 20000

	// raftByte begins a plain-text Raft connection (see rpc.Split).
	raftByte = 0x52
)

type computer struct {
	process       *machinetest.Process
	reservedPorts atomic.Int64
}

// simulated is nil on the real machine. It is global because a process runs one simulation at a time.
var simulated atomic.Pointer[computer]

// Begin simulates the computer until t ends, also for http.DefaultClient. Call it first in the body of simtest.Run, or in that
// of bubbletest.Run if the test is not parallel.
func Begin(t *testing.T) {
	t.Helper()
	host := &computer{process: machinetest.NewNetwork(networkSeed).NewComputer("host").NewProcess()}
	if !simulated.CompareAndSwap(nil, host) {
		t.Fatal("another simulation is running in this process: a test in a plain bubble must not be parallel")
	}
	original := http.DefaultTransport
	transport := &http.Transport{DialContext: host.process.Dial}
	http.DefaultTransport = transport
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		http.DefaultTransport = original
		simulated.Store(nil)
	})
}

// Machine returns the computer.
func Machine() machine.Machine {
	host := simulated.Load()
	if host == nil {
		return machine.Machine{}
	}
	return host.process.Machine()
}

// requireSimulation leaves the real network to benchmarks.
func requireSimulation(tb testing.TB) {
	tb.Helper()
	if _, isTest := tb.(*testing.T); isTest && simulated.Load() == nil {
		tb.Fatal("this test would use the real network and clock: run it inside its package's simulate")
	}
}

// Addr returns an address on which nothing listens, and which no other call returns.
func Addr(tb testing.TB) string {
	tb.Helper()
	requireSimulation(tb)
	host := simulated.Load()
	if host == nil {
		return porttest.Addr(tb)
	}
	return "127.0.0.1:" + strconv.FormatInt(firstReservedPort+host.reservedPorts.Add(1), 10)
}

// Listen listens on addr, whose port may be 0. The caller closes the listener.
func Listen(tb testing.TB, addr string) net.Listener {
	tb.Helper()
	requireSimulation(tb)
	listener, err := Machine().Listen(tb.Context(), "tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	return listener
}

// NewUnstartedServer is [httptest.NewUnstartedServer]. The server is closed when the test ends.
func NewUnstartedServer(tb testing.TB, handler http.Handler) *httptest.Server {
	tb.Helper()
	server := &httptest.Server{Listener: Listen(tb, "127.0.0.1:0"), Config: &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}}
	tb.Cleanup(server.Close)
	return server
}

// Serve serves handler until the test ends, and returns its URL.
func Serve(tb testing.TB, handler http.Handler) string {
	tb.Helper()
	server := NewUnstartedServer(tb, handler)
	server.Start()
	return server.URL
}

// Connect makes transport connect from the computer. It is an adminapi.ClientOption.
func Connect(transport *http.Transport) { transport.DialContext = Machine().Dial }

// DialOptions returns the options of a plain-text gRPC connection.
func DialOptions() []grpc.DialOption {
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	if m := Machine(); !m.IsReal() {
		options = append(options, grpc.WithContextDialer(m.DialTCP))
	}
	return options
}

// DialRaft is [rpc.DialRaft].
func DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	m := Machine()
	if m.IsReal() {
		return rpc.DialRaft(ctx, addr)
	}
	conn, err := m.DialTCP(ctx, addr)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{raftByte}); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// CheckLeaks fails t if a goroutine that starts from now on outlives it. The process of a simulation exits before TestMain can
// check that.
func CheckLeaks(t *testing.T) {
	t.Helper()
	earlier := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, earlier) })
}
