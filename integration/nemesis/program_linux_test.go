package nemesis

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/programtest"
)

var clocks = flag.Bool("clocks", false, "put processes' clocks off, too: builds the program with a time package of its own, which takes minutes at first")

// clockOffset names the environment variable that sets a process's clock skew, in seconds.
const clockOffset = "ATOLL_NEMESIS_CLOCK"

// clockEdits patch the standard library's time package in the test build only. Neither the product's source nor the machine's clock
// changes.
var clockEdits = []struct{ old, new string }{
	{"\tsec, nsec, mono := runtimeNow()\n\tif mono == 0 {", "\tsec, nsec, mono := runtimeNow()\n\tsec += nemesisOffset\n\tif mono == 0 {"},
	{"var startNano int64 = runtimeNano() - 1", `var startNano int64 = runtimeNano() - 1

var nemesisOffset = func() (sec int64) {
	text, _ := syscall.Getenv("` + clockOffset + `")
	minus := len(text) > 0 && text[0] == '-'
	for _, c := range text {
		if '0' <= c && c <= '9' {
			sec = 10*sec + int64(c-'0')
		}
	}
	if minus {
		return -sec
	}
	return sec
}()`},
	{"import (", "import (\n\t\"syscall\""},
}

// buildProgram returns the path of the atoll binary. With -clocks it builds a binary whose clock can be skewed.
func buildProgram(t *testing.T) string {
	t.Helper()
	plain := programtest.Path(t) // This also tells Go's test cache about the program's sources.
	if !*clocks {
		return plain
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "atoll")
	build := exec.Command("go", "build", "-o", path, "-overlay", writeOverlay(t, dir), "../../cmd/atoll")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // as in a release build
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatal(fmt.Errorf("build atoll: %w\n%s", err, out))
	}
	return path
}

// writeOverlay writes the patched time.go and an overlay file for `go build -overlay`, and returns the overlay file's path.
func writeOverlay(t *testing.T, dir string) string {
	t.Helper()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(strings.TrimSpace(string(root)), "src/time/time.go")
	text, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	changed := string(text)
	for _, e := range clockEdits {
		if strings.Count(changed, e.old) != 1 {
			t.Fatalf("%s has %q %d times", source, e.old, strings.Count(changed, e.old))
		}
		changed = strings.Replace(changed, e.old, e.new, 1)
	}
	file, overlay := filepath.Join(dir, "time.go"), filepath.Join(dir, "overlay.json")
	list, err := json.Marshal(map[string]map[string]string{"Replace": {source: file}})
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{file: []byte(changed), overlay: list} {
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return overlay
}
