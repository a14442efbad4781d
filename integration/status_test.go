package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/porttest"
)

// untilProblem waits until atoll status lists a problem whose line matches a pattern, with what to do.
func (p *process) untilProblem(pattern string) {
	p.t.Helper()
	p.untilOutput(`(?m)^- `+pattern+`.*\n  what to do: \S`, "status")
}

// untilHealthy waits until atoll status finds nothing, and its check passes.
func (p *process) untilHealthy() {
	p.t.Helper()
	p.untilOutput(`^OK: no problems\n\nCLUSTER `, "status", "--check")
}

// createReplicated makes a replicated namespace, and returns its token.
func (p *process) createReplicated(name string) string {
	p.t.Helper()
	secret := "secret-of-the-namespace-" + name
	p.until("taking replicated namespaces", func(context.Context) error {
		_, _, err := p.cli("ns", "create", name, "--durability", "replicated", "--secret", secret, "--idempotency-key", "the-creation-of-"+name)
		return err
	})
	return secret
}

// With one of two data nodes dead, replicated writes are refused, and every view says so.
func TestStatusOfRefusedWrites(t *testing.T) {
	t.Parallel()
	metrics := porttest.Addr(t)
	s := startServer(t, "--node-id", "one", "--metrics-addr", metrics)
	s.keepPrimary()
	replica := s.joinData("--node-id", "two")
	orders, cache := s.createReplicated("orders"), s.createNamespace("cache")
	s.untilOutput(`two +replica +serving +yes`, "group", "status")
	replica.kill()
	s.until("refusing replicated writes", func(ctx context.Context) error {
		if _, err := s.do(ctx, orders, "WRITABLE"); !strings.HasPrefix(fmtError(err), "NOREPLICAS") {
			return errors.New(fmtError(err))
		}
		return nil
	})
	if _, err := s.do(t.Context(), orders, "SET", "k", "v"); !strings.HasPrefix(fmtError(err), "NOREPLICAS") {
		t.Errorf("a replicated write: %v", err)
	}
	if out, stderr, err := s.healthOf("--writes"); err == nil || !strings.Contains(stderr, "NOREPLICAS") {
		t.Errorf("health --writes: %v, %q, %q", err, out, stderr)
	}
	if _, err := s.do(t.Context(), cache, "WRITABLE"); err != nil {
		t.Errorf("an async tenant is told of another one's trouble: %v", err)
	}
	s.untilOutput(`two +replica +silent +no `, "group", "status")
	s.untilOutput(`(?m)^1 +one +two +1 +off$`, "status")
	s.untilOutput(`^CRITICAL: \d problems\n- replicated_writes_refused \(critical\) group 1: writes to orders are refused`, "status")
	s.untilProblem(`node_down \(warning\) node two`)
	s.wantMetric(metrics, `atoll_problems\{code="node_down",severity="warning"\} 1`)
	var doc struct {
		adminapi.Diagnosis
		Nodes []adminapi.Node
	}
	must(t, json.Unmarshal([]byte(s.mustCLI("status", "-o", "json")), &doc))
	if doc.Verdict != adminapi.SeverityCritical || len(doc.Nodes) != 2 {
		t.Errorf("programs see %+v", doc)
	}
	_, stderr, err := s.cli("status", "--check", "--ignore", "node_down")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 || strings.Contains(stderr, "node_down") || !strings.Contains(stderr, "failover_off") {
		t.Errorf("status --check: %v, %q", err, stderr)
	}

	s.mustCLI("group", "update", "1", "--min-insync", "1", "--wait", "0s")
	s.untilProblem(`min_insync_low \(warning\) group 1`)
	replica.restart()
	s.updateGroup(adminapi.UpdateGroup{MinInSync: 2, Failover: new(true)})
	s.untilHealthy()
}

func TestStatusOfMetadataNodes(t *testing.T) {
	t.Parallel()
	s := startServer(t)
	var others []*process
	for _, id := range []string{"meta-2", "meta-3"} {
		p := newProcess(t, "meta", "--join", s.cluster, "--node-id", id)
		p.tokenDir = s.dir
		p.restart()
		others = append(others, p)
	}
	others[0].untilHealthy()
	others[1].kill()
	for _, p := range []*process{s, others[0]} { // a follower says the same as the leader
		p.untilProblem(`metadata_node_down \(warning\) metadata node meta-3`)
	}
	others[0].kill()
	s.until("without a leader", func(context.Context) error {
		out, stderr, err := s.cli("status")
		if err == nil || !strings.HasPrefix(out, "CRITICAL: 1 problem\n- no_metadata_leader") {
			return fmt.Errorf("%v: %s%s", err, out, stderr)
		}
		return nil
	})
}

