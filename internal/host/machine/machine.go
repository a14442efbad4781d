// Package machine is a node's only way to its surroundings: the network, files, polling, the boot id, the uptime, signals and exit.
//
// A node is handed a Machine, so that tests can run whole clusters in one process and break any part of any node (see machinetest).
// The clock is not here, because testing/synctest replaces it. A test in integration/layout forbids the direct calls in server code.
package machine

import (
	"os"
	"os/signal"
	"strings"
	"time"
)

// Machine is the computer that a process runs on. The zero value is the real one.
type Machine struct {
	simulated Host // nil on the real machine
}

// Host is what a simulated machine implements. The methods of Machine document the behavior.
type Host interface {
	Network
	Disk
	Kernel
}

// Kernel is the part of a Host that runs processes.
type Kernel interface {
	BootID() string
	Uptime() time.Duration
	Notify(c chan<- os.Signal, s os.Signal) (stop func())
	TraceLog(text []byte)
	Exit(code int)
}

// Simulated returns a Machine that passes all calls to host.
func Simulated(host Host) Machine { return Machine{simulated: host} }

// IsReal reports whether m is the real machine. Only there may a node change settings of the whole Go process, such as GOMAXPROCS,
// or use faster system calls in place of the methods of m.
func (m Machine) IsReal() bool { return m.simulated == nil }

func (m Machine) host() Host {
	if m.simulated != nil {
		return m.simulated
	}
	return realHost{}
}

// BootID identifies the current boot. It is empty if the operating system has no such id.
func (m Machine) BootID() string { return m.host().BootID() }

// Uptime returns a clock reading for measuring intervals. Unlike Go's monotonic clock, it advances while the machine is suspended.
func (m Machine) Uptime() time.Duration { return m.host().Uptime() }

// Notify sends the signal s to c without blocking, until stop is called.
func (m Machine) Notify(c chan<- os.Signal, s os.Signal) (stop func()) { return m.host().Notify(c, s) }

// TraceLog is a tracepoint for what the process is about to write to stderr. A simulation uses it as a breakpoint, and may hold the
// caller there. On the real machine it does nothing.
func (m Machine) TraceLog(text []byte) { m.host().TraceLog(text) }

// Exit ends the process without running deferred functions. It doesn't return.
func (m Machine) Exit(code int) { m.host().Exit(code) }

// realHost calls the operating system.
type realHost struct{}

func (realHost) BootID() string {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(id))
}

func (realHost) Notify(c chan<- os.Signal, s os.Signal) (stop func()) {
	signal.Notify(c, s)
	return func() { signal.Stop(c) }
}

func (realHost) TraceLog([]byte) {}

func (realHost) Exit(code int) { os.Exit(code) }
