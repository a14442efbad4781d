package machine

import (
	"fmt"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Event says that a socket can be read. It has the kernel's layout, so that events needn't be copied.
type Event struct {
	epoll syscall.EpollEvent
}

// NewEvent returns an event of a simulated Poller.
func NewEvent(key int32, hungUp bool) Event {
	e := Event{syscall.EpollEvent{Events: syscall.EPOLLIN, Fd: key}}
	if hungUp {
		e.epoll.Events |= syscall.EPOLLRDHUP
	}
	return e
}

// Key returns the key that the socket was added with, or WakeKey.
func (e *Event) Key() int32 { return e.epoll.Fd }

// HungUp reports whether the peer has closed its sending side, or the connection has ended.
func (e *Event) HungUp() bool {
	return e.epoll.Events&(syscall.EPOLLRDHUP|syscall.EPOLLHUP|syscall.EPOLLERR) != 0
}

// epoll is the real Poller. Unless it is part of a parkingEpoll, it isn't registered with Go's poller, which would wake a thread for
// every event, even while the event loop is busy.
type epoll struct {
	fd     int
	wakeFD int    // An eventfd in the epoll set, or -1 if the poller is level-triggered.
	flags  uint32 // The flags of each registration.
}

func (realSockets) NewPoller(trigger Trigger) (Poller, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	p := &epoll{fd: fd, wakeFD: -1, flags: unix.EPOLLIN | unix.EPOLLRDHUP}
	if trigger == LevelTriggered {
		return p, nil
	}
	p.flags |= unix.EPOLLET
	p.wakeFD, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		_ = syscall.Close(fd)
		return nil, fmt.Errorf("create eventfd: %w", err)
	}
	if err := p.Add(p.wakeFD, WakeKey); err != nil {
		p.Close()
		return nil, fmt.Errorf("poll eventfd: %w", err)
	}
	if trigger == EdgeTriggeredParking {
		return newParkingEpoll(p)
	}
	return p, nil
}

// parkingEpoll is an epoll that is itself registered with Go's poller.
type parkingEpoll struct {
	*epoll
	file *os.File // It owns epoll.fd.
	raw  syscall.RawConn
}

// newParkingEpoll takes over p, and closes it if it fails.
func newParkingEpoll(p *epoll) (Poller, error) {
	if err := syscall.SetNonblock(p.fd, true); err != nil { // os.NewFile registers only such descriptors.
		p.Close()
		return nil, fmt.Errorf("make epoll non-blocking: %w", err)
	}
	parking := &parkingEpoll{epoll: p, file: os.NewFile(uintptr(p.fd), "epoll")}
	err := parking.file.SetReadDeadline(time.Time{}) // This fails if Go's poller has refused the descriptor.
	if err == nil {
		parking.raw, err = parking.file.SyscallConn()
	}
	if err != nil {
		parking.Close()
		return nil, fmt.Errorf("register epoll with Go's poller: %w", err)
	}
	return parking, nil
}

func (p *parkingEpoll) Wait(events []Event) (n int) {
	_ = p.raw.Read(func(uintptr) bool { // This fails only after Close.
		n = p.TryWait(events)
		return n > 0
	})
	return n
}

func (p *parkingEpoll) Close() {
	_ = p.file.Close()
	_ = syscall.Close(p.wakeFD)
}

func (p *epoll) Add(fd int, key int32) error {
	return syscall.EpollCtl(p.fd, syscall.EPOLL_CTL_ADD, fd, &syscall.EpollEvent{Events: p.flags, Fd: key})
}

func (p *epoll) Remove(fd int) error { return syscall.EpollCtl(p.fd, syscall.EPOLL_CTL_DEL, fd, nil) }

func (p *epoll) Wait(events []Event) int {
	n, err := syscall.EpollWait(p.fd, unsafe.Slice(&events[0].epoll, len(events)), -1)
	if err != nil {
		return 0
	}
	p.resetWake(events[:n])
	return n
}

// TryWait makes a raw system call. An ordinary one could lose the Go processor, and then wait for a new one with the caller's
// locks held.
func (p *epoll) TryWait(events []Event) int {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, uintptr(p.fd), uintptr(unsafe.Pointer(&events[0])), uintptr(len(events)), 0, 0, 0)
	if errno != 0 {
		return 0
	}
	p.resetWake(events[:n])
	return int(n)
}

// resetWake empties the eventfd if it has caused one of the events.
func (p *epoll) resetWake(events []Event) {
	for i := range events {
		if events[i].Key() == WakeKey {
			var count [8]byte
			_, _ = syscall.Read(p.wakeFD, count[:])
		}
	}
}

func (p *epoll) Wake() {
	one := [8]byte{1}
	_, _ = syscall.Write(p.wakeFD, one[:]) // This fails only if the counter is full, which also wakes the poller.
}

func (p *epoll) Close() {
	_ = syscall.Close(p.fd)
	if p.wakeFD >= 0 {
		_ = syscall.Close(p.wakeFD)
	}
}

func (realSockets) PeerClosed(fd int) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
	n, err := unix.Poll(p, 0)
	return err == nil && n > 0 && p[0].Revents&(unix.POLLRDHUP|unix.POLLHUP|unix.POLLERR) != 0
}

func (realSockets) HasUnreadInput(fd int) bool {
	n, err := unix.IoctlGetInt(fd, unix.TIOCINQ)
	return err == nil && n > 0
}

func (realSockets) PeerUnresponsive(fd int, d time.Duration) bool {
	info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
	return err == nil && time.Duration(info.Last_ack_recv)*time.Millisecond >= d && max(info.Retransmits, info.Probes) >= 2
}
