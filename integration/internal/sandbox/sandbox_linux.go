package sandbox

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// parentVariable names the environment variable that marks the child process. Its value is the parent's process id.
const parentVariable = "ATOLL_SANDBOX_PARENT"

// Enter reports whether the test is running in its own network and mount namespaces. If not, it reruns the test in a child process that
// has them, waits for the child, and returns false. It calls build for the program's path first, because the child has no network to
// download modules from.
func Enter(t *testing.T, build func() string) bool {
	t.Helper()
	if os.Getenv(parentVariable) == fmt.Sprint(os.Getppid()) {
		requireOwnNamespaces(t)
		return true
	}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(t.Name()), "/", "$/^") + "$"
	args := append(slices.Clone(os.Args[1:]), "-test.run="+pattern, "-test.count=1", "-test.testlogfile=", "-test.v")
	child := exec.CommandContext(t.Context(), os.Args[0], args...)
	child.Env = append(os.Environ(), fmt.Sprint(parentVariable, "=", os.Getpid()), "ATOLL_PROGRAM="+build())
	child.Stdout = os.Stdout
	child.Stderr = os.Stderr
	// With CLONE_NEWNS, package syscall also makes all mounts private.
	child.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits.
	defer runtime.UnlockOSThread()
	cluster.Need(t, "namespaces", child.Start())
	if err := child.Wait(); err != nil {
		t.Errorf("in its namespaces: %v", err)
	}
	return false
}

func requireOwnNamespaces(t *testing.T) {
	t.Helper()
	for _, kind := range []string{"net", "mnt"} {
		own, err := os.Readlink("/proc/self/ns/" + kind)
		cluster.Must(t, err)
		parent, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/%s", os.Getppid(), kind))
		cluster.Must(t, err)
		if own == parent {
			t.Fatalf("%s is set, but the test shares the namespace %s with its parent", parentVariable, own)
		}
	}
}

// Thread is an OS thread with further namespaces of its own, which the processes that it starts inherit.
type Thread struct {
	jobs chan func()
}

// NewThread starts a thread that ends with the test. The namespaces are flags of unshare(2).
func NewThread(t testing.TB, namespaces int) *Thread {
	t.Helper()
	thread := &Thread{jobs: make(chan func())}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runtime.LockOSThread() // Never unlocked, so that the thread and its namespaces end with the goroutine.
		for job := range thread.jobs {
			job()
		}
	}()
	t.Cleanup(func() {
		close(thread.jobs)
		<-ended
	})
	if err := thread.Do(func() error { return syscall.Unshare(namespaces) }); err != nil {
		t.Fatalf("make namespaces: %v", err)
	}
	return thread
}

// Do runs a function on the thread, and returns its result.
func (t *Thread) Do(f func() error) error {
	result := make(chan error)
	t.jobs <- func() { result <- f() }
	return <-result
}
