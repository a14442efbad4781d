package integration

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// relayCommands starts a proxy that forwards commands to server, and returns the proxy's address. If pass returns false for a command, the
// proxy drops it and all later commands of that connection.
func relayCommands(t *testing.T, server string, pass func(redcon.Command) bool) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		running.Wait()
	})
	relay := func(client net.Conn) {
		defer client.Close()
		node, err := net.Dial("tcp", server)
		if err != nil {
			t.Error(err)
			return
		}
		defer node.Close()
		running.Go(func() { _, _ = io.Copy(client, node) })
		for in := redcon.NewReader(client); ; {
			cmd, err := in.ReadCommand()
			if err != nil || !pass(cmd) {
				_, _ = io.Copy(io.Discard, client)
				return
			}
			_, _ = node.Write(cmd.Raw) // On an error, the client notices that no reply comes.
		}
	}
	running.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() { relay(client) })
		}
	})
	return l.Addr().String()
}

// TestImportFencesLateBatch kills an importer while one of its batches is in flight. The batch reaches the node after the next importer
// has read the import position, just before that importer sends the same commands.
func TestImportFencesLateBatch(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0")
	source, server := redisAt(t, addr), cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	increments := func(cmd redcon.Command) bool { return bytes.Contains(cmd.Raw, []byte("\r\nINCR\r\n")) }
	through := func(pass func(redcon.Command) bool) *importRun {
		relay := relayCommands(t, server.RESPAddr, pass)
		return &importRun{server: server, args: []string{"import", "redis://" + addr, "--into", "acme", "--resp-addr", relay, "--spool-dir", t.TempDir()}}
	}

	delayed := make(chan []any, 1)
	first := through(func(cmd redcon.Command) bool {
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
		return false
	})
	first.start()
	defer first.kill()
	awaitPosition(t, target, "psync")
	mustDo(t, source, "INCR n")
	cluster.WaitFor(t, func() bool { return len(delayed) > 0 })
	first.kill()
	mustDo(t, source, "INCR n", "INCR n")

	batch := <-delayed
	deliver := sync.OnceValue(func() error { return target.Do(t.Context(), batch...).Err() })
	second := through(func(cmd redcon.Command) bool {
		if increments(cmd) {
			_ = deliver() // checked below
		}
		return true
	})
	second.start("--finish")
	defer second.kill()
	second.ends(0)
	if err := deliver(); err == nil || !strings.HasPrefix(err.Error(), "IMPORTPOS") {
		t.Errorf("the late batch is answered with %v, want IMPORTPOS", err)
	}
	if n := target.Get(t.Context(), "n").Val(); n != "3" {
		t.Errorf("n is %q, want 3", n)
	}
}