func TestStatusOfTenants(t *testing.T) {
	t.Parallel()
	s, ctx := startServer(t), t.Context()
	full, large, moved := s.createNamespace("full"), s.createNamespace("large"), s.createNamespace("moved")
	s.mustCLI("ns", "update", "full", "--limit", "keys=2")
	s.mustCLI("ns", "update", "large", "--limit", "bytes=1KiB")
	s.untilHealthy()
	s.until("importing", func(ctx context.Context) error {
		_, err := s.do(ctx, moved, "IMPORT", "BEGIN", "source", "", "1", "HOLD")
		return err
	})
	_, err := s.do(ctx, full, "MSET", "a", 1, "b", 2)
	must(t, err)
	if _, err := s.do(ctx, large, "SET", "k", strings.Repeat("v", 2000)); !strings.HasPrefix(fmtError(err), "LIMIT") {
		t.Fatalf("a write beyond the limit: %v", err)
	}
	s.untilProblem(`namespace_at_limit \(warning\) namespace large: a hard limit refused`)
	s.untilProblem(`namespace_at_limit \(warning\) namespace full: .*2 of 2 keys`)
	s.untilProblem(`import_stalled \(warning\) namespace moved: .*abandoned`)

	s.mustCLI("ns", "update", "full", "--limit", "keys=100")
	s.mustCLI("ns", "update", "large", "--limit", "bytes=1MiB")
	_, err = s.do(ctx, moved, "IMPORT", "END", "source")
	must(t, err)
	s.untilHealthy()
}

func TestStatusOfBackups(t *testing.T) {
	t.Parallel()
	place := filepath.Join(t.TempDir(), "place")
	must(t, os.Mkdir(place, 0o700))
	s := startServer(t)
	s.mustCLI("backup", "schedule", "--to", place, "--keep", "1")
	run := func() {
		t.Helper()
		s.until("making a backup", func(context.Context) error { _, _, err := s.cli("backup", "run"); return err })
	}
	run()
	s.untilHealthy()

	// The manifest of an older backup that is kept can't be read, so nobody knows which objects are unused.
	manifests, err := filepath.Glob(filepath.Join(place, "backups", "*"))
	if err != nil || len(manifests) == 0 {
		t.Fatalf("manifests: %v, %v", manifests, err)
	}
	s.stop()
	for _, name := range manifests {
		must(t, os.WriteFile(name, []byte("damaged"), 0o600))
	}
	s.restart()
	s.mustCLI("backup", "schedule", "--keep", "10")
	run()
	s.untilProblem(`backup_unprunable \(warning\) backups: .*can't be read`)

	must(t, os.Rename(place, place+".unmounted"))
	s.stop()
	s.restart()
	s.untilProblem(`backup_failing \(warning\) backups: `)
}

func TestStatusOfDisks(t *testing.T) {
	t.Parallel()
	metrics := porttest.Addr(t)
	s := startServer(t, "--node-id", "one", "--metrics-addr", metrics)
	const written = 8 << 20
	c := s.redis("")
	for range written >> 16 { // like a queue: much is written, and little stays
		must(t, c.Set(t.Context(), "k", strings.Repeat("v", 1<<16), 0).Err())
	}
	row := regexp.MustCompile(`DISK +DATA +LOG +SAVES +LOST WRITES +OTHER +FREE +CAPACITY\none +(\d+) +(\d+) +\d+ +0 +\d+ +[1-9]\d* +[1-9]\d*\n`)
	s.until("showing the log as the largest part", func(context.Context) error {
		out, _, err := s.cli("status")
		if m := row.FindStringSubmatch(out); m != nil {
			data, _ := strconv.Atoi(m[1])
			if log, _ := strconv.Atoi(m[2]); log >= written && data > 0 && data < written/2 {
				return nil
			}
		}
		return fmt.Errorf("%v: %s", err, out)
	})
	s.wantMetric(metrics, `atoll_disk_used_bytes\{part="log"\} [1-9].*e\+0[67]`)

	s.stop()
	s.args = append(s.args, "--disk-reserve", "1TiB") // no test machine has as much free
	s.restart()
	s.untilProblem(`disk_full \(critical\) node one`)
}
