package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
)

// transferCommand prepares an import or an export with the server's own program.
func transferCommand(p *cluster.Process, args ...string) *exec.Cmd {
	program := p.Program
	if program == "" {
		program = programtest.Path(p.T)
	}
	cmd := exec.CommandContext(p.T.Context(), program, args...)
	cmd.Env = append(p.Command().Env, "ATOLL_RESP_ADDR="+p.RESPAddr, "ATOLL_TARGET_PASSWORD="+secretOf("target"))
	return cmd
}

func mustTransfer(p *cluster.Process, args ...string) string {
	p.T.Helper()
	out, err := transferCommand(p, args...).CombinedOutput()
	if err != nil {
		p.T.Fatalf("atoll %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// writeExport makes an RDB file with every type, and the data directory of a server with an interrupted live export from one of its
// namespaces to another. One key is written and one deleted after the export's checkpoint.
func writeExport(t *testing.T, _ release, old, out string) {
	dir := filepath.Join(out, "export")
	p := serverIn(t, old, filepath.Join(dir, "server"), "--node-id", "released")
	p.Restart()
	for _, name := range []string{"acme", "source", "target"} {
		createNamespace(p, name)
	}
	client := p.Redis(secretOf("acme"))
	for _, fill := range []func(func(...any)){fillTypes, fillFormat3Types, fillFormat4Types, fillIndexes} {
		fill(func(args ...any) { cluster.Must(t, client.Do(t.Context(), args...).Err()) })
	}
	mustTransfer(p, "export", "acme", "--rdb", filepath.Join(dir, "acme.rdb"))

	mustDo(p, "source", "MSET", "a", 1, "b", 2, "c", 3, "deleted", 4)
	output, err := os.Create(filepath.Join(t.TempDir(), "output"))
	cluster.Must(t, err)
	defer output.Close()
	export := transferCommand(p, "export", "source", "--to", "redis://"+p.RESPAddr)
	export.Stdout = output
	export.Stderr = output
	cluster.Must(t, export.Start())
	cluster.WaitFor(t, func() bool { return strings.Contains(cluster.ReadText(output.Name()), "all is copied") })
	cluster.Must(t, export.Process.Signal(os.Interrupt))
	cluster.Must(t, export.Wait())
	mustDo(p, "source", "SET", "a", "changed")
	mustDo(p, "source", "DEL", "deleted")
	p.Stop()
}

// openExport finishes the live export, which must resume from the release's checkpoint and cursor, and imports the file.
func openExport(t *testing.T, _ release, program, dir string) []string {
	p := serverIn(t, program, filepath.Join(dir, "server"))
	sound(p)
	p.Restart()
	createNamespace(p, "imported")
	out := mustTransfer(p, "export", "source", "--to", "redis://"+p.RESPAddr, "--finish", "--verify")
	if !strings.Contains(out, "1 values were written, and 1 keys were deleted") {
		t.Errorf("the export has not resumed:\n%s", out)
	}
	mustTransfer(p, "import", filepath.Join(dir, "acme.rdb"), "--into", "imported")
	return keysIn(t, p, "target", "imported")
}
