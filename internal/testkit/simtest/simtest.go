// Package simtest runs a test in simulated time, for code that is too large for a plain testing/synctest bubble: whole servers with
// their libraries.
//
// A plain bubble isn't enough for three reasons. Libraries keep timers and channels in global pools, and the runtime crashes when
// one of them is used outside the bubble that made it. The goroutines of a killed server never end, which synctest reports as a
// deadlock. And the clock stands still while any goroutine waits for a mutex, even if its holder waits for a timer.
//
// Run therefore starts the test binary again, for the calling test alone. That process has one bubble, in which a wait for a mutex
// counts as idle, and exits without waiting for its goroutines. A panic or a freeze fails only that one test.
//
// The clock advances only while all goroutines are idle, so computing takes no time, and a busy machine can't cause a timeout. A wait
// for a real socket or another program is not idle, and stops the clock.
package simtest

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/internal/host/race"
)

const (
	// dirVariable is set in the child process, and names the directory for its files.
	dirVariable = "ATOLL_SIMULATION_DIR"
	// testVariable is set in the child process, and names the test whose body it runs.
	testVariable = "ATOLL_SIMULATION_TEST"
	// profileVariable names a file for the child's CPU profile.
	profileVariable = "ATOLL_SIMULATION_PROFILE"

	logFile    = "log"
	resultFile = "result" // Written once the body has ended, so that a child that ran nothing doesn't pass.

	// logLinesPrinted is the length of the log's end that a failed test prints.
	logLinesPrinted = 200
)

// callers has a key for each *testing.T that has called Run.
var callers sync.Map

// Run runs body as the subtest "simulated" of t. body may have subtests, which share the clock. A test may call Run once.
//
// The test's code before Run runs in both processes, and must give t the same name in both. The code after it doesn't see what
// body has done. The child runs only the cleanups of body, so start other programs inside body.
func Run(t *testing.T, body func(*testing.T)) {
	t.Helper()
	if dir := os.Getenv(dirVariable); dir != "" {
		// The child's -test.run also matches the test's ancestors and descendants, which have child processes of their own.
		if t.Name() == os.Getenv(testVariable) {
			runInBubble(t, dir, body)
		}
		return
	}
	if _, again := callers.LoadOrStore(t, true); again {
		t.Fatal("a test may call Run only once: give each simulation its own subtest")
	}
	dir := t.TempDir()
	output, err := runChild(t, dir)
	result, _ := os.ReadFile(filepath.Join(dir, resultFile)) // A missing result fails the test below.
	switch {
	case err == nil && string(result) == resultPassed:
		t.Logf("\n%s", output)
	case err == nil && string(result) == resultSkipped:
		t.Skipf("\n%s", output)
	default:
		printLog(t, dir)
		t.Fatalf("the simulation ended with the result %q and the error %v:\n%s", result, err, output)
	}
}

// Log returns the simulation's log, which is printed if the test fails, panics or freezes. Only the body of Run may call it.
func Log(t *testing.T) io.Writer {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(os.Getenv(dirVariable), logFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func runChild(t *testing.T, dir string) (output []byte, err error) {
	binary, err := childBinary()
	if err != nil {
		return nil, err
	}
	registerInputs()
	child := exec.CommandContext(t.Context(), binary, childArgs(t.Name())...)
	child.Dir = packageDir
	// Timers of a bubble that fire on two processors at once crash the race detector (see rpc/bubbletest).
	child.Env = append(os.Environ(), dirVariable+"="+dir, "GOTMPDIR="+dir, "TMPDIR="+dir, "GOMAXPROCS=1", "GOGC="+childGOGC(),
		testVariable+"="+t.Name(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	// The child exits when this pipe is closed, so it doesn't outlive a parent that has timed out.
	if _, err := child.StdinPipe(); err != nil {
		return nil, err
	}
	output, err = child.CombinedOutput()
	return progressLine.ReplaceAll(output, nil), err
}

// childGOGC returns the child's setting for the garbage collector. A high one saves processor time. The race detector multiplies
// the memory that a heap needs, so race builds keep the default: with 400, a single simulation takes up to 9 GB.
func childGOGC() string {
	if race.Enabled {
		return "100"
	}
	return "400"
}

var progressLine = regexp.MustCompile(`(?m)^=== (PAUSE|CONT) .*\n`)

// registerInputs reads the environment variables that change what a body does, and lists the package's testdata, because Go's test
// cache doesn't see the reads of the child. For the same reason, a test opens any other files of the repository before it calls Run.
func registerInputs() {
	_ = filepath.WalkDir(filepath.Join(packageDir, "testdata"), func(string, fs.DirEntry, error) error { return nil }) // It may be missing.
	for _, name := range []string{"ATOLL_MEDIUM", "ATOLL_LONG", "ATOLL_REQUIRE", "ATOLL_KVROCKS", "ATOLL_DEX", "RAPID_SEED", profileVariable} {
		_ = os.Getenv(name)
	}
}

// childArgs returns the arguments that make the test binary run only the named test.
func childArgs(test string) []string {
	var levels []string
	for name := range strings.SplitSeq(test, "/") {
		levels = append(levels, "^"+regexp.QuoteMeta(name)+"$")
	}
	chosen := strings.Split(flag.Lookup("test.run").Value.String(), "/")
	if len(chosen) > len(levels) && chosen[len(levels)] == subtestName {
		levels = append(levels, chosen[len(levels):]...)
	}
	// A parallel subtest that had to wait for its turn would stop the clock.
	args := []string{"-test.run=" + strings.Join(levels, "/"), "-test.v", "-test.parallel=100000"}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") || f.Name == "test.skip" || f.Name == "test.failfast" {
			args = append(args, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	return args
}

// printLog prints the end of the simulation's log, and keeps all of a longer log in a file.
func printLog(t *testing.T, dir string) {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(dir, logFile))
	if err != nil {
		return // The body has no log.
	}
	lines := bytes.SplitAfter(log, []byte("\n"))
	t.Logf("log:\n%s", bytes.Join(lines[max(0, len(lines)-logLinesPrinted):], nil))
	if len(lines) <= logLinesPrinted {
		return
	}
	kept, err := os.CreateTemp("", "atoll-simulation-*.log")
	if err != nil {
		t.Error(err)
		return
	}
	defer kept.Close()
	if _, err := kept.Write(log); err != nil {
		t.Error(err)
	}
	t.Logf("the whole log is in %s", kept.Name())
}
