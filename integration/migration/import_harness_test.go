package migration

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// backgroundImport is an `atoll import` or an `atoll export --to` whose output can be read while it runs.
type backgroundImport struct {
	t    *testing.T
	cmd  *cluster.Command
	path string
	done chan struct{}
	err  error // Valid once done is closed.
}

func startImport(t *testing.T, server *cluster.Process, args ...string) *backgroundImport {
	t.Helper()
	return startTransfer(t, server, "import", args)
}

func startExport(t *testing.T, server *cluster.Process, args ...string) *backgroundImport {
	t.Helper()
	return startTransfer(t, server, "export", args)
}

func startTransfer(t *testing.T, server *cluster.Process, verb string, args []string) *backgroundImport {
	t.Helper()
	r := &backgroundImport{t: t, cmd: server.Command(append([]string{verb}, args...)...), path: filepath.Join(t.TempDir(), "output"), done: make(chan struct{})}
	out, err := os.Create(r.path)
	cluster.Must(t, err)
	r.cmd.Env = append(r.cmd.Env, "ATOLL_RESP_ADDR="+server.RESPAddr)
	r.cmd.Stdout, r.cmd.Stderr = out, out
	cluster.Must(t, r.cmd.Start())
	go func() {
		defer close(r.done)
		defer out.Close()
		r.err = r.cmd.Wait()
	}()
	t.Cleanup(func() {
		r.kill()
		if t.Failed() {
			t.Logf("%q has printed:\n%s", r.cmd.Args, cluster.Tail(r.output()))
		}
	})
	return r
}

// importStarter returns a function that starts an import with args, followed by its own arguments.
func importStarter(t *testing.T, server *cluster.Process, args ...string) func(...string) *backgroundImport {
	return func(more ...string) *backgroundImport { return startImport(t, server, slices.Concat(args, more)...) }
}

func (r *backgroundImport) kill() {
	_ = r.cmd.Signal(os.Kill) // The process may have exited already.
	<-r.done
}

func (r *backgroundImport) interrupt() { cluster.Must(r.t, r.cmd.Signal(os.Interrupt)) }

func (r *backgroundImport) output() string { return cluster.ReadText(r.path) }

func (r *backgroundImport) ended() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// await waits until the import has printed a text.
func (r *backgroundImport) await(text string) {
	r.t.Helper()
	for ended := false; !strings.Contains(r.output(), text); time.Sleep(cluster.PollEvery) {
		if ended {
			r.t.Fatalf("the import has ended without %q", text)
		}
		ended = r.ended()
	}
}

// killOnceCopied kills an import from Kvrocks when it has begun to follow the log.
func (r *backgroundImport) killOnceCopied() {
	r.t.Helper()
	r.await("all namespaces are copied")
	r.kill()
}

// expect waits for the import's end, checks its exit code and output, and returns the output. A text that begins with "!" must be absent.
func (r *backgroundImport) expect(code int, texts ...string) string {
	r.t.Helper()
	<-r.done
	out := r.output()
	if got := cluster.ExitCode(r.err); got != code {
		r.t.Fatalf("%q ends with code %d, want %d", r.cmd.Args, got, code)
	}
	for _, text := range texts {
		phrase, unwanted := strings.CutPrefix(text, "!")
		if strings.Contains(out, phrase) == unwanted {
			r.t.Errorf("the output of %q doesn't match %q", r.cmd.Args, text)
		}
	}
	if code != 0 && strings.Contains(out, "Nothing is missing") {
		r.t.Errorf("%q says that nothing is missing", r.cmd.Args)
	}
	return out
}

// startRedisSource starts a redis-server that begins a full sync without delay. It skips the test if the program is missing.
func startRedisSource(t *testing.T, options ...string) (addr string, source *redis.Client) {
	cluster.NeedProgram(t, "redis-server")
	addr, _ = cluster.StartRedis(t, "redis-server", append(options, "--repl-diskless-sync-delay", "0")...)
	return addr, redisAt(t, addr)
}

func redisAt(t *testing.T, addr string) *redis.Client {
	c := cluster.NewRedis(&redis.Options{Addr: addr, DisableIdentity: true, ReadTimeout: -1})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// mustDo sends commands whose words are separated by spaces.
func mustDo(t *testing.T, c *redis.Client, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if err := c.Do(t.Context(), cluster.RedisArgs(line)...).Err(); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
}

// awaitPosition waits until the reply to IMPORT STATE contains text.
func awaitPosition(t *testing.T, target *redis.Client, text string) {
	t.Helper()
	cluster.WaitFor(t, func() bool {
		return strings.Contains(fmt.Sprint(target.Do(t.Context(), "IMPORT", "STATE").Val()), text)
	})
}

// relayCommands starts a proxy that forwards commands to addr, and returns the proxy's address. pass sees each command first. If it
// returns false, the proxy closes that connection.
func relayCommands(t *testing.T, addr string, pass func(redcon.Command) bool) string {
	return relayWith(t, addr, pass, io.Copy)
}

// relayWith is like relayCommands, and lets copyReplies change the replies.
func relayWith(t *testing.T, addr string, pass func(redcon.Command) bool, copyReplies func(io.Writer, io.Reader) (int64, error)) string {
	l, err := cluster.Machine().Listen(t.Context(), "tcp", "127.0.0.1:0")
	cluster.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = l.Close()
		running.Wait()
	})
	relay := func(client net.Conn) {
		defer client.Close()
		server, err := cluster.Dial(t.Context(), "tcp", addr)
		if err != nil {
			return
		}
		defer server.Close()
		running.Go(func() {
			_, _ = copyReplies(client, server)
			_ = client.Close()
		})
		for in := redcon.NewReader(client); ; {
			cmd, err := in.ReadCommand()
			if err != nil || !pass(cmd) {
				return
			}
			_, _ = server.Write(cmd.Raw) // After an error, the copy above ends too.
		}
	}
	running.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			running.Go(func() { relay(client) })
		}
	})
	return l.Addr().String()
}
