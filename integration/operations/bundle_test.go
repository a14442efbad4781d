package operations

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestBundle checks that a debug bundle has the expected diagnostics, and no secret or stored value.
func TestBundle(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	addrs := porttest.Addrs(t, 2)
	s := cluster.StartServer(t, "--pprof-addr", addrs[0], "--metrics-addr", addrs[1])
	const canary = "a-value-that-no-bundle-may-hold"
	token := s.CreateNamespace("acme")

	cluster.Must(t, s.Redis(token).Set(t.Context(), "greeting", canary, 0).Err())

	path := filepath.Join(t.TempDir(), "bundle.tar.gz")
	out, _, err := s.CLI("debug", "bundle", path, "--resp-addr", s.RESPAddr, "--profile", "1s", "--pprof-addr", addrs[0], "--metrics-addr", addrs[1])
	if err != nil || out != path+"\n" {
		t.Fatalf("bundle: %v, %q", err, out)
	}
	files := cluster.ReadBundle(t, path)
	if missing := files["errors.txt"]; missing != "" {
		t.Errorf("missing: %s", missing)
	}
	for name, want := range map[string]string{
		"version.txt": "atoll", "config.json": "resp-addr", "files.txt": "admin-token", "info.txt": "# Keyspace", "api/nodes.json": s.RESPAddr, "api/problems.json": "verdict",
		"api/cluster.json": "leader_id", "api/groups.json": "primary", "api/namespaces.json": "acme", "goroutines.txt": "goroutine 1 ", "metrics.txt": "atoll_", "heap.pprof": "", "cpu.pprof": "",
	} {
		if len(files[name]) == 0 || !strings.Contains(files[name], want) {
			t.Errorf("%s: %d bytes, and no %q", name, len(files[name]), want)
		}
	}
	for name, data := range files {
		for _, secret := range []string{canary, token, s.AdminToken()} {
			if strings.Contains(data, secret) {
				t.Errorf("%s holds %q", name, secret)
			}
		}
	}
}
