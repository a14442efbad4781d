package security

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestAdminAPIOverTLS runs an admin API that only accepts TLS, and replaces its certificate with SIGHUP.
func TestAdminAPIOverTLS(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		cert, key := cluster.SelfSigned(t, t.TempDir())
		old := filepath.Join(t.TempDir(), "old.crt")
		cluster.Must(t, os.WriteFile(old, []byte(cluster.ReadText(cert)), 0o600))
		s := cluster.NewProcess(t, "server", "--http-tls-cert", cert, "--http-tls-key", key)
		s.Start()
		s.RetryUntil("healthy", func(context.Context) error {
			_, stderr, err := s.CLI("health", "server", "--http-addr", s.HTTPAddr, "--http-tls-cert", cert, "--resp-addr", s.RESPAddr)
			if err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		})
		list := []string{"ns", "list", "--admin-addr", "https://" + s.HTTPAddr, "--ca"}
		if out := s.MustCLI(append(list, cert)...); !strings.Contains(out, "__namespace") {
			t.Errorf("ns list printed %q", out)
		}
		if _, stderr, err := s.CLI("ns", "list", "--admin-addr", "https://"+s.HTTPAddr); err == nil || !strings.Contains(stderr, "certificate") {
			t.Errorf("a certificate of nobody: %v, %q", err, stderr)
		}
		if _, stderr, err := s.CLI("ns", "list"); err == nil || !strings.Contains(stderr, "HTTP") {
			t.Errorf("in plain text: %v, %q", err, stderr)
		}
		if _, stderr, err := s.CLI(append(list, key)...); err == nil || !strings.Contains(stderr, "holds no certificate") {
			t.Errorf("a CA that is none: %v, %q", err, stderr)
		}

		cluster.SelfSigned(t, filepath.Dir(cert))
		s.Signal(syscall.SIGHUP)
		s.WaitLog("SIGHUP")
		s.RetryUntil("showing the new certificate", func(context.Context) error {
			_, stderr, err := s.CLI(append(list, cert)...)
			if err != nil {
				return fmt.Errorf("%w: %s", err, stderr)
			}
			return nil
		})
		if _, _, err := s.CLI(append(list, old)...); err == nil {
			t.Error("the old certificate is still shown")
		}
		s.Stop()
	})
}

// A plaintext listener on a non-loopback address requires --allow-plaintext.
func TestPlaintextIsRefused(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for key, instead := range map[string]string{"--resp-addr": "--resp-tls-addr", "--http-addr": "--http-tls-cert", "--metrics-addr": "proxy"} {
		args := []string{"server", "--data-dir", filepath.Join(t.TempDir(), "data"), "--cluster-addr", "127.0.0.1:0", "--advertise-host", "localhost"}
		for _, other := range []string{"--resp-addr", "--http-addr"} {
			if other != key {
				args = append(args, other, "127.0.0.1:0")
			}
		}
		p := cluster.NewProcess(t, "server")
		if _, stderr, err := p.CLI(append(args, key, "0.0.0.0:0")...); err == nil || !strings.Contains(stderr, instead) || !strings.Contains(stderr, "--allow-plaintext") {
			t.Errorf("%s: %v, %q", key, err, stderr)
		}
	}
}
