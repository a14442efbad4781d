package nemesis

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/internal/sizetest"
)

var keepLogs = flag.String("logs", "", "directory for the processes' logs, which stay; empty: they go with the test")

// inside names the environment variable that is set in the child process with its own Linux namespaces.
const inside = "ATOLL_NEMESIS_INSIDE"

// apart reports whether the test is running in its own network and mount namespaces. If not, it reruns the test in a child process that has
// them, waits for the child, and returns false.
func apart(t *testing.T) bool {
	t.Helper()
	sizetest.MediumOrLong(t)
	if os.Getenv(inside) != "" {
		return true
	}
	path := buildProgram(t) // Build here: the child has no network to download modules from.
	runtime.LockOSThread()  // Pdeathsig fires when the parent thread exits.
	defer runtime.UnlockOSThread()
	c := exec.CommandContext(t.Context(), os.Args[0], append(slices.Clone(os.Args[1:]), "-test.run=^"+t.Name()+"$", "-test.testlogfile=", "-test.v")...)
	c.Env = append(os.Environ(), inside+"=1", "ATOLL_PROGRAM="+path)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	err := c.Start()
	if err != nil {
		if slices.Contains(strings.Split(os.Getenv("ATOLL_REQUIRE"), ","), "namespaces") {
			t.Fatalf("there are no namespaces: %v", err)
		}
		t.Skipf("there are no namespaces: %v", err)
	}
	if err := c.Wait(); err != nil {
		t.Errorf("in its namespaces: %v", err)
	}
	return false
}

// logDir returns the directory for the processes' logs. It outlives the test only if -logs is set.
func logDir(t testing.TB) string {
	if *keepLogs == "" {
		return t.TempDir()
	}
	dir := filepath.Join(*keepLogs, t.Name())
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}
