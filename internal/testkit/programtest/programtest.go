// Package programtest provides the atoll program to tests that start it.
//
// The program is linked once into Go's build cache, where all test packages share it. Two variables change that:
//
//   - ATOLL_RACE=1 builds it with the race detector. Otherwise it is a plain binary, even under `go test -race`.
//   - ATOLL_PROGRAM is the absolute path of a program to use instead. Go's test cache doesn't watch files outside the
//     module, so use it with -count=1.
//
// Go's test cache doesn't know what a child process depends on, but it does record the files that a test stats. Path
// therefore stats every source file of the program, so that a cached pass is not reused after one of them changed.
// It also records the package's testdata, which other programs of the test may read.
package programtest

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
)

const mainPackage = "github.com/atolldb/atoll/cmd/atoll"

// ChecksumVariable is set by .ci/test to a checksum that covers the program's sources. Path then doesn't stat them, because a
// directory's modification time also changes when a test in it is edited.
const ChecksumVariable = "ATOLL_INPUTS_CHECKSUM"

// sourcesTemplate makes `go list` print the module's files that a package is built from, and then the package's
// directory, whose modification time reveals added files.
const sourcesTemplate = `{{if and .Module .Module.Main}}{{.Module.GoMod}}
{{range .GoFiles}}{{$.Dir}}/{{.}}
{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}
{{end}}{{.Dir}}{{end}}`

// The go command runs in the test's initial directory, because a test may leave the module.
var packageDir, _ = os.Getwd()

var built = sync.OnceValues(build)

// Path returns the path of the atoll program. The file is shared: don't change or remove it.
func Path(tb testing.TB) string {
	tb.Helper()
	if path := os.Getenv("ATOLL_PROGRAM"); path != "" {
		if _, err := os.Stat(path); err != nil {
			tb.Fatalf("ATOLL_PROGRAM: %v", err)
		}
		return path
	}
	path, err := built()
	if err != nil {
		tb.Fatalf("build atoll: %v", err)
	}
	return path
}

// Race reports whether the program runs with the race detector. Call it from a running test, so that Go's test cache
// records the variable.
func Race() bool { return os.Getenv("ATOLL_RACE") == "1" }

// CheckRaces fails the test if the program's output has a report of the race detector. The exit code is not enough,
// because tests kill most of their processes.
func CheckRaces(tb testing.TB, output string) {
	tb.Helper()
	if _, report, found := strings.Cut(output, "WARNING: DATA RACE"); found {
		report, _, _ = strings.Cut(report, "==================")
		tb.Errorf("the program has a data race:%s", report)
	}
}

func build() (string, error) {
	list, err := runGo("list", "-deps", "-f", sourcesTemplate, mainPackage)
	if err != nil {
		return "", err
	}
	sources := strings.Split(list, "\n")
	if err := recordInputs(sources); err != nil {
		return "", err
	}

	// The last line is the main package's directory. Locking it makes concurrent test packages wait for a single link.
	dir, err := os.Open(sources[len(sources)-1])
	if err != nil {
		return "", err
	}
	defer dir.Close()
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", dir.Name(), err)
	}

	// `go run` stores the executable in the build cache. Run it up to twice, because the run that links the executable
	// may print the path of a temporary copy.
	for range 2 {
		path, err := runGo("run", fmt.Sprintf("-race=%t", Race()), "-exec", "echo", mainPackage)
		if err != nil {
			return "", err
		}
		if _, err := exec.LookPath(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("the build cache doesn't keep executables: build %s and set ATOLL_PROGRAM", mainPackage)
}

// recordInputs makes Go's test cache depend on the sources and on testdata.
func recordInputs(sources []string) error {
	// The cache records the size and the time of each file in a directory that is read. A package may have no testdata.
	_ = filepath.WalkDir(filepath.Join(packageDir, "testdata"), func(string, fs.DirEntry, error) error { return nil })
	if os.Getenv(ChecksumVariable) != "" {
		return nil
	}
	for _, name := range sources {
		if _, err := os.Stat(name); err != nil {
			return err
		}
	}
	return nil
}

func runGo(args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = packageDir
	if Race() {
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=1")
	} else if testHasRaceDetector() {
		// Build without cgo, as releases are built. Only the race detector needs cgo.
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0")
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func testHasRaceDetector() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
