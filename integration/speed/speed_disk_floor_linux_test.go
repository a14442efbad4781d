package speed

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/host/aio"
)

const (
	floorBlock = 4096
	floorConns = 128
)

// readFloor is a baseline that does the minimum for a server whose data is on disk: it answers each request after one direct read of a
// random 4 KiB block. One thread reads the sockets and submits their disk reads together, and another waits for the disk and replies.
// Clients must not pipeline.
type readFloor struct {
	floorServer
	disk    aio.Context
	files   []floorFile
	buffers []byte // One aligned block, which all reads share, because nothing looks at their results.
}

type floorFile struct {
	fd     int
	blocks int64
}

// startReadFloor starts a readFloor for the given files in the test's process, which must do nothing else while it is measured.
func startReadFloor(t *testing.T, names []string) (addr string, stop func()) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	cluster.Must(t, err)
	socket, err1 := l.File()
	epoll, err2 := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	disk, err3 := aio.Setup(floorConns)
	buffers, err4 := unix.Mmap(-1, 0, floorBlock, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	cluster.Must(t, errors.Join(err1, err2, err3, err4))
	f := &readFloor{floorServer: floorServer{epoll: epoll, listener: int(socket.Fd())}, disk: disk, buffers: buffers}
	for _, name := range names {
		if info, err := os.Stat(name); err == nil && info.Size() >= 1<<20 {
			fd, err := unix.Open(name, unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
			cluster.Must(t, err)
			f.files = append(f.files, floorFile{fd, info.Size() / floorBlock})
		}
	}
	var threads sync.WaitGroup
	for _, serve := range []func() error{f.submit, f.reply} {
		threads.Go(func() {
			if err := serve(); err != nil { // Report it now, because the load then waits for its replies forever.
				t.Errorf("the floor server has stopped: %v", err)
			}
		})
	}
	return l.Addr().String(), func() {
		f.ended.Store(true)
		threads.Wait()
		disk.Destroy()
		for _, file := range f.files {
			err = errors.Join(err, unix.Close(file.fd))
		}
		cluster.Must(t, errors.Join(err, l.Close(), socket.Close(), unix.Close(epoll), unix.Munmap(buffers)))
	}
}

// submit starts a disk read for each request. The read's id is the socket.
func (f *readFloor) submit() error {
	var events [floorConns]unix.EpollEvent
	var in [1024]byte
	requests, pointers := make([]aio.Request, floorConns), make([]*aio.Request, 0, floorConns)
	err := f.watch(f.listener)
	for err == nil && !f.ended.Load() {
		n, _ := unix.EpollWait(f.epoll, events[:], 100) // The loop retries after EINTR.
		pointers = pointers[:0]
		for i, e := range events[:max(n, 0)] {
			if int(e.Fd) == f.listener {
				fd, _, failed := unix.Accept4(f.listener, unix.SOCK_CLOEXEC)
				err = errors.Join(err, failed, f.watch(fd))
				continue
			}
			switch got, _ := unix.Read(int(e.Fd), in[:]); {
			case got <= 0 || bytes.Contains(in[:got], []byte("INFO")):
				err = errors.Join(err, unix.Close(int(e.Fd)))
			default:
				file := f.files[rand.IntN(len(f.files))]
				requests[i] = aio.NewRequest(int(e.Fd), aio.Read, file.fd, f.buffers, rand.Int64N(file.blocks)*floorBlock)
				pointers = append(pointers, &requests[i])
			}
		}
		if len(pointers) > 0 {
			if n, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, uintptr(f.disk), uintptr(len(pointers)), uintptr(unsafe.Pointer(&pointers[0]))); int(n) != len(pointers) {
				return os.NewSyscallError("io_submit", errno)
			}
		}
	}
	return err
}

// reply answers each request whose disk read has completed.
func (f *readFloor) reply() error {
	var events [floorConns]aio.Event
	value, timeout := []byte(respOf(strings.Repeat("v", diskValueBytes))[len("*1\r\n"):]), unix.NsecToTimespec(int64(100*time.Millisecond))
	for !f.ended.Load() {
		n, _, _ := unix.Syscall6(unix.SYS_IO_GETEVENTS, uintptr(f.disk), 1, floorConns, uintptr(unsafe.Pointer(&events)), uintptr(unsafe.Pointer(&timeout)), 0)
		for _, e := range events[:max(int(n), 0)] { // The loop retries after EINTR.
			_, readErr := e.Result()
			if _, err := unix.Write(e.ID(), value); err != nil || readErr != nil {
				return errors.Join(readErr, err)
			}
		}
	}
	return nil
}

// evictFile removes a file's pages from the kernel's page cache.
func evictFile(t *testing.T, name string) {
	t.Helper()
	f, err := os.Open(name)
	cluster.Must(t, err)
	cluster.Must(t, errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
}
