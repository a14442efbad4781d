package nemesis

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A data node's fsyncs are intercepted through seccomp user notifications. This lets the test delay them, and tells it how much of each
// file is durable. A power cut is simulated by killing the process and truncating the data written since each file's last fsync. That is
// accurate for append-only files, which all of a data node's files are. Bytes overwritten in place would always survive.

// execVariable names the environment variable with the path of the program. If it is set, the test binary installs the seccomp filter and
// then execs that program.
const execVariable = "ATOLL_NEMESIS_EXEC"

func TestMain(m *testing.M) {
	if program := os.Getenv(execVariable); program != "" {
		fmt.Fprintln(os.Stderr, becomeWatched(program))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// becomeWatched installs the seccomp filter, sends the notification descriptor to the parent, and execs the program.
func becomeWatched(program string) error {
	runtime.LockOSThread() // The filter applies to this thread, which becomes the program's main thread.
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: 0}, // the system call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	code := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("watch fsyncs: %w", err)
	}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER,
		unix.SECCOMP_FILTER_FLAG_NEW_LISTENER|unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, uintptr(unsafe.Pointer(&code)))
	if errno != 0 {
		return fmt.Errorf("watch fsyncs: %w", errno)
	}
	const parent = 3
	if err := unix.Sendmsg(parent, []byte{0}, unix.UnixRights(int(fd)), nil, 0); err != nil {
		return fmt.Errorf("hand over the fsyncs: %w", err)
	}
	if err := errors.Join(unix.Close(int(fd)), unix.Close(parent), os.Unsetenv(execVariable)); err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

// disk delays and records the fsyncs of one process.
type disk struct {
	delay atomic.Int64 // nanoseconds that each fsync takes

	mu     sync.Mutex
	synced map[uint64]int64 // size at the last fsync, by inode
}

// notice and answer are the kernel's seccomp_notif and seccomp_notif_resp.
type notice struct {
	id         uint64
	pid, flags uint32
	number     int32
	arch       uint32
	at         uint64
	args       [6]uint64
}

type answer struct {
	id    uint64
	value int64
	errno int32
	flags uint32
}

// start starts a program with its fsyncs intercepted.
func (d *disk) start(cmd *exec.Cmd, start func()) error {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("watch fsyncs: %w", err)
	}
	own, child := os.NewFile(uintptr(ends[0]), "fsyncs"), os.NewFile(uintptr(ends[1]), "fsyncs")
	defer own.Close()
	conn, err := net.FileConn(own)
	if err != nil {
		return errors.Join(err, child.Close())
	}
	defer conn.Close()
	cmd.Env = append(cmd.Env, execVariable+"="+cmd.Path)
	cmd.Path = "/proc/self/exe"
	cmd.ExtraFiles = []*os.File{child}
	start()
	if err := child.Close(); err != nil {
		return err
	}
	data, rights := make([]byte, 1), make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(data, rights)
	if err != nil {
		return fmt.Errorf("take over the fsyncs: %w", err)
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return fmt.Errorf("take over the fsyncs: %d messages, %w", len(messages), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return fmt.Errorf("take over the fsyncs: %w", err)
	}
	go d.answer(fds[0]) // ends with the process
	return nil
}

func (d *disk) answer(fd int) {
	defer unix.Close(fd)
	var answering sync.WaitGroup
	defer answering.Wait()
	for {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil || ready[0].Revents&unix.POLLIN == 0 {
			return // the process has ended
		}
		n := notice{}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&n))); errno != 0 {
			continue // the calling thread has exited
		}
		answering.Go(func() {
			time.Sleep(time.Duration(d.delay.Load())) // simulates the slow disk
			d.note(n)
			a := answer{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			// This fails if the calling thread has exited.
			_, _, _ = unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&a)))
		})
	}
}

// note records the file size that the intercepted fsync is about to make durable.
func (d *disk) note(n notice) {
	var at unix.Stat_t
	if err := unix.Stat(fmt.Sprintf("/proc/%d/fd/%d", n.pid, n.args[0]), &at); err != nil {
		return // the process is being killed
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.synced == nil {
		d.synced = map[uint64]int64{}
	}
	d.synced[at.Ino] = max(d.synced[at.Ino], at.Size)
}

// losePages truncates some or all of the unsynced data from each file below dir. The process must have exited.
func (d *disk) losePages(dir string, rng *rand.Rand) (files int, bytes int64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	err = filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		synced := d.synced[info.Sys().(*syscall.Stat_t).Ino]
		if synced >= info.Size() {
			return nil
		}
		if rng.IntN(2) == 0 {
			synced += rng.Int64N(info.Size() - synced)
		}
		files, bytes = files+1, bytes+info.Size()-synced
		return os.Truncate(name, synced)
	})
	return files, bytes, err
}
