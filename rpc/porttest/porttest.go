// Package porttest reserves TCP ports for tests. A port stays reserved while the server that will listen on it is
// starting or is down.
package porttest

import (
	"errors"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"syscall"
	"testing"
)

// The range lies below the kernel's ephemeral ports, which start at 32768 on Linux and at 49152 elsewhere. The kernel
// may assign an ephemeral port to another socket whenever no server listens on it.
const portMin, portMax = 16384, 32767

// Addr returns a free loopback address. No other call, in any process, returns the same address until t has ended. The
// reservation is a UDP socket with the same port number, which works because Atoll doesn't use UDP.
func Addr(t testing.TB) string {
	t.Helper()
	for {
		addr := net.JoinHostPort("127.0.0.1", strconv.Itoa(portMin+rand.IntN(portMax-portMin+1)))
		held, err := net.ListenPacket("udp", addr)
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if !free(addr) { // Another program uses the TCP port.
			_ = held.Close()
			continue
		}
		t.Cleanup(func() { _ = held.Close() })
		return addr
	}
}

// free reports whether it can listen on an address. A child process forked during the probe would hold the socket until
// its exec, so on Linux the probe blocks forks. On other systems it can't, because net.Listen may take the same lock.
func free(addr string) bool {
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}
	l, err := net.Listen("tcp", addr)
	return err == nil && l.Close() == nil
}

// Addrs returns n addresses as [Addr] does.
func Addrs(t testing.TB, n int) []string {
	t.Helper()
	addrs := make([]string, n)
	for i := range addrs {
		addrs[i] = Addr(t)
	}
	return addrs
}
