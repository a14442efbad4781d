package speed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// gaugeEvery is the mean pause between two commands of the quiet client. Pauses are random, so that commands don't synchronize with the
// server's periodic stalls.
const gaugeEvery = time.Millisecond

// gauge sends SETs until it is stopped, and prints the p50 and p99 latency in microseconds.
func gauge(t *testing.T, stopping *atomic.Bool) {
	t.Helper()
	took := withOmitted(latencies(t, fairConn(t), respOf("SET", "k", strings.Repeat("v", 100)), "+OK\r\n", stopping))
	fmt.Printf("latencies: %d %d\n", took[len(took)/2].Microseconds(), took[len(took)*99/100].Microseconds())
}

// latencies sends one request after each pause until it is stopped, and returns the latencies. The reply must fit into 64 bytes.
//
// A latency ends at the kernel's receive timestamp of the reply. The gauge shares its CPU with the storm's system calls, so its own
// scheduling delay often exceeds the server's latency.
func latencies(t *testing.T, c net.Conn, request, reply string, stopping *atomic.Bool) (took []time.Duration) {
	t.Helper()
	raw, err := stamping(c)
	if err != nil {
		t.Fatal(err)
	}
	for !stopping.Load() {
		time.Sleep(gaugeEvery/2 + rand.N(gaugeEvery))
		sent := time.Now()
		if _, err := io.WriteString(c, request); err != nil {
			t.Fatal(err)
		}
		arrived, err := awaitReply(raw, reply)
		if err != nil {
			t.Fatal(err)
		}
		if arrived.IsZero() && len(took) > 0 {
			t.Fatal("a reply has no stamp")
		}
		if d := arrived.Sub(sent); d > 0 {
			took = append(took, d)
		}
	}
	if len(took) == 0 {
		t.Fatal("no reply has a stamp")
	}
	return took
}

// withOmitted corrects latencies for coordinated omission, and sorts them. A reply that took longer than the pause adds a sample for each
// command that would have been sent meanwhile.
func withOmitted(took []time.Duration) (all []time.Duration) {
	for _, d := range took {
		for ; d > 0; d -= gaugeEvery {
			all = append(all, d)
		}
	}
	slices.Sort(all)
	return all
}

// stamping turns on the kernel's receive timestamps for a connection.
func stamping(c net.Conn) (syscall.RawConn, error) {
	raw, err := c.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil, err
	}
	var refused error
	err = raw.Control(func(fd uintptr) {
		refused = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_TIMESTAMP, 1)
	})
	return raw, errors.Join(err, refused)
}

// awaitReply reads the expected reply, and returns its arrival time. The time is zero for early replies, because timestamps begin shortly
// after they are turned on.
func awaitReply(raw syscall.RawConn, want string) (time.Time, error) {
	var reply, control [64]byte
	var n, controlBytes int
	var failed error
	err := raw.Read(func(fd uintptr) bool {
		n, controlBytes, _, _, failed = syscall.Recvmsg(int(fd), reply[:], control[:], 0)
		return !errors.Is(failed, syscall.EAGAIN)
	})
	if err := errors.Join(err, failed); err != nil {
		return time.Time{}, err
	}
	if string(reply[:n]) != want {
		return time.Time{}, fmt.Errorf("the reply is %q", reply[:n])
	}
	messages, err := syscall.ParseSocketControlMessage(control[:controlBytes])
	if err != nil || len(messages) == 0 {
		return time.Time{}, err
	}
	var stamp syscall.Timeval
	err = binary.Read(bytes.NewReader(messages[0].Data), binary.NativeEndian, &stamp)
	return time.Unix(stamp.Unix()), err
}
