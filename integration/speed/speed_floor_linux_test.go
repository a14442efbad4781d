package speed

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// floorServer is a baseline that does the minimum for a server with a log: it reads from all ready sockets, appends the bytes to a file
// with one write, and replies OK to each command. It counts commands by their '*' characters, which the keys and values of `atoll bench`
// don't contain.
type floorServer struct {
	epoll, listener int
	log             *os.File
	ended           atomic.Bool
}

// startFloor starts a floorServer in the test's process, which must do nothing else while it is measured.
func startFloor(t *testing.T) (addr string, stop func()) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	socket, err1 := l.File()
	log, err2 := os.Create(filepath.Join(t.TempDir(), "log"))
	epoll, err3 := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	f := &floorServer{epoll: epoll, listener: int(socket.Fd()), log: log}
	var serving sync.WaitGroup
	serving.Go(func() { err = f.serve() })
	return l.Addr().String(), func() {
		f.ended.Store(true)
		serving.Wait()
		if err := errors.Join(err, l.Close(), socket.Close(), log.Close(), os.Remove(log.Name()), unix.Close(epoll)); err != nil {
			t.Error(err)
		}
	}
}

func (f *floorServer) watch(fd int) error {
	return errors.Join(unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1),
		unix.EpollCtl(f.epoll, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}))
}

func (f *floorServer) serve() error {
	const conns, readBytes, ok = 128, 64 << 10, "+OK\r\n"
	events, in, oks := make([]unix.EpollEvent, conns), make([]byte, conns*readBytes), bytes.Repeat([]byte(ok), readBytes)
	info := []byte(respOf(fmt.Sprint("process_id:", os.Getpid()))[len("*1\r\n"):]) // lets the benchmark find the CPU time
	err := f.watch(f.listener)
	for err == nil && !f.ended.Load() {
		n, _ := unix.EpollWait(f.epoll, events, 100) // the loop retries after EINTR
		var replies [conns][]byte
		end := 0
		for i, e := range events[:max(n, 0)] {
			if int(e.Fd) == f.listener {
				fd, _, failed := unix.Accept4(f.listener, unix.SOCK_CLOEXEC)
				err = errors.Join(err, failed, f.watch(fd))
				continue
			}
			switch got, _ := unix.Read(int(e.Fd), in[end:end+readBytes]); {
			case got <= 0:
				err = errors.Join(err, unix.Close(int(e.Fd)))
			case bytes.HasPrefix(in[end:end+got], []byte("*2\r\n$4\r\nINFO")):
				replies[i] = info
			default:
				replies[i] = oks[:len(ok)*bytes.Count(in[end:end+got], []byte("*"))]
				end += got
			}
		}
		_, failed := f.log.Write(in[:end])
		err = errors.Join(err, failed)
		for i, reply := range replies[:max(n, 0)] {
			if len(reply) > 0 {
				_, failed := unix.Write(int(events[i].Fd), reply)
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}
