package machinetest

import (
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

// twoRetransmissions is how long TCP takes to retransmit a segment twice.
const twoRetransmissions = 600 * time.Millisecond

// descriptorTable holds the sockets of a process, and implements machine.Sockets. Like a kernel, it reuses the lowest free descriptor.
type descriptorTable struct {
	process *Process
	network *Network
	byFD    []*socket // The index is the descriptor minus 1.
	ended   bool
}

// Sockets implements machine.Network.
func (p *Process) Sockets() machine.Sockets { return &p.sockets }

// lock begins a system call: it waits for the processor, and locks the network.
func (t *descriptorTable) lock() {
	t.process.awaitProcessor()
	t.network.mu.Lock()
}

func (t *descriptorTable) unlock() { t.network.mu.Unlock() }

// await blocks until ready returns true and the processor runs. The network must be locked, and is unlocked meanwhile.
func (t *descriptorTable) await(ready func() bool, wait func()) {
	for {
		for !ready() {
			wait()
		}
		if t.process.runsFreely() {
			return
		}
		t.unlock()
		t.lock()
		if ready() {
			return
		}
	}
}

func (t *descriptorTable) open(s *socket) (fd int) {
	s.descriptors++
	if i := slices.Index(t.byFD, nil); i >= 0 {
		t.byFD[i] = s
		return i + 1
	}
	t.byFD = append(t.byFD, s)
	return len(t.byFD)
}

func (t *descriptorTable) release(fd int) {
	if t.ended {
		return
	}
	s := t.byFD[fd-1]
	t.byFD[fd-1] = nil
	s.descriptors--
	if s.descriptors > 0 {
		return
	}
	for len(s.registrations) > 0 {
		s.registrations[0].remove()
	}
	s.close()
}

// call runs a system call on the socket of a descriptor.
func (t *descriptorTable) call(fd int, f func(*socket) error) error {
	t.lock()
	defer t.unlock()
	if t.ended {
		return net.ErrClosed
	}
	if fd < 1 || fd > len(t.byFD) || t.byFD[fd-1] == nil {
		return syscall.EBADF
	}
	return f(t.byFD[fd-1])
}

func (t *descriptorTable) transfer(fd int, b []byte, f func(*socket, []byte) (int, error)) (int, error) {
	n := -1
	err := t.call(fd, func(s *socket) (err error) {
		n, err = f(s, b)
		return err
	})
	return n, err
}

// ask returns false if the descriptor isn't open.
func (t *descriptorTable) ask(fd int, question func(*socket) bool) (yes bool) {
	_ = t.call(fd, func(s *socket) error {
		yes = question(s)
		return nil
	})
	return yes
}

func (t *descriptorTable) RawConn(nc net.Conn) syscall.RawConn {
	if c, ok := nc.(*conn); ok && c.table == t {
		return rawConn{c}
	}
	return nil
}

func (t *descriptorTable) Dup(fd int) (duplicate int, err error) {
	err = t.call(fd, func(s *socket) error {
		duplicate = t.open(s)
		return nil
	})
	return duplicate, err
}

func (t *descriptorTable) Attach(fd int) (nc net.Conn, err error) {
	err = t.call(fd, func(s *socket) error {
		nc = t.newConn(s)
		t.release(fd)
		return nil
	})
	return nc, err
}

func (t *descriptorTable) Read(fd int, b []byte) (int, error) {
	return t.transfer(fd, b, (*socket).read)
}

func (t *descriptorTable) Peek(fd int, b []byte) (int, error) {
	return t.transfer(fd, b, (*socket).peek)
}

func (t *descriptorTable) Write(fd int, b []byte) (int, error) {
	return t.transfer(fd, b, (*socket).write)
}

func (t *descriptorTable) Shutdown(fd int) error {
	return t.call(fd, func(s *socket) error {
		s.shutdown()
		return nil
	})
}

func (t *descriptorTable) Close(fd int) error {
	return t.call(fd, func(*socket) error {
		t.release(fd)
		return nil
	})
}

func (t *descriptorTable) PeerClosed(fd int) bool {
	return t.ask(fd, func(s *socket) bool { return s.inputEnded }) || t.process.Ended()
}

func (t *descriptorTable) HasUnreadInput(fd int) bool {
	return t.ask(fd, func(s *socket) bool { return len(s.received) > 0 })
}

func (t *descriptorTable) PeerUnresponsive(fd int, d time.Duration) bool {
	return t.ask(fd, func(s *socket) bool {
		return s.peer.unreadBytes > 0 && !s.silentSince.IsZero() && time.Since(s.silentSince) >= max(d, twoRetransmissions)
	})
}
