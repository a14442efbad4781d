package security

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// A node without a plaintext port serves clients and health checks over mutual TLS and a Unix socket.
func TestTLSAndSocketAlone(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	cluster.NeedProgram(t, "redis-cli")
	dir, err := os.MkdirTemp("", "atoll-edge-") // The path of t.TempDir may be too long for a socket.
	cluster.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	cert, key := cluster.SelfSigned(t, dir)
	socket := filepath.Join(dir, "atoll.sock")
	s := cluster.NewProcess(t, "server")
	s.Args = []string{
		"--resp-addr=", "--resp-tls-addr", s.RESPAddr, "--resp-tls-cert", cert, "--resp-tls-key", key,
		"--resp-tls-client-ca", cert, "--resp-tls-clients", "required", "--resp-socket", socket, "--resp-socket-mode", "777",
	}
	s.Start()
	s.RetryUntil("ready", func(context.Context) error {
		_, _, err := s.CLI("health", "--resp-addr=", "--resp-tls-addr", s.RESPAddr, "--resp-socket", socket, "--http-addr", s.HTTPAddr)
		return err
	})
	if _, stderr, err := s.CLI("health", "--resp-addr=", "--resp-tls-addr", s.RESPAddr, "--http-addr", s.HTTPAddr); err != nil {
		t.Errorf("health by a port that asks for a certificate: %v, %s", err, stderr)
	}
	run := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "redis-cli", args...).CombinedOutput()
		if err != nil {
			return err.Error() + string(out)
		}
		return string(out)
	}
	_, port, err := net.SplitHostPort(s.RESPAddr)
	cluster.Must(t, err)
	private := []string{"-p", port, "--tls", "--cacert", cert, "--cert", cert, "--key", key}
	if got := run(append(private, "set", "k", "over TLS")...); got != "OK\n" {
		t.Errorf("over TLS: %q", got)
	}
	if got := run(append(private, "info", "server")...); !strings.Contains(got, "tcp_port:"+port+"\r\n") {
		t.Errorf("INFO over TLS: %q", got)
	}
	if got := run("-s", socket, "get", "k"); got != "over TLS\n" {
		t.Errorf("by the socket, as a local client: %q", got)
	}
	if got := run("-s", socket, "client", "list"); !strings.Contains(got, " addr="+socket+":0 laddr="+socket+":0 ") || !strings.Contains(got, " flags=U ") {
		t.Errorf("by the socket: %q", got)
	}
	if got := run("-p", port, "ping"); strings.Contains(got, "PONG") {
		t.Errorf("in plain text: %q", got)
	}
	s.Kill() // This leaves the socket file behind.
	s.Start()
	s.RetryUntil("back", func(context.Context) error {
		if got := run("-s", socket, "get", "k"); got != "over TLS\n" {
			return errors.New(got)
		}
		return nil
	})
	s.Stop()
	if _, err := os.Lstat(socket); err == nil {
		t.Error("the socket outlives the server")
	}
}
