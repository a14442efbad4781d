package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// stub stands in for the programs that .ci/run calls. It prints its command line to stderr. A call that matches the pattern $FAIL
// exits with status 7, and one that matches $PRINT prints a line to stdout.
const stub = `#!/usr/bin/env bash
shopt -s extglob
call="${ATOLL_MEDIUM:+medium }${0##*/} $*"
echo "called: $call" >&2
case $call in
$FAIL) exit 7 ;;
$PRINT) echo a.go ;;
"go install"*) install -D "$0" "$GOBIN/golangci-lint" ;;
esac
`

// runWithStubs runs .ci/run, and returns its output and its exit status.
func runWithStubs(t *testing.T, fail, printing string, stages ...string) (string, int) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip(".ci/run needs Linux")
	}
	dir := t.TempDir()
	for _, name := range []string{"go", "gofmt", "git", "dpkg-query", "apt-get", "sudo"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(stub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{filepath.Join(root, ".ci/run")}, stages...)...)
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "FAIL=" + fail, "PRINT=" + printing}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func TestRunHasEveryStageOnce(t *testing.T) {
	out, status := runWithStubs(t, "", "")
	if status != 0 {
		t.Fatalf("exit status %d:\n%s", status, out)
	}
	for _, stage := range listedStages(t, ".ci/run") {
		if n := strings.Count(out, "\n--- "+stage+": "); n != 1 {
			t.Errorf("the stage %s ran %d times:\n%s", stage, n, out)
		}
	}
}

func TestRunReportsFailures(t *testing.T) {
	sizetest.MediumOrLong(t)
	const runtests = "go run ./integration/internal/runtests"
	for _, tt := range []struct{ stages, fail, printing string }{
		{"install", "apt-get update*", ""},
		{"format", "go mod tidy*", ""}, // The stage's last step succeeds.
		{"format", "", "gofmt*"},
		{"layout", runtests + " ./integration/layout*", ""},
		{"vet", "go vet*", ""},
		{"vet", "go fix*", ""},
		{"vet", "", "go fix*"},
		{"vet", "go test*TestBugsCompile*", ""},
		{"lint", "go install*", ""},
		{"lint", "golangci-lint*simulation*", ""},
		{"quick", runtests, ""},
		{"test", "medium " + runtests, ""},
		{"race", runtests + "*./integration/faults*-race", ""},
		{"chart", "go test* ./...", ""},
		{"format vet test chart", "@(gofmt|go vet|medium go|go test)*", ""},
	} {
		out, status := runWithStubs(t, tt.fail, tt.printing)
		if status != 1 || !strings.HasSuffix(out, "s: "+tt.stages+"\n") || !strings.Contains(out, "\nfailed after ") {
			t.Errorf("exit status %d, want 1, and %q as the failed stages:\n%s", status, tt.stages, out)
		}
		if ran := strings.Count(out, "\n--- "); ran != len(listedStages(t, ".ci/run")) {
			t.Errorf("only %d stages ran after the failure of %s:\n%s", ran, tt.stages, out)
		}
	}
}
