package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// stub stands in for the programs that .ci/run calls. It prints its command line to stderr. The call that matches the pattern $FAIL
// exits with status 7, and the one that matches $HANG hangs.
const stub = `#!/usr/bin/env bash
call="${ATOLL_MEDIUM:+medium }${0##*/} $*"
echo "called: $call" >&2
case $call in
$FAIL) exit 7 ;;
$HANG) exec sleep 1h ;;
"go install"*) cp "$0" "$GOBIN/golangci-lint" ;;
"medium go list ./...") printf '%s\n' m/a/twice m/b/twice m/once ;;
esac
`

// runWithStubs runs .ci/run, and returns its output and its exit status.
func runWithStubs(t *testing.T, fail, hang string, stages ...string) (string, int) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip(".ci/run needs Linux")
	}
	dir := t.TempDir()
	for _, name := range []string{"go", "gofmt", "git", "dpkg-query", "apt-get", "sudo", "renice"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(stub), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", append([]string{filepath.Join(root, ".ci/run")}, stages...)...)
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "FAIL=" + fail, "HANG=" + hang}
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
	for _, tt := range []struct{ stage, fail, hang string }{
		{"build", "go list -export -test -deps -tags simulation ./...", ""},
		{"vet", "go vet*", ""},
		{"lint", "golangci-lint*", ""},
		{"chart", "go test*90m*", ""},
		{"test", "medium go test*/1/ m/a/twice m/once", "go vet*"}, // The script must end the stages in the background.
		{"test", "medium go test*/2/ m/b/twice", ""},
		{"race", "go test*-race*./integration/faults*", ""},
	} {
		out, status := runWithStubs(t, tt.fail, tt.hang)
		last := out[max(0, strings.LastIndex(out, "\n=== ")):]
		if status != 7 || !strings.HasPrefix(last, "\n=== "+tt.stage+" ") || !strings.Contains(last, "called: ") {
			t.Errorf("exit status %d, want 7, and the output of the stage %s at the end:\n%s", status, tt.stage, out)
		}
	}
}
