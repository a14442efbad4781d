package migration

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// A namespace with an abandoned import shows as importing, also after a restart, until `ns end-import` is run.
func TestAbandonedImport(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		metrics := porttest.Addr(t)
		s, ctx := cluster.StartServer(t, "--metrics-addr", metrics), t.Context()
		acme := s.CreateNamespace("acme")
		s.CreateNamespace("other")
		s.RetryUntil("the import begins", func(ctx context.Context) error {
			_, err := s.Do(ctx, acme, "IMPORT", "BEGIN", "shard-1", "", "1", "HOLD")
			return err
		})
		for _, command := range [][]any{{"IMPORT", "BEGIN", "shard-2", "", "1", "BESIDE"}, {"IMPORT", "APPLY", "shard-2", "1", "2", "STRICT", 0, 3, "SET", "arrived", "v"}} {
			_, err := s.Do(ctx, acme, command...)
			cluster.Must(t, err)
		}
		s.Stop()
		s.Restart()

		s.AwaitOutput(`acme +\d+ +importing .*\nother +\d+ +active`, "ns", "list")
		s.AwaitOutput(`CREATED\nacme .*\n$`, "ns", "list", "--state", "importing")
		s.AwaitOutput(`state +importing`, "ns", "show", "acme")
		s.AwaitOutput(`state +importing`, "ns", "update", "acme", "--label", "a=b")
		s.AwaitOutput(`acme +importing`, "top", "--once")
		s.AwaitOutput(`acme +importing .*end-import`, "status")
		s.WantMetric(metrics, `atoll_namespaces_importing 1`)
		var n adminapi.Namespace
		cluster.Must(t, json.Unmarshal([]byte(s.MustCLI("ns", "show", "acme", "-o", "json")), &n))
		if n.State != adminapi.StateActive || !n.Importing {
			t.Errorf("programs see %+v", n)
		}
		declared := filepath.Join(t.TempDir(), "namespaces.yaml")
		cluster.Must(t, os.WriteFile(declared, []byte(s.MustCLI("ns", "list", "-o", "yaml")), 0o600))
		s.MustCLI("ns", "apply", "-f", declared)

		stdout, stderr, err := s.CLI("ns", "end-import", "acme", "--resp-addr", s.RESPAddr)
		if err != nil || !strings.Contains(stdout, "shard-1,shard-2") || !strings.Contains(stderr, "may be incomplete") {
			t.Fatalf("end-import: %v: %s%s", err, stdout, stderr)
		}
		s.RequireReplies(acme, "APPEND arrived w", "2")
		s.AwaitOutput(`acme +\d+ +active`, "ns", "list")
		s.WantMetric(metrics, `atoll_namespaces_importing 0`)
		s.CommandNotes("no unfinished import", "ns", "end-import", "acme", "--resp-addr", s.RESPAddr)
		s.CommandFails("not found", "ns", "end-import", "nosuch", "--resp-addr", s.RESPAddr)
	})
}
