package migration

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestImportFencesLateBatch kills an importer while one of its batches is in flight. The batch reaches the node after the next importer
// has read the import position, just before that importer sends the same commands.
func TestImportFencesLateBatch(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t)
	server := cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	increments := func(cmd redcon.Command) bool { return bytes.Contains(cmd.Raw, []byte("\r\nINCR\r\n")) }
	start := importStarter(t, server, "redis://"+addr, "--into", "acme", "--spool-dir", t.TempDir())

	delayed := make(chan []any, 1)
	delaying := relayCommands(t, server.RESPAddr, func(cmd redcon.Command) bool {
		if !increments(cmd) {
			return true
		}
		var args []any
		for _, a := range cmd.Args {
			args = append(args, string(a))
		}
		select {
		case delayed <- args:
		default:
		}
		<-t.Context().Done()
		return false
	})
	first := start("--resp-addr", delaying)
	awaitPosition(t, target, "psync")
	mustDo(t, source, "INCR n")
	cluster.WaitFor(t, func() bool { return len(delayed) > 0 })
	first.kill()
	mustDo(t, source, "INCR n", "INCR n")

	batch := <-delayed
	deliver := sync.OnceValue(func() error { return target.Do(t.Context(), batch...).Err() })
	delivering := relayCommands(t, server.RESPAddr, func(cmd redcon.Command) bool {
		if increments(cmd) {
			_ = deliver() // checked below
		}
		return true
	})
	start("--resp-addr", delivering, "--finish").expect(0)
	if err := deliver(); err == nil || !strings.HasPrefix(err.Error(), "IMPORTPOS") {
		t.Errorf("the late batch is answered with %v, want IMPORTPOS", err)
	}
	if n := target.Get(t.Context(), "n").Val(); n != "3" {
		t.Errorf("n is %q, want 3", n)
	}
}
