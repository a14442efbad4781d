package operations

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/programtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestServerLifecycle starts, uses, stops and restarts a server.
func TestServerLifecycle(t *testing.T) {
	t.Parallel()
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t)
	info, err := os.Stat(filepath.Join(s.Dir, "admin-token"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the admin token's file: %v, %v", info, err)
	}
	s.WaitLog("atoll runs")
	if log := s.Log(); !strings.Contains(log, filepath.Join(s.Dir, "admin-token")) || strings.Contains(log, s.AdminToken()) {
		t.Errorf("the log names the token's file, and never the token:\n%s", log)
	}
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 200, "/openapi.json": 200, "/v1/namespaces": 401} {
		if got := cluster.HTTPStatus(t, "http://"+s.HTTPAddr+path); got != want {
			t.Errorf("%s answers %d, want %d", path, got, want)
		}
	}
	token := s.CreateNamespace("acme")
	ctx := t.Context()
	cluster.Must(t, s.Redis(token).Set(ctx, "k", "v", 0).Err())
	if got, err := s.Redis("").DBSize(ctx).Result(); err != nil || got != 0 {
		t.Errorf("the default namespace is open on loopback and empty: %d, %v", got, err)
	}
	if got, err := s.Do(ctx, s.AdminToken(), "NAMESPACE", "GET", "*"); err != nil || !strings.Contains(fmt.Sprint(got), "acme") {
		t.Errorf("NAMESPACE GET *: %v, %v", got, err)
	}
	if _, err := s.Do(ctx, "", "NAMESPACE", "GET", "*"); err == nil {
		t.Error("an open session has the rights of an admin")
	}

	s.Stop()
	if log := s.Log(); !strings.Contains(log, "msg=stopped") {
		t.Errorf("no clean end in the log:\n%s", cluster.Tail(log))
	}
	s.Restart()
	if got, err := s.Redis(token).Get(ctx, "k").Result(); err != nil || got != "v" {
		t.Errorf("after a restart: %q, %v", got, err)
	}
}

// TestRefusedStarts checks that an invalid start prints one clear line, exits with an error, and damages nothing.
func TestRefusedStarts(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	s := cluster.StartServer(t)
	foreign := t.TempDir()
	cluster.Must(t, os.WriteFile(filepath.Join(foreign, "thesis.tex"), []byte("mine"), 0o600))
	file := filepath.Join(t.TempDir(), "file")
	cluster.Must(t, os.WriteFile(file, nil, 0o600))
	free := []string{"--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--cluster-addr", "127.0.0.1:0"}
	tests := []struct {
		name string
		args []string
		want string
	}{
		{"second process", append([]string{"server", "--data-dir", s.Dir}, free...), "another process is using it"},
		{"foreign directory", append([]string{"server", "--data-dir", foreign}, free...), "not an Atoll data directory"},
		{"file", append([]string{"server", "--data-dir", file}, free...), "not a directory"},
		{"taken RESP port", append([]string{"server", "--data-dir", t.TempDir()}, "--resp-addr", s.RESPAddr, "--http-addr", "127.0.0.1:0", "--cluster-addr", "127.0.0.1:0"), "--resp-addr"},
		{"taken HTTP port", append([]string{"server", "--data-dir", t.TempDir()}, "--resp-addr", "127.0.0.1:0", "--http-addr", s.HTTPAddr, "--cluster-addr", "127.0.0.1:0"), "--http-addr"},
		{"taken cluster port", append([]string{"server", "--data-dir", t.TempDir()}, "--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--cluster-addr", s.ClusterAddr), "--cluster-addr"},
		{"everywhere", append([]string{"server", "--data-dir", t.TempDir()}, "--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--cluster-addr", "0.0.0.0:0"), "--advertise-host"},
		{"data without a cluster", []string{"data", "--data-dir", t.TempDir()}, "--join"},
		{"bad value", []string{"server", "--data-dir", t.TempDir(), "--write-buffer", "7"}, "1MiB to 1GiB"},
		{"unknown flag", []string{"server", "--prot", "7"}, "--prot"},
		{"unknown command", []string{"serve"}, "serve"},
		{"argument", []string{"server", "now"}, "now"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), cluster.StopWait)
			defer cancel()
			cmd := exec.CommandContext(ctx, programtest.Path(t), tt.args...)
			// A start that is wrongly accepted must not take the default ports.
			cmd.Env = cluster.Environ("ATOLL_RESP_ADDR=127.0.0.1:0", "ATOLL_HTTP_ADDR=127.0.0.1:0", "ATOLL_CLUSTER_ADDR=127.0.0.1:0")
			out, err := cmd.CombinedOutput()
			if _, ok := errors.AsType[*exec.ExitError](err); !ok || ctx.Err() != nil {
				t.Fatalf("it ended with %v\n%s", err, out)
			}
			lines := strings.Split(strings.TrimSpace(string(out)), "\n")
			if len(lines) != 1 || !strings.HasPrefix(lines[0], "atoll: ") || !strings.Contains(lines[0], tt.want) {
				t.Errorf("it printed\n%s\nwant one line with %q", out, tt.want)
			}
		})
	}
	if got, err := os.ReadDir(foreign); err != nil || len(got) != 1 {
		t.Errorf("the foreign directory now holds %v, %v", got, err)
	}
	if err := s.Redis("").Ping(t.Context()).Err(); err != nil {
		t.Errorf("the server that was there: %v", err)
	}
}

// TestSecondSignal delays a stop with a client that has sent half a command, and then sends a second signal.
func TestSecondSignal(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	s := cluster.StartServer(t, "--drain-wait", "10m")
	conn, err := net.Dial("tcp", s.RESPAddr)
	cluster.Must(t, err)
	defer conn.Close()
	if _, err := conn.Write([]byte("*1\r\n$4\r\nPI")); err != nil { // half a command
		t.Fatal(err)
	}
	s.Signal(syscall.SIGTERM)
	cluster.WaitFor(t, func() bool { return strings.Contains(s.Log(), "msg=stopping") })
	// The process may have exited already.
	_ = s.Cmd.Signal(syscall.SIGTERM)
	select {
	case <-s.Exited:
	case <-time.After(cluster.StopWait):
		t.Error("it still runs after the second signal")
	}
}
