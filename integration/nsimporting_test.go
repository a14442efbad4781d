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

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// untilOutput waits until a command prints a match of a pattern, and returns the groups of the match.
func (p *process) untilOutput(pattern string, args ...string) (groups []string) {
	p.t.Helper()
	p.until(fmt.Sprintf("%v prints %s", args, pattern), func(context.Context) error {
		stdout, stderr, err := p.cli(args...)
		if groups = regexp.MustCompile(pattern).FindStringSubmatch(stdout); err == nil && groups == nil {
			err = fmt.Errorf("it prints %s%s", stdout, stderr)
		}
		return err
	})
	return groups
}

func (p *process) wantMetric(addr, pattern string) {
	p.t.Helper()
	text, err := getText(p.t.Context(), "http://"+addr+"/metrics")
	if err != nil || !regexp.MustCompile(`(?m)^`+pattern+`$`).MatchString(text) {
		p.t.Errorf("no metric matches %s: %v", pattern, err)
	}
}

// A namespace that an abandoned import holds shows as importing, also after a restart, until ns end-import ends that.
func TestAbandonedImport(t *testing.T) {
	t.Parallel()
	metrics := porttest.Addr(t)
	s, ctx := startServer(t, "--metrics-addr", metrics), t.Context()
	acme := s.createNamespace("acme")
	s.createNamespace("other")
	s.until("the import begins", func(ctx context.Context) error {
		_, err := s.do(ctx, acme, "IMPORT", "BEGIN", "shard-1", "", "1", "HOLD")
		return err
	})
	for _, command := range [][]any{{"IMPORT", "BEGIN", "shard-2", "", "1", "BESIDE"}, {"IMPORT", "APPLY", "shard-2", "1", "2", "STRICT", 0, 3, "SET", "arrived", "v"}} {
		_, err := s.do(ctx, acme, command...)
		must(t, err)
	}
	s.stop()
	s.restart()

	s.untilOutput(`acme +\d+ +importing .*\nother +\d+ +active`, "ns", "list")
	s.untilOutput(`CREATED\nacme .*\n$`, "ns", "list", "--state", "importing")
	s.untilOutput(`state +importing`, "ns", "show", "acme")
	s.untilOutput(`state +importing`, "ns", "update", "acme", "--label", "a=b")
	s.untilOutput(`acme +importing`, "top", "--once")
	s.untilOutput(`acme +importing .*end-import`, "status")
	s.wantMetric(metrics, `atoll_namespaces_importing 1`)
	var n adminapi.Namespace
	must(t, json.Unmarshal([]byte(s.mustCLI("ns", "show", "acme", "-o", "json")), &n))
	if n.State != adminapi.StateActive || !n.Importing {
		t.Errorf("programs see %+v", n)
	}
	declared := filepath.Join(t.TempDir(), "namespaces.yaml")
	must(t, os.WriteFile(declared, []byte(s.mustCLI("ns", "list", "-o", "yaml")), 0o600))
	s.mustCLI("ns", "apply", "-f", declared)

	stdout, stderr, err := s.cli("ns", "end-import", "acme", "--resp-addr", s.respAddr)
	if err != nil || !strings.Contains(stdout, "shard-1,shard-2") || !strings.Contains(stderr, "may be incomplete") {
		t.Fatalf("end-import: %v: %s%s", err, stdout, stderr)
	}
	if got, err := s.do(ctx, acme, "APPEND", "arrived", "w"); err != nil || got != int64(2) {
		t.Errorf("a write afterwards: %v, %v", got, err)
	}
	s.untilOutput(`acme +\d+ +active`, "ns", "list")
	s.wantMetric(metrics, `atoll_namespaces_importing 0`)
	if _, stderr, err := s.cli("ns", "end-import", "acme", "--resp-addr", s.respAddr); err != nil || !strings.Contains(stderr, "no unfinished import") {
		t.Errorf("a second time: %v: %s", err, stderr)
	}
	if _, stderr, err := s.cli("ns", "end-import", "nosuch", "--resp-addr", s.respAddr); err == nil || !strings.Contains(stderr, "not found") {
		t.Errorf("an unknown namespace: %v: %s", err, stderr)
	}
}
