package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// untilOutput waits until a command prints a match of a pattern, and returns the groups of the match.
func untilOutput(p *cluster.Process, pattern string, args ...string) (groups []string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("%v prints %s", args, pattern), func(context.Context) error {
		stdout, stderr, err := p.CLI(args...)
		if groups = regexp.MustCompile(pattern).FindStringSubmatch(stdout); err == nil && groups == nil {
			err = fmt.Errorf("it prints %s%s", stdout, stderr)
		}
		return err
	})
	return groups
}

func wantMetric(p *cluster.Process, addr, pattern string) {
	p.T.Helper()
	text, err := cluster.HTTPGet(p.T.Context(), "http://"+addr+"/metrics")
	if err != nil || !regexp.MustCompile(`(?m)^`+pattern+`$`).MatchString(text) {
		p.T.Errorf("no metric matches %s: %v", pattern, err)
	}
}

// A namespace with an abandoned import shows as importing, also after a restart, until `ns end-import` is run.
func TestAbandonedImport(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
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

	untilOutput(s, `acme +\d+ +importing .*\nother +\d+ +active`, "ns", "list")
	untilOutput(s, `CREATED\nacme .*\n$`, "ns", "list", "--state", "importing")
	untilOutput(s, `state +importing`, "ns", "show", "acme")
	untilOutput(s, `state +importing`, "ns", "update", "acme", "--label", "a=b")
	untilOutput(s, `acme +importing`, "top", "--once")
	untilOutput(s, `acme +importing .*end-import`, "status")
	wantMetric(s, metrics, `atoll_namespaces_importing 1`)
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
	if got, err := s.Do(ctx, acme, "APPEND", "arrived", "w"); err != nil || got != int64(2) {
		t.Errorf("a write afterwards: %v, %v", got, err)
	}
	untilOutput(s, `acme +\d+ +active`, "ns", "list")
	wantMetric(s, metrics, `atoll_namespaces_importing 0`)
	if _, stderr, err := s.CLI("ns", "end-import", "acme", "--resp-addr", s.RESPAddr); err != nil || !strings.Contains(stderr, "no unfinished import") {
		t.Errorf("a second time: %v: %s", err, stderr)
	}
	if _, stderr, err := s.CLI("ns", "end-import", "nosuch", "--resp-addr", s.RESPAddr); err == nil || !strings.Contains(stderr, "not found") {
		t.Errorf("an unknown namespace: %v: %s", err, stderr)
	}
}
