package nemesis

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/sandbox"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

var keepLogs = flag.String("logs", "", "directory for the processes' logs, which stay; empty: they go with the test")

// apart reports whether the test is running in its own namespaces; see sandbox.Enter.
func apart(t *testing.T) bool {
	t.Helper()
	sizetest.LongOnly(t)
	return sandbox.Enter(t, func() string { return buildProgram(t) })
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
