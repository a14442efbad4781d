package main

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/atolldb/atoll/internal/testkit/programtest"
)

// runVariable differs in each run. The reference package reads it, so that its result is never cached.
const runVariable = "ATOLL_TEST_RUN"

// testEnviron returns the environment of the go commands and the tests.
//
// Go's test cache records the variables and the module's files that a test reads. It knows nothing of other programs, or of what
// they read. But a test reads PATH to find a program. So PATH gets one more directory, which doesn't exist and is named after a
// checksum of those inputs. When they change, exactly the packages that look for a program run again.
func testEnviron(r request) []string {
	sum := outsideInputs()
	env := append(os.Environ(),
		fmt.Sprintf("PATH=%s%c/nonexistent/atoll-tests/%s", os.Getenv("PATH"), os.PathListSeparator, sum),
		programtest.ChecksumVariable+"="+sum,
		runVariable+"="+rand.Text(),
		"GOGC=300", // Tests have small heaps, and would spend a fifth of their time collecting garbage.
	)
	if os.Getenv("RAPID_SEED") == "" {
		env = append(env, "RAPID_SEED=1")
	}
	if r.race() {
		env = append(env, "CGO_ENABLED=1")
	}
	return env
}

// outsideInputs returns a checksum of the installed programs and of the repository's files. It is random if git can't list those.
func outsideInputs() string {
	files, err := exec.Command("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		return rand.Text()
	}
	sum := sha256.New()
	for name := range strings.SplitSeq(string(files), "\x00") {
		if isTrackedByGo(name) {
			continue
		}
		content, err := os.ReadFile(name) // A deleted file counts by its error.
		fmt.Fprintf(sum, "%s %x %v\n", name, sha256.Sum256(content), err)
	}
	describeFile(sum, "/var/lib/dpkg/status") // It changes with every package, such as a client library for Python.
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		entries, _ := os.ReadDir(dir) // No program can be found in an unreadable directory.
		for _, entry := range entries {
			describeFile(sum, filepath.Join(dir, entry.Name()))
		}
	}
	for _, variable := range os.Environ() { // Variables such as ATOLL_KVROCKS name further programs.
		name, value, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "ATOLL_") {
			for _, program := range filepath.SplitList(value) {
				describeFile(sum, program)
			}
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil)[:16])
}

// isTrackedByGo reports whether Go's test cache notices by itself when a file changes for the tests that use it. Tests read pages
// in their own process, and programtest and simtest record a package's testdata.
func isTrackedByGo(name string) bool {
	return strings.HasSuffix(name, "_test.go") || strings.HasSuffix(name, ".md") || strings.Contains(name, "/testdata/")
}

func describeFile(w io.Writer, name string) {
	if info, err := os.Stat(name); err == nil {
		fmt.Fprintln(w, name, info.Size(), info.ModTime().UnixNano())
	}
}
