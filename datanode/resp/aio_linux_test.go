package resp

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/internal/host/machine"
	"golang.org/x/sys/unix"
)

// socketPair returns two non-blocking sockets. The test closes the first when it ends; the second is the caller's.
func socketPair(t *testing.T) (ours, peers int) {
	t.Helper()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(pair[0]) })
	return pair[0], pair[1]
}

// Each transfer of a batch gets the result that read or write would give. That also holds if the kernel accepts only
// some of them, and without a batcher.
func TestBatcher(t *testing.T) {
	open, err := openBatcher(slog.Default())
	if errors.Is(err, errNoAIO) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	defer open.close()
	closed, err := openBatcher(slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	closed.close()
	for name, b := range map[string]*aioBatcher{"open": open, "closed": closed, "none": nil} {
		t.Run(name, func(t *testing.T) { testBatcher(t, b) })
	}
	if open.context == 0 {
		t.Error("the batcher has given up")
	}
}

func testBatcher(t *testing.T, b *aioBatcher) {
	const talks, silent, gone, bad, behind = 0, 1, 2, 3, 4
	var list []socketIO
	var peers []int
	for i := range behind + 1 {
		ours, peer := socketPair(t)
		list, peers = append(list, socketIO{fd: ours, b: make([]byte, 16)}), append(peers, peer)
		if i == gone {
			_ = syscall.Close(peer)
			continue
		}
		defer func() { _ = syscall.Close(peer) }()
		if i == silent {
			continue
		}
		if _, err := syscall.Write(peer, fmt.Append(nil, "from ", i)); err != nil {
			t.Fatal(err)
		}
	}
	list[bad].fd = -1 // where io_submit stops
	want := func(i, n int, err error) {
		t.Helper()
		if got := list[i]; got.n != n || !errors.Is(got.err, err) {
			t.Errorf("transfer %d: %d, %v; want %d, %v", i, got.n, got.err, n, err)
		}
	}
	b.transfer(machine.Machine{}, syscall.SYS_READ, list)
	want(talks, 6, nil)
	want(silent, -1, syscall.EAGAIN)
	want(gone, 0, nil)
	want(bad, -1, syscall.EBADF)
	want(behind, 6, nil)

	for full := make([]byte, 64<<10); ; {
		if _, err := syscall.Write(list[silent].fd, full); err != nil {
			break
		}
	}
	b.transfer(machine.Machine{}, syscall.SYS_WRITE, list)
	want(talks, 16, nil)
	want(silent, -1, syscall.EAGAIN)
	want(gone, -1, syscall.EPIPE)
	want(bad, -1, syscall.EBADF)
	want(behind, 16, nil)
	for _, i := range []int{talks, behind} {
		got := make([]byte, 32)
		if n, err := syscall.Read(peers[i], got); n != 16 || !bytes.HasPrefix(got, fmt.Append(nil, "from ", i)) {
			t.Errorf("peer %d has got %q, %v", i, got, err)
		}
	}
}

// If connections that were read together exceed an iteration's command limit, the rest are served in the next
// iteration, although they cause no further epoll event.
func TestIterationEndsWithinIOBatch(t *testing.T) {
	r := start(t, true, Limits{Threads: 1})
	const conns, commands = 8, iterationCommands / 3
	pipeline := strings.Repeat("PING\r\n", commands)
	clients := make([]*client, conns)
	for i := range clients {
		clients[i] = r.dial(t)
		clients[i].say("PING\r\n", 1)
	}
	r.parked(t, conns)
	held := r.held(t)
	for i, c := range held {
		c.reader.resize(2 * len(pipeline))
		_, _ = io.WriteString(clients[i], pipeline)
		until(t, "the pipeline's arrival", func() bool {
			n, err := unix.IoctlGetInt(c.fd, unix.SIOCINQ)
			return err == nil && n == len(pipeline)
		})
	}
	w := newWorker(held[0].loop)
	w.claimed = slices.Clone(held)
	w.iterate()
	if w.commands < iterationCommands || w.commands >= iterationCommands+commands {
		t.Errorf("the turn has taken %d commands, its bound is %d", w.commands, iterationCommands)
	}
	for i, c := range clients {
		if got := c.say("", commands); got != strings.Repeat("+PONG\r\n", commands) {
			t.Errorf("client %d has got %d bytes", i, len(got))
		}
	}
}
