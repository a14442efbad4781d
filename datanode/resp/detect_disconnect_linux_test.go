package resp

import (
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"golang.org/x/sys/unix"
)

// loopback brings the loopback interface of this thread's network namespace up or down. While it is down, no packets arrive.
func loopback(t *testing.T, up bool) {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	req, err := unix.NewIfreq("lo")
	if err != nil {
		t.Fatal(err)
	}
	if up {
		req.SetUint16(unix.IFF_UP)
	}
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, req); err != nil {
		t.Fatal(err)
	}
}

// A client whose host has stopped responding is closed. One that merely doesn't read is not.
func TestVanishedPeer(t *testing.T) {
	sizetest.LongOnly(t)   // It waits for several of the kernel's zero-window probes.
	runtime.LockOSThread() // Never unlocked: the thread exits with the test, and its network namespace ends with the last socket.
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skip("no network namespace of its own: ", err)
	}
	loopback(t, true)
	// By default the peer's kernel answers at most one probe per 500 ms. It would skip the second probe, so two probes would
	// briefly be unanswered. The setting affects only this network namespace.
	if err := os.WriteFile("/proc/sys/net/ipv4/tcp_invalid_ratelimit", []byte("0"), 0); err != nil {
		t.Log("the peer may leave a probe unanswered: ", err)
	}
	const silent = 500 * time.Millisecond
	r := start(t, true, Limits{WriteTimeout: silent})
	const size = 16 << 20
	c := r.dial(t)
	c.say(fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", size, strings.Repeat("v", size)), 1)
	served := r.conn(c)
	_, _ = io.WriteString(c, "GET k\r\n")
	until(t, "write that waits", func() bool { return served.out.writingSince.Load() != 0 })
	until(t, "third question whether there is room", func() bool {
		if served.peerUnresponsive(0) {
			t.Fatal("a peer is taken for gone that answers each time")
		}
		backoff := uint8(0)
		served.withFD(func(fd int) {
			if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
				backoff = info.Backoff
			}
		})
		return backoff >= 3
	})
	loopback(t, false)
	until(t, "end of the connection", func() bool { return r.Registry.Len() == 0 })
}
